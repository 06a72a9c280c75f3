//! A model of Kafka's transactions (docs/kafka/transactions.md), small enough to search completely.
//!
//! A worker runs transactions. Each writes one record to each of two partitions, and commits the worker's input
//! offset. Two gateways publish them. A successor may take over a task at any time, after a restart or a
//! rebalance. Like Kafka Streams, it restores its state from partition 0 before it reads its offset. At any time too,
//! partition 1 may reach a limit, or an operator may switch to another site.
//!
//! Each call to the cluster is one step, and is assumed to be linearizable. A pause needs no step of its own: it is a
//! step that is taken late. A record is the number of its transaction, and so is a committed offset.
//! Staging is one step here; [`crate::staging`] models it with several batches in flight. A late EndTxn is
//! ignored here once the next transaction has begun; [`crate::delays`] shows when that is so.
//!
//! | module | steps of |
//! |---|---|
//! | `worker` | the producer, and its requests at a gateway |
//! | `publisher` | a gateway that finishes a commit |
//! | `successor` | the worker that takes over |
//! | `switch` | a planned switch of sites |

mod publisher;
mod successor;
mod switch;
mod worker;

use std::collections::BTreeMap;

use stateright::{Model, Property};

pub use self::successor::Task;
use self::{
    publisher::Publisher,
    successor::{Step, Successor},
    switch::Switch,
    worker::{EndTxn, Worker},
};

const PARTITIONS: usize = 2;
const GATEWAYS: usize = 2;
/// The worker gives up on its first connection at most once.
const CONNECTIONS: usize = 2;
/// A record of another producer. Transactions are numbered from 1.
const FOREIGN: u8 = 0;

/// No record is published twice.
pub const ONCE: &str = "no record appears twice";
/// No reader sees a record of a transaction that is open or aborted.
pub const ONLY_COMMITTED: &str = "only committed records appear";
/// When a commit is answered, all of it can be read.
pub const COMPLETE: &str = "an answered commit is complete";
/// A consumer that continues at a committed offset skips no input.
pub const RECORDS_FIRST: &str = "an offset appears after its records";
/// The offset in a Produce answer is a lower bound.
pub const NEVER_TOO_HIGH: &str = "an answered offset is never too high";
/// What the successor has restored is the result of exactly the input before its offset.
pub const HANDOVER: &str = "the successor's state matches its offset";
/// A rebalance delays no task that no transaction touches.
pub const UNRELATED_TASK: &str = "an unrelated task never waits";
/// A rebalance fences nobody.
pub const NOT_FENCED: &str = "only a timeout or a new producer fences the worker";
/// Limits apply before the decision.
pub const ADMITTED: &str = "a full partition admits no new transaction";
/// Limits don't apply after it.
pub const NEVER_REFUSED: &str = "no limit refuses a decided commit";
/// The new site has every answered commit, and no part of a transaction without the rest.
pub const NOTHING_LOST: &str = "a switch tears and loses nothing";
/// Only a gateway of 0.9.0 can make a switch start over.
pub const ONE_SEAL: &str = "a drained site is sealed once";
/// Unless a gateway crashes, something will delete each cursor.
pub const NO_LEAK: &str = "no cursor is left behind";

