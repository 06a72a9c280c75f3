//! Every change of a row. No I/O, no clock. A row that has refused a change is discarded, not stored.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError as Error;
use prost::Message;
use quorate_client::MAX_SMALL_RECORD_BYTES;

use super::{
    access::Title,
    names,
    row::{Leftover, Offset, Place, Producer, Row, Staging, State, Target, Transaction},
    sequences::{Ends, Sequences},
};
use crate::refusal::Refusal;

pub const MAX_PARTITIONS: usize = 2000;
/// Requests can't make a row larger than this. The rest is for its key, its sequences, and changes that can't be refused.
pub const MAX_ROW_BYTES: usize = MAX_SMALL_RECORD_BYTES / 8 * 7;
/// No connection has this id.
pub const NO_CONNECTION: u64 = 0;
/// The highest epoch that a producer gets. Fencing it still fits into Kafka's 16 bits.
pub const LAST_EPOCH: i32 = i16::MAX as i32 - 1;

/// The sender of a request about a transaction.
#[derive(Clone, Copy, Debug)]
pub struct Sender<'a> {
    pub principal: &'a str,
    pub producer: Producer,
}

/// The connection of a request that may be late.
#[derive(Clone, Copy, Debug)]
pub struct Via {
    pub connection: u64,
    /// The transaction in which the request was held, while its connection stayed open.
    pub held_in: Option<Transaction>,
}

#[derive(Clone, Copy, Debug)]
pub struct Init<'a> {
    pub principal: &'a str,
    pub title: Title,
    /// What a running producer presents to raise its own epoch.
    pub presented: Option<Producer>,
    pub timeout_ms: u32,
    /// In case that a new producer id is needed.
    pub fresh_id: i64,
}

/// A staging log and its end, read after the row.
#[derive(Clone, Copy, Debug)]
pub struct StagingEnd {
    pub staging: Staging,
    pub next_offset: u64,
    /// The size of all its records, which can include those of earlier transactions.
    pub stored_bytes: u64,
}

/// Whether a request has to be [held](super::Connection::hold) before it can take effect.
pub fn is_untrusted(refusal: &Refusal) -> bool {
    refusal.error == Error::CoordinatorLoadInProgress
}

fn fenced() -> Refusal {
    let message = "the producer is fenced: another one has taken its id, or its transaction was aborted by a \
                   timeout, a restore or a switch of sites";
    Refusal::new(Error::ProducerFenced, message)
}

fn still_committing() -> Refusal {
    Refusal::new(Error::ConcurrentTransactions, "the previous commit is still being published")
}

impl Row {
    pub fn is_visible_to(&self, principal: &str, administrator: bool) -> bool {
        administrator || self.owner.is_empty() || self.owner == principal
    }

    fn belongs_to(owner: &str) -> Refusal {
        let message = format!(
            "the id is in use by the principal {owner:?}; choose another one, or let an administrator \
             initialize it once, which frees it"
        );
        Refusal::new(Error::TransactionalIdAuthorizationFailed, message)
    }

    /// InitProducerId. Returns the producer's id and epoch.
    pub fn init(&mut self, init: Init<'_>) -> Result<Producer, Refusal> {
        if !self.is_visible_to(init.principal, init.title != Title::None) {
            return Err(Self::belongs_to(&self.owner));
        }
        if let (Some(current), Some(presented)) = (self.producer, init.presented)
            && presented != current
        {
            return if self.previous == Some(presented) { Ok(current) } else { Err(fenced()) };
        }
        if self.state() == State::Committing {
            return Err(still_committing());
        }
        let is_new = self.producer.is_none();
        self.fence();
        let raised = self.producer.filter(|producer| producer.epoch <= LAST_EPOCH);
        let producer = raised.unwrap_or(Producer { id: init.fresh_id, epoch: 0 });
        self.producer = Some(producer);
        self.previous = init.presented;
        if init.title != Title::Administrator || is_new {
            init.principal.clone_into(&mut self.owner);
        } else if self.owner != init.principal {
            self.owner.clear();
        }
        self.was_refused = false;
        self.principal = init.principal.to_owned();
        self.timeout_ms = init.timeout_ms;
        self.ending_connection = None;
        self.offsets_connection = None;
        self.sequences = Sequences::of_new_epoch();
        self.set_state(State::Empty);
        Ok(producer)
    }

    /// Checks that a request is from the current producer.
    pub fn check(&self, sender: Sender<'_>) -> Result<(), Refusal> {
        let Some(producer) = self.producer.filter(|own| own.id == sender.producer.id) else {
            let message = "the producer is unknown: its id has expired, or another site has taken over; \
                           initialize it again";
            return Err(Refusal::new(Error::InvalidProducerIdMapping, message));
        };
        if producer != sender.producer {
            return Err(fenced());
        }
        if self.principal != sender.principal {
            return Err(Self::belongs_to(&self.principal));
        }
        Ok(())
    }

