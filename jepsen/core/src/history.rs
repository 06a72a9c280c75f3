//! Events as JSON lines, and their pairing into operations.
//!
//! A history is written during the run, one event a line, so that a run that dies leaves everything up
//! to then. All times are of the runner's clock; the order of lines has no meaning.

use std::{
    collections::HashMap,
    io::{self, BufRead, Write},
};

use serde::{Deserialize, Serialize};

use crate::{
    handover::{Abandoned, Handover},
    ids::{Moment, OpId, Process},
    op::{Answer, Asked, Call, Claim, Identity, Op, ReplicaDigest, ReplicaLog, VoterLog},
    restore::{Receipt, Restore},
    table::Mismatch,
    work::Limits,
};

/// One line of a history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub enum Event {
    /// Where the history comes from.
    Run {
        /// What was run.
        name: String,
        /// The seed of everything random.
        seed: u64,
    },
    /// A call was made.
    Invoke {
        op: OpId,
        /// The caller.
        process: Process,
        at: Moment,
        /// What was asked.
        call: Call,
    },
    /// Its answer came.
    Return {
        op: OpId,
        at: Moment,
        /// What came back.
        answer: Answer,
    },
    /// The node that a read was sent to.
    Asked(Asked),
    /// Which incarnation of a log a call was about.
    Identity(Identity),
    /// What a read promised.
    Claim(Claim),
    /// What a voter had after an append that waited for all of them.
    VoterLog(VoterLog),
    /// Why an append with key conditions was refused.
    Mismatch(Mismatch),
    /// What was stored with an append.
    Receipt(Receipt),
    /// The logs were restored into a new site.
    Restore(Restore),
    /// A log's retention limits. Without such a line, only trims remove any.
    Limits(Limits),
    /// How far the nodes' clocks may run wrong; not at all if there is no such line.
    Clocks {
        /// At most this, in millionths.
        error_ppm: u64,
    },
    /// Something was done to the cluster.
    Fault {
        at: Moment,
        /// What, for people.
        what: String,
    },
    /// The clients have moved to another site.
    Handover(Handover),
    /// What the old site had after a forced promotion.
    Abandoned(Abandoned),
    /// What a client of the workload `application` has seen. It is judged during the run.
    Application { at: Moment, site: usize, seen: serde_json::Value },
    /// What one replica serves of one log after the run.
    Replica(ReplicaLog),
    /// One replica's digest at a log index.
    Digest(ReplicaDigest),
    /// How many replicas must have been read back for the history to get a verdict.
    Expect {
        /// The number of replicas.
        replicas: usize,
    },
}

/// A whole history.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// What was run, for reports.
    pub name: String,
    /// The seed of the run.
    pub seed: u64,
    /// All operations, by invocation.
    pub ops: Vec<Op>,
    /// The nodes that reads were sent to.
    pub asked: Vec<Asked>,
    /// Which incarnations of their logs calls were about.
    pub identities: Vec<Identity>,
    /// What reads promised.
    pub claims: Vec<Claim>,
    /// What voters had after appends that waited for all of them.
    pub voter_logs: Vec<VoterLog>,
    /// Why appends with key conditions were refused.
    pub mismatches: Vec<Mismatch>,
    /// What was stored with appends.
    pub receipts: Vec<Receipt>,
    /// The restores into new sites.
    pub restores: Vec<Restore>,
    /// The retention limits of logs.
    pub limits: Vec<Limits>,
    /// How far the nodes' clocks may have run wrong, in millionths.
    pub clock_error_ppm: u64,
    /// Faults, in words.
    pub faults: Vec<(Moment, String)>,
    /// The changes of the site that accepts appends, by time.
    pub handovers: Vec<Handover>,
    /// What the old site had after each forced promotion.
    pub abandoned: Vec<Abandoned>,
    /// The replicas' final logs.
    pub replicas: Vec<ReplicaLog>,
    /// The replicas' final digests.
    pub digests: Vec<ReplicaDigest>,
    /// How many replicas had to be read back.
    pub expected_replicas: usize,
}

/// Why something is not a history.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    /// Reading or writing failed.
    #[error("history: {0}")]
    Io(#[from] io::Error),
    /// A line is not an event.
    #[error("history, line {line}: {source}")]
    Line {
        /// Counted from 1.
        line: usize,
        source: serde_json::Error,
    },
    /// Two calls with one id, two answers to one call, or an answer without a call.
    #[error("history: operation {0} is invoked or answered twice, or answered without a call")]
    Unpaired(OpId),
}