/// A mistake in the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mistake {
    /// None: the protocol as built.
    None,
    /// A publisher reads the row before it claims a cursor, and not afterwards.
    NoCheckAfterClaim,
    /// A publisher that finds the transaction finished leaves the cursor that its claim has created.
    KeepsLateCursor,
    /// A partition is handed out while a transaction has an offset pending in it.
    HoldIgnoresOffsets,
    /// A partition is handed out while a pending transaction writes to its task's changelog.
    HoldIgnoresChangelogs,
    /// Every partition of the group waits for a pending transaction.
    HoldsAllPartitions,
    /// The coordinator aborts the open transaction that a partition waits for.
    RebalanceAborts,
    /// TxnOffsetCommit checks the generation only before it writes the row.
    NoSecondGenerationCheck,
    /// The offsets are committed before the records are published.
    OffsetsBeforeRecords,
    /// EndTxn writes the row whether or not it has changed.
    UnconditionalWrite,
    /// EndTxn answers when the decision is stored.
    CommitAnswersBeforePublishing,
    /// InitProducerId answers while a commit is being published.
    InitAnswersBeforePublishing,
    /// The records of an aborted transaction still count for the offsets in Produce answers.
    PredictionSurvivesAbort,
    /// A commit is decided whatever the limits of its partitions.
    NoLimitsBeforeDecision,
    /// The limits apply to a publisher too.
    LimitsAfterDecision,
    /// Gateways open transactions although their table has the drain row.
    DrainRefusesNothing,
    /// A switch seals the site while a transaction is unfinished.
    SealsWithoutWaiting,
    /// A switch relies on its drain, and doesn't read the rows again after the seal.
    NoCheckAfterSeal,
    /// The seal is waived for a publisher, like a limit.
    PublisherPassesSeal,
}

/// The protocol, and the bounds of a search.
#[derive(Clone, Copy, Debug)]
pub struct Transactions {
    /// The mistake, if any.
    pub mistake: Mistake,
    /// How many transactions the worker runs.
    pub transactions: u8,
    /// How many gateways publish: 1 or 2.
    pub gateways: usize,
    /// How often a gateway may crash.
    pub crashes: u8,
    /// Whether the worker may give up on an EndTxn, and repeat it on another connection.
    pub reconnects: bool,
    /// Whether a successor may take over.
    pub successor: bool,
    /// Whether another producer may append to partition 0.
    pub other_writer: bool,
    /// Whether partition 1 may become full. That stands for any limit, quota or revocation.
    pub limit: bool,
    /// Whether an operator may switch to another site.
    pub switch: bool,
    /// Whether a gateway of 0.9.0, which ignores the drain row, may open a transaction.
    pub released_gateway: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
enum Phase {
    #[default]
    Empty,
    Open,
    Committing,
    Committed,
    Aborted,
}

/// The row of the worker's transactional id. It stands for its own version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Row {
    /// The worker has epoch 0.
    epoch: u8,
    number: u8,
    phase: Phase,
    /// The partitions that have a record in the transaction's range of the staging log.
    staged: [bool; PARTITIONS],
    has_offset: bool,
    /// Partition 1 was full when it joined the transaction.
    exceeds_limit: bool,
}

impl Row {
    fn is_committing(&self, number: u8) -> bool {
        self.phase == Phase::Committing && self.number == number
    }

    fn is_unfinished(&self) -> bool {
        matches!(self.phase, Phase::Open | Phase::Committing)
    }

    /// Whether the committed offset may still change.
    fn is_pending(&self) -> bool {
        self.phase == Phase::Committing || (self.phase == Phase::Open && self.has_offset)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Cursor {
    /// The gateway that has the latest claim.
    holder: usize,
    is_published: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Partition {
    records: Vec<u8>,
    /// By the number of their transaction.
    cursors: BTreeMap<u8, Cursor>,
}

/// What the properties need to know about one transaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct History {
    /// The offset in the answer to its Produce request for partition 0.
    answered_offset: Option<usize>,
    began_when_full: bool,
    commit_was_requested: bool,
    commit_was_answered: bool,
    was_aborted: bool,
}

/// The whole system.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct State {
    row: Row,
    /// The finished transactions whose cursors remain to be deleted.
    leftovers: Vec<u8>,
    partitions: [Partition; PARTITIONS],
    committed_offset: u8,
    /// The worker is a member of generation 0.
    generation: u8,
    worker: Worker,
    /// By connection.
    requests: [Option<EndTxn>; CONNECTIONS],
    publishers: [Publisher; GATEWAYS],
    successor: Option<Successor>,
    is_full: bool,
    switch: Switch,
    crashes: u8,
    history: BTreeMap<u8, History>,
    has_cause_to_fence: bool,
    has_refused_commit: bool,
    has_lifted_seal: bool,
}

impl State {
    fn history(&mut self, number: u8) -> &mut History {
        self.history.entry(number).or_default()
    }