    /// Checks that a request is from the current producer, and that it has a transaction.
    pub fn check_open(&self, sender: Sender<'_>) -> Result<(), Refusal> {
        self.check(sender)?;
        if self.state() != State::Open {
            return Err(Refusal::new(Error::InvalidTxnState, "no transaction is open"));
        }
        Ok(())
    }

    /// Opens a transaction, unless one is open.
    pub fn open(&mut self, sender: Sender<'_>, now_ms: i64) -> Result<(), Refusal> {
        self.check(sender)?;
        match self.state() {
            State::Open => {}
            State::Committing => return Err(still_committing()),
            State::Empty | State::Committed | State::Aborted => {
                self.number += 1;
                self.started_ms = now_ms;
                self.was_refused = false;
                self.set_state(State::Open);
            }
        }
        Ok(())
    }

    /// A request about the open transaction has come on this connection, so every earlier EndTxn on it has arrived.
    pub fn trust(&mut self, connection: Option<u64>) {
        if self.ending_connection.is_some() && connection.is_some() {
            self.ending_connection = connection;
        }
    }

    /// A request that would have opened a transaction was refused.
    pub fn note_refusal(&mut self, sender: Sender<'_>) {
        self.was_refused |= self.check(sender).is_ok() && !self.is_unfinished();
    }

    /// Begins the open transaction's range in a staging log.
    pub fn stage_from(&mut self, end: StagingEnd) {
        assert!(self.state() == State::Open && self.targets.is_empty(), "a range begins once");
        if self.staging != Some(end.staging) {
            self.retire_staging();
            self.staging = Some(end.staging);
        }
        self.staged_from = end.next_offset;
    }

    /// Adds partitions to the open transaction.
    pub fn add_targets(&mut self, targets: BTreeMap<String, Target>) -> Result<(), Refusal> {
        assert!(self.state() == State::Open && self.staging.is_some(), "its range has begun");
        for (log, target) in targets {
            self.targets.entry(log).or_insert(target);
        }
        if self.targets.len() > MAX_PARTITIONS {
            let message = format!(
                "a transaction can write to at most {MAX_PARTITIONS} partitions; commit more often"
            );
            return Err(Refusal::new(Error::PolicyViolation, message));
        }
        let mut tags = BTreeMap::new();
        for log in self.targets.keys() {
            if let Some(other) = tags.insert(names::tag(log), log) {
                let message = format!(
                    "the names {log} and {other} have the same hash; write to them in separate transactions"
                );
                return Err(Refusal::new(Error::PolicyViolation, message));
            }
        }
        self.check_size(Error::PolicyViolation)
    }

    /// Allows the open transaction to commit a group's offsets.
    pub fn add_group(&mut self, group: &str) -> Result<(), Refusal> {
        assert_eq!(self.state(), State::Open, "a group joins an open transaction");
        self.groups.entry(group.to_owned()).or_default();
        self.check_size(Error::PolicyViolation)
    }

    /// TxnOffsetCommit.
    pub fn add_offsets(
        &mut self,
        sender: Sender<'_>,
        via: Via,
        (group, member): (&str, &str),
        offsets: &BTreeMap<String, Offset>,
    ) -> Result<(), Refusal> {
        self.check_open(sender)?;
        self.check_timely(self.offsets_connection, via)?;
        self.offsets_connection = Some(via.connection);
        let Some(pending) = self.groups.get_mut(group) else {
            let message = "the group has not been added to the transaction";
            return Err(Refusal::new(Error::InvalidTxnState, message));
        };
        pending.member = member.to_owned();
        for (log, offset) in offsets {
            if pending.offsets.get(log).is_none_or(|earlier| earlier.epoch <= offset.epoch) {
                pending.offsets.insert(log.clone(), offset.clone());
            }
        }
        self.check_size(Error::InvalidCommitOffsetSize)
    }

    /// EndTxn. `staged_to` is the end of the staging log, if the transaction has partitions and the log is intact.
    /// Afterwards the state is the outcome, which can be `Aborted` although a commit was requested.
    pub fn end(
        &mut self,
        sender: Sender<'_>,
        via: Via,
        commit: bool,
        staged_to: Option<u64>,
    ) -> Result<(), Refusal> {
        self.check(sender)?;
        match (self.state(), commit) {
            (State::Open, _)
            | (State::Committing | State::Committed, true)
            | (State::Aborted, false) => {}
            (State::Empty | State::Committed, false) if self.was_refused => return Ok(()),
            (state, _) => {
                let verb = if commit { "commit" } else { "abort" };
                let message = format!("there is no transaction to {verb}: the state is {state:?}");
                return Err(Refusal::new(Error::InvalidTxnState, message));
            }
        }
        if self.state() == State::Open {
            self.check_timely(self.ending_connection, via)?;
        }
        // A repetition takes over too, because another one may still be on its way on the previous connection.
        self.ending_connection = Some(via.connection);
        if self.state() != State::Open {
            return Ok(());
        }
        if staged_to.is_none() && !self.targets.is_empty() {
            self.fence();
            return Ok(());
        }
        self.staged_to = staged_to.unwrap_or(self.staged_from);
        if commit {
            self.set_state(State::Committing);
        } else {
            // A client may abort while its TxnOffsetCommit is still on its way.
            if !self.groups.is_empty() {
                self.offsets_connection = Some(NO_CONNECTION);
            }
            self.close(State::Aborted, &Ends::new());
        }
        Ok(())
    }

