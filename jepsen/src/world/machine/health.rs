//! What the checks may expect of a machine during a fault.

use super::Machine;

/// The part of a machine's work that a fault excuses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Impairment {
    None,
    /// Its replica of this group.
    Group(u32),
    Whole,
}

impl Impairment {
    fn owes_service(self, group: u32, is_running: bool) -> bool {
        match self {
            Self::None => is_running,
            // One damaged replica is no reason to exit, so an exit doesn't excuse the others.
            Self::Group(damaged) => damaged != group,
            Self::Whole => false,
        }
    }
}

impl Machine {
    /// Records whether a fault keeps the machine from doing its work.
    pub fn set_impaired(&self, is_impaired: bool) {
        self.state.lock().impairment =
            if is_impaired { Impairment::Whole } else { Impairment::None };
    }

    /// Records that a fault affects only its replica of this group, until [`Machine::set_impaired`].
    pub fn set_impaired_for(&self, group: u32) {
        self.state.lock().impairment = Impairment::Group(group);
    }

    /// Whether its program runs, and neither a fault nor an operation affects it.
    #[must_use]
    pub fn is_healthy(&self) -> bool {
        let state = self.state.lock();
        state.process.is_running() && state.impairment == Impairment::None && !state.is_reserved
    }

    /// Whether it counts towards the healthy majority of a group in which it votes.
    #[must_use]
    pub fn owes_service(&self, group: u32) -> bool {
        let state = self.state.lock();
        let is_in_service = state.is_enabled && !state.is_reserved;
        is_in_service && state.impairment.owes_service(group, state.process.is_running())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_excuses_only_its_own_group_even_if_the_node_exits() {
        for is_running in [true, false] {
            assert!(Impairment::Group(1).owes_service(0, is_running));
            assert!(!Impairment::Group(1).owes_service(1, is_running));
            assert!(!Impairment::Whole.owes_service(0, is_running));
            assert_eq!(Impairment::None.owes_service(0, is_running), is_running);
        }
    }
}
