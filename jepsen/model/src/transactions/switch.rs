//! A planned switch to another site.

use super::{Mistake, PARTITIONS, State, Transactions};

/// What the mirror has copied after the seal.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Cut {
    records: [Vec<u8>; PARTITIONS],
    committed_offset: u8,
}

impl Cut {
    pub(super) fn has_all_of(&self, number: u8) -> bool {
        self.records.iter().all(|it| it.contains(&number)) && self.committed_offset >= number
    }

    pub(super) fn has_any_of(&self, number: u8) -> bool {
        self.records.iter().any(|it| it.contains(&number))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) enum Switch {
    #[default]
    Absent,
    /// The table has the drain row.
    Draining,
    /// The command has found no unfinished transaction.
    Drained,
    Sealed(Cut),
    /// The command has reported that nothing was lost, and has deleted the drain row.
    Done(Cut),
}

impl Switch {
    pub(super) fn is_sealed(&self) -> bool {
        matches!(self, Self::Sealed(_) | Self::Done(_))
    }

    pub(super) fn has_drain_row(&self) -> bool {
        matches!(self, Self::Draining | Self::Drained | Self::Sealed(_))
    }
}

impl Transactions {
    pub(super) fn switch_sites(&self, state: &mut State) -> Option<()> {
        let is_unfinished = state.row.is_unfinished();
        state.switch = match std::mem::take(&mut state.switch) {
            Switch::Absent => Switch::Draining,
            Switch::Draining if is_unfinished && self.mistake != Mistake::SealsWithoutWaiting => {
                return None;
            }
            Switch::Draining => Switch::Drained,
            Switch::Drained => Switch::Sealed(Cut {
                records: state.partitions.clone().map(|partition| partition.records),
                committed_offset: state.committed_offset,
            }),
            Switch::Sealed(_) if is_unfinished && self.mistake != Mistake::NoCheckAfterSeal => {
                state.has_lifted_seal = true;
                Switch::Draining
            }
            Switch::Sealed(cut) => Switch::Done(cut),
            Switch::Done(_) => return None,
        };
        Some(())
    }
}