impl History {
    /// Pairs calls with answers.
    ///
    /// # Errors
    /// [`HistoryError::Unpaired`].
    pub fn from_events(events: impl IntoIterator<Item = Event>) -> Result<Self, HistoryError> {
        let mut history = Self::default();
        let mut ops: HashMap<OpId, Op> = HashMap::new();
        let mut answers: HashMap<OpId, (Moment, Answer)> = HashMap::new();
        for event in events {
            match event {
                Event::Run { name, seed } => (history.name, history.seed) = (name, seed),
                Event::Invoke { op: id, process, at, call } => {
                    let answer = Answer::Unknown { kind: "no answer".to_owned() };
                    let op = Op { id, process, invoked: at, returned: None, call, answer };
                    if ops.insert(id, op).is_some() {
                        return Err(HistoryError::Unpaired(id));
                    }
                }
                Event::Return { op, at, answer } => {
                    if answers.insert(op, (at, answer)).is_some() {
                        return Err(HistoryError::Unpaired(op));
                    }
                }
                Event::Asked(asked) => history.asked.push(asked),
                Event::Identity(identity) => history.identities.push(identity),
                Event::Claim(claim) => history.claims.push(claim),
                Event::VoterLog(log) => history.voter_logs.push(log),
                Event::Mismatch(mismatch) => history.mismatches.push(mismatch),
                Event::Receipt(receipt) => history.receipts.push(receipt),
                Event::Restore(restore) => history.restores.push(restore),
                Event::Limits(limits) => history.limits.push(limits),
                Event::Clocks { error_ppm } => history.clock_error_ppm = error_ppm,
                Event::Fault { at, what } => history.faults.push((at, what)),
                Event::Handover(handover) => history.handovers.push(handover),
                Event::Abandoned(site) => history.abandoned.push(site),
                Event::Application { .. } => {}
                Event::Replica(replica) => history.replicas.push(replica),
                Event::Digest(digest) => history.digests.push(digest),
                Event::Expect { replicas } => history.expected_replicas = replicas,
            }
        }
        for (id, (at, answer)) in answers {
            let op = ops.get_mut(&id).ok_or(HistoryError::Unpaired(id))?;
            (op.returned, op.answer) = (Some(at), answer);
        }
        history.ops = ops.into_values().collect();
        history.ops.sort_by_key(|op| (op.invoked, op.id));
        history.handovers.sort_by_key(|handover| handover.at);
        Ok(history)
    }

    /// Reads JSON lines.
    ///
    /// # Errors
    /// All of [`HistoryError`].
    pub fn read(from: impl BufRead) -> Result<Self, HistoryError> {
        let mut events = Vec::new();
        for (number, line) in from.lines().enumerate() {
            let line = line?;
            if line.trim().is_empty() {
                continue;
            }
            events.push(
                serde_json::from_str(&line)
                    .map_err(|source| HistoryError::Line { line: number + 1, source })?,
            );
        }
        Self::from_events(events)
    }

    /// The events this history is made of.
    #[must_use]
    pub fn events(&self) -> Vec<Event> {
        let mut events = vec![Event::Run { name: self.name.clone(), seed: self.seed }];
        for op in &self.ops {
            events.push(Event::Invoke {
                op: op.id,
                process: op.process,
                at: op.invoked,
                call: op.call.clone(),
            });
            if let Some(at) = op.returned {
                events.push(Event::Return { op: op.id, at, answer: op.answer.clone() });
            }
        }
        events.extend(self.asked.iter().cloned().map(Event::Asked));
        events.extend(self.identities.iter().cloned().map(Event::Identity));
        events.extend(self.claims.iter().cloned().map(Event::Claim));
        events.extend(self.voter_logs.iter().cloned().map(Event::VoterLog));
        events.extend(self.mismatches.iter().cloned().map(Event::Mismatch));
        events.extend(self.receipts.iter().copied().map(Event::Receipt));
        events.extend(self.restores.iter().copied().map(Event::Restore));
        events.extend(self.limits.iter().cloned().map(Event::Limits));
        if self.clock_error_ppm > 0 {
            events.push(Event::Clocks { error_ppm: self.clock_error_ppm });
        }
        let faults = self.faults.iter().cloned();
        events.extend(faults.map(|(at, what)| Event::Fault { at, what }));
        events.extend(self.handovers.iter().cloned().map(Event::Handover));
        events.extend(self.abandoned.iter().cloned().map(Event::Abandoned));
        events.push(Event::Expect { replicas: self.expected_replicas });
        events.extend(self.replicas.iter().cloned().map(Event::Replica));
        events.extend(self.digests.iter().cloned().map(Event::Digest));
        events
    }

    /// Writes JSON lines.
    ///
    /// # Errors
    /// Whatever the writer fails with.
    pub fn write(&self, mut to: impl Write) -> Result<(), HistoryError> {
        for event in self.events() {
            write_event(&mut to, &event)?;
        }
        Ok(())
    }
}

/// Writes one line.
///
/// # Errors
/// Whatever the writer fails with.
pub fn write_event(mut to: impl Write, event: &Event) -> Result<(), HistoryError> {
    serde_json::to_writer(&mut to, event).map_err(io::Error::from)?;
    to.write_all(b"\n")?;
    Ok(())
}