    /// Raises the epoch, and aborts an open transaction.
    fn fence(&mut self) {
        self.row.epoch += 1;
        if self.row.phase == Phase::Open {
            self.row.phase = Phase::Aborted;
            self.history(self.row.number).was_aborted = true;
        }
    }

    /// The same for a timeout or a new producer.
    fn fence_with_cause(&mut self) {
        self.has_cause_to_fence = true;
        self.fence();
    }

    fn is_everywhere(&self, number: u8) -> bool {
        self.partitions.iter().all(|partition| partition.records.contains(&number))
    }

    /// The newest transaction that partition 0 shows, or 0.
    fn changelog_state(&self) -> u8 {
        self.partitions[0].records.iter().copied().max().unwrap_or(FOREIGN)
    }

    /// The transaction of each published record, with the record's partition and offset.
    fn published(&self) -> impl Iterator<Item = (u8, &Partition, usize)> {
        let records = self.partitions.iter().flat_map(|partition| {
            let with_offsets = partition.records.iter().enumerate();
            with_offsets.map(move |(offset, number)| (*number, partition, offset))
        });
        records.filter(|(number, ..)| *number != FOREIGN)
    }
}

/// A step of the system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// The worker's next step, up to the end of its transaction.
    Work,
    /// The worker sends EndTxn.
    End {
        /// Otherwise it aborts.
        commit: bool,
    },
    /// The worker gives up on its connection, and repeats its EndTxn on a new one.
    Reconnect,
    /// The next step of the EndTxn request on this connection.
    Serve(usize),
    /// This gateway's next step in finishing a commit.
    Publish(usize),
    /// This gateway forgets what it was publishing.
    Crash(usize),
    /// The cursors of the oldest finished transaction are deleted.
    CleanUp,
    /// The sweep aborts the open transaction.
    Expire,
    /// Another producer appends to partition 0.
    AppendForeign,
    /// A successor with the worker's transactional id calls InitProducerId.
    Restart,
    /// A successor with another transactional id joins the group, and is to get this task.
    Rebalance(Task),
    /// The successor's next step.
    TakeOver,
    /// Partition 1 becomes full.
    Fill,
    /// The next step of the switch.
    Switch,
}

impl Model for Transactions {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    /// Offers every action. [`Self::next_state`] refuses those that are not possible.
    fn actions(&self, _: &State, actions: &mut Vec<Action>) {
        actions.extend([Action::Work, Action::CleanUp, Action::Expire]);
        actions.extend([true, false].map(|commit| Action::End { commit }));
        actions.extend((0..CONNECTIONS).map(Action::Serve));
        actions.extend((0..self.gateways).map(Action::Publish));
        actions.extend((0..self.gateways).map(Action::Crash));
        actions.extend(self.reconnects.then_some(Action::Reconnect));
        actions.extend(self.other_writer.then_some(Action::AppendForeign));
        actions.extend(self.limit.then_some(Action::Fill));
        actions.extend(self.switch.then_some(Action::Switch));
        if self.successor {
            actions.extend([Action::Restart, Action::TakeOver]);
            actions.extend(Task::ALL.map(Action::Rebalance));
        }
    }