    /// A request on which its client has given up could take effect in the next transaction. A connection keeps its
    /// order, so the trusted one has no such request. One from elsewhere first has to be held within this transaction.
    fn check_timely(&self, trusted: Option<u64>, via: Via) -> Result<(), Refusal> {
        let is_trusted = trusted.is_none_or(|trusted| trusted == via.connection);
        if is_trusted || via.held_in == Some(self.transaction()) {
            return Ok(());
        }
        let message = "the request was ignored, because it belongs to an earlier transaction";
        Err(Refusal::new(Error::CoordinatorLoadInProgress, message))
    }

    fn check_size(&self, error: Error) -> Result<(), Refusal> {
        if self.encoded_len() - self.sequences.encoded_len() <= MAX_ROW_BYTES {
            return Ok(());
        }
        let message = format!(
            "the names of the transaction's partitions, and its offsets with their metadata, exceed \
             {MAX_ROW_BYTES} bytes; commit more often"
        );
        Err(Refusal::new(error, message))
    }

    /// Everything of this commit has been published.
    pub fn complete(&mut self, transaction: Transaction, ends: &Ends) {
        if self.is_in(State::Committing, transaction) {
            self.close(State::Committed, ends);
        }
    }

    /// An operator has deleted the staging log of this commit.
    pub fn give_up(&mut self, transaction: Transaction) {
        if self.is_in(State::Committing, transaction) {
            self.close(State::Committed, &Ends::new());
            self.set_state(State::Aborted);
            self.fence();
        }
    }

    /// Aborts this transaction against its producer's will, unless it has been decided.
    pub fn abort(&mut self, transaction: Transaction) {
        if self.is_in(State::Open, transaction) {
            self.fence();
        }
    }

    /// Stops further staging in this transaction.
    pub fn mark_over_quota(&mut self, transaction: Transaction) {
        self.is_over_quota |= self.is_in(State::Open, transaction);
    }

    /// Gives up the staging log, if no transaction has followed this one.
    pub fn retire_idle_staging(&mut self, last: Transaction) {
        if !self.is_unfinished() && self.transaction() == last {
            self.retire_staging();
        }
    }

    pub fn forget_leftovers(&mut self, deleted: &[Leftover]) {
        self.leftovers.retain(|leftover| !deleted.contains(leftover));
    }

    /// The row is read at `place`. If it was written elsewhere, its producer may be in the middle of a transaction
    /// that the row doesn't know, and must not commit the rest of it.
    pub fn arrive_at(&mut self, place: Place) {
        if self.place != place {
            self.place = place;
            self.fence();
        }
    }

    /// Raises the epoch, and aborts an open transaction.
    fn fence(&mut self) {
        if let Some(producer) = &mut self.producer {
            producer.epoch = producer.epoch.saturating_add(1);
        }
        self.previous = None;
        if self.state() == State::Committing {
            return;
        }
        // Batches of the old epoch may still arrive in the staging log.
        self.retire_staging();
        if self.state() == State::Open {
            self.close(State::Aborted, &Ends::new());
        }
    }

    fn close(&mut self, outcome: State, ends: &Ends) {
        let targets = std::mem::take(&mut self.targets);
        self.sequences.advance(&targets.keys().map(|log| names::tag(log)).collect(), ends);
        if let Some(Staging { nonce, .. }) = self.staging.filter(|_| !targets.is_empty()) {
            // The new entry trims at least as far as the earlier ones.
            self.leftovers.retain(|earlier| earlier.nonce != nonce || !earlier.logs.is_empty());
            let logs = targets.into_keys().filter(|_| outcome == State::Committed).collect();
            self.leftovers.push(Leftover {
                nonce,
                trim_to: Some(self.staged_to),
                number: self.number,
                logs,
                principal: self.principal.clone(),
            });
        }
        self.groups.clear();
        self.is_over_quota = false;
        self.staged_bytes = 0;
        self.set_state(outcome);
    }

    fn retire_staging(&mut self) {
        assert_ne!(self.state(), State::Committing, "a commit keeps its staging log");
        if let Some(Staging { nonce, .. }) = self.staging.take() {
            self.leftovers.push(Leftover { nonce, ..Leftover::default() });
        }
    }
}