    fn next_state(&self, last: &State, action: Action) -> Option<State> {
        let mut state = last.clone();
        match action {
            Action::Work => self.work(&mut state)?,
            Action::End { commit } => worker::end(&mut state, commit)?,
            Action::Reconnect => worker::reconnect(&mut state)?,
            Action::Serve(connection) => self.serve(&mut state, connection)?,
            Action::Publish(gateway) => self.publish(&mut state, gateway)?,
            Action::Crash(gateway) => self.crash(&mut state, gateway)?,
            Action::CleanUp => publisher::clean_up(&mut state)?,
            Action::Expire if state.row.phase == Phase::Open => state.fence_with_cause(),
            Action::AppendForeign if !state.partitions[0].records.contains(&FOREIGN) => {
                state.partitions[0].records.push(FOREIGN);
            }
            Action::Expire | Action::AppendForeign => return None,
            Action::Restart => self.restart(&mut state)?,
            Action::Rebalance(task) => successor::rebalance(&mut state, task)?,
            Action::TakeOver => self.take_over(&mut state)?,
            Action::Fill => state.is_full = true,
            Action::Switch => self.switch_sites(&mut state)?,
        }
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(ONCE, |_, state: &State| {
                state.published().all(|(number, partition, offset)| {
                    !partition.records[..offset].contains(&number)
                })
            }),
            Property::always(ONLY_COMMITTED, |_, state: &State| {
                state.published().all(|(number, ..)| {
                    let history = state.history[&number];
                    history.commit_was_requested && !history.was_aborted
                })
            }),
            Property::always(COMPLETE, |_, state: &State| {
                state.history.iter().all(|(&number, history)| {
                    let is_complete =
                        state.is_everywhere(number) && state.committed_offset >= number;
                    is_complete || !history.commit_was_answered
                })
            }),
            Property::always(RECORDS_FIRST, |_, state: &State| {
                state.committed_offset == 0 || state.is_everywhere(state.committed_offset)
            }),
            Property::always(NEVER_TOO_HIGH, |_, state: &State| {
                state.partitions[0].records.iter().enumerate().all(|(offset, number)| {
                    let answered = state.history.get(number).and_then(|it| it.answered_offset);
                    answered.is_none_or(|answered| answered <= offset)
                })
            }),
            Property::always(HANDOVER, |_, state: &State| {
                state.successor.is_none_or(|successor| successor.is_up_to_date(state))
            }),
            Property::always(UNRELATED_TASK, |_, state: &State| {
                let unrelated = state.successor.filter(|it| it.task == Task::UNRELATED);
                unrelated.is_none_or(|it| !matches!(it.step, Step::Waiting(_)))
            }),
            Property::always(NOT_FENCED, |_, state: &State| {
                state.row.epoch == 0 || state.has_cause_to_fence
            }),
            Property::always(ADMITTED, |_, state: &State| {
                state.published().all(|(number, ..)| !state.history[&number].began_when_full)
            }),
            Property::always(NEVER_REFUSED, |_, state: &State| !state.has_refused_commit),
            Property::always(NOTHING_LOST, |_, state: &State| {
                let Switch::Done(cut) = &state.switch else { return true };
                state.history.iter().all(|(&number, history)| {
                    let is_due = history.commit_was_answered || cut.has_any_of(number);
                    !is_due || cut.has_all_of(number)
                })
            }),
            Property::always(ONE_SEAL, |model: &Self, state: &State| {
                model.released_gateway || !state.has_lifted_seal
            }),
            Property::always(NO_LEAK, |_, state: &State| {
                let mut cursors = state.partitions.iter().flat_map(|it| it.cursors.keys());
                let is_in_use = |number: &u8| {
                    state.row.is_committing(*number)
                        || state.leftovers.contains(number)
                        || state.publishers.iter().any(|it| it.is_working_on(*number))
                };
                state.crashes > 0 || cursors.all(is_in_use)
            }),
            Property::sometimes("every transaction commits", |model: &Self, state: &State| {
                let answered = state.history.values().filter(|it| it.commit_was_answered);
                answered.count() == usize::from(model.transactions)
            }),
            Property::sometimes("a successor continues", |model: &Self, state: &State| {
                let step = state.successor.map(|successor| successor.step);
                !model.successor || matches!(step, Some(Step::Running { offset: 1, .. }))
            }),
            Property::sometimes("a switch carries a commit", |model: &Self, state: &State| {
                !model.switch || matches!(&state.switch, Switch::Done(cut) if cut.has_all_of(1))
            }),
        ]
    }
}
