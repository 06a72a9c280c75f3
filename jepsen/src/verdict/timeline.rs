//! The faults of a run and the state of its nodes over time. Coverage, recovery times and the charts are made
//! from it.

use std::{
    fs::File,
    io::{BufRead as _, BufReader, Write as _},
    path::Path,
    sync::Arc,
};

use anyhow::{Context as _, Result};
use parking_lot::Mutex;
use quorate_jepsen_core::ids::{Moment, Node};
use serde::{Deserialize, Serialize};

use crate::nemesis::fault::Kind;

/// The file in a run's folder.
pub const FILE: &str = "timeline.jsonl";

/// One line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "mark", rename_all = "kebab-case")]
pub enum Mark {
    /// A fault, after it was healed.
    Fault(FaultMark),
    /// The start of a turn of the schedule, counted from 0. One more marks the end of the last.
    Turn { at: Moment, number: usize },
    /// The site at which the fault of a turn aims, and whether that site accepts appends.
    Aim { turn: usize, site: usize, is_source: bool },
    /// An operation, after it has ended.
    Operation { name: String, from: Moment, to: Moment },
    /// Something that the run should have covered, and did not.
    Gap { what: String },
    /// A line for the results.
    Summary { what: String },
    /// The status of the nodes in group 0 of the first site.
    Sample {
        at: Moment,
        /// One for each node that answered.
        nodes: Vec<NodeSample>,
    },
    /// What the processes of a soak use, and how long its clients wait.
    Usage { at: Moment, readings: Vec<Reading> },
    Load {
        /// When it began.
        from: Moment,
        /// When it ended.
        to: Moment,
    },
    /// A [known](crate::known) failure.
    Known { at: Moment, what: String },
    /// A failure of the servers that is not in the history: a service that did not resume, or a node that
    /// exited unexpectedly.
    Failure {
        /// When it was noticed.
        at: Moment,
        /// What it was.
        what: String,
    },
}

/// A fault as it was injected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultMark {
    pub kind: Kind,
    /// Its parameters, as text.
    pub what: String,
    /// When it was injected.
    pub from: Moment,
    /// When it was healed.
    pub to: Moment,
    /// The nodes that it hit.
    pub hit: Vec<Node>,
    /// Whether the leader was among them.
    pub hit_leader: bool,
    /// When healing began. All earlier answers were given under the fault.
    #[serde(default)]
    pub healing: Option<Moment>,
    /// Nodes that were cut off from the majority.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub apart: Vec<Node>,
    /// The group at which it aimed, unless the run is a plain cluster with one group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<u32>,
    /// How often an effect was seen; with 0, the fault had none.
    pub count: u64,
    /// The effect, as text.
    pub effect: String,
}

/// The status of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeSample {
    pub node: Node,
    /// Whether it reported that it leads.
    pub leads: bool,
    pub term: u64,
    /// Its commit index.
    pub committed: u64,
    /// Its applied index.
    pub applied: u64,
    /// The age of its data that it can prove, in milliseconds.
    pub age_ms: Option<u64>,
}

/// What a soak samples.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Measure {
    /// Resident bytes, without mapped files.
    Memory,
    /// Open file descriptors, which include sockets.
    Files,
    /// Allocated bytes.
    Disk,
    /// The median since the last sample, in microseconds.
    Latency,
    /// The load average of the runner's machine, in hundredths.
    Load,
}

/// One value of a series.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reading {
    /// A process, an archive, or an activity of clients.
    pub of: String,
    pub measure: Measure,
    pub value: u64,
}

impl Reading {
    #[must_use]
    pub fn new(of: &str, measure: Measure, value: u64) -> Self {
        Self { of: of.to_owned(), measure, value }
    }
}

/// The timeline of a run that goes on.
#[derive(Clone, Debug)]
pub struct Timeline(Arc<Mutex<File>>);

impl Timeline {
    /// Creates the file.
    ///
    /// # Errors
    /// It can't be created.
    pub fn create(dir: &Path) -> Result<Self> {
        let path = dir.join(FILE);
        let file = File::create(&path).with_context(|| format!("creating {}", path.display()))?;
        Ok(Self(Arc::new(Mutex::new(file))))
    }

    /// Adds a line.
    ///
    /// # Errors
    /// It can't be written.
    pub fn add(&self, mark: &Mark) -> Result<()> {
        let mut line = serde_json::to_vec(mark)?;
        line.push(b'\n');
        Ok(self.0.lock().write_all(&line)?)
    }
}

/// Reads a timeline back.
///
/// # Errors
/// There is none, or a line of it is invalid.
pub fn read(dir: &Path) -> Result<Vec<Mark>> {
    let path = dir.join(FILE);
    let file = File::open(&path).with_context(|| format!("opening {}", path.display()))?;
    BufReader::new(file)
        .lines()
        .enumerate()
        .map(|(number, line)| {
            serde_json::from_str(&line?)
                .with_context(|| format!("{}, line {}", path.display(), number + 1))
        })
        .collect()
}

/// The faults, in order.
pub fn faults(marks: &[Mark]) -> impl DoubleEndedIterator<Item = &FaultMark> + Clone {
    marks.iter().filter_map(|mark| match mark {
        Mark::Fault(fault) => Some(fault),
        _ => None,
    })
}

/// The first time that a node was seen to lead a term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lead {
    pub since: Moment,
    pub node: Node,
    pub term: u64,
}

/// The leaders in order, as the nodes reported them.
#[must_use]
pub fn leaders(marks: &[Mark]) -> Vec<Lead> {
    let mut leaders: Vec<Lead> = Vec::new();
    for mark in marks {
        let Mark::Sample { at, nodes } = mark else { continue };
        // Of several, the one with the highest term leads. A node that leads a lower term than was already
        // seen is an old leader that has not learned of the new one.
        let now = nodes.iter().filter(|node| node.leads).max_by_key(|node| node.term);
        let Some(now) = now else { continue };
        let is_new = leaders.last().is_none_or(|last| {
            now.term > last.term || (now.term == last.term && now.node != last.node)
        });
        if is_new {
            leaders.push(Lead { since: *at, node: now.node, term: now.term });
        }
    }
    leaders
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_leader_that_speaks_alone_does_not_lead_again() {
        let sample = |at, leaders: &[(u64, u64)]| Mark::Sample {
            at: Moment(at),
            nodes: leaders
                .iter()
                .map(|(node, term)| NodeSample {
                    node: Node(*node),
                    leads: true,
                    term: *term,
                    committed: 0,
                    applied: 0,
                    age_ms: None,
                })
                .collect(),
        };
        let marks = [
            sample(1, &[(1, 1)]),
            sample(2, &[]),
            sample(3, &[(1, 1), (2, 2)]),
            sample(4, &[(1, 1)]),
            sample(5, &[(2, 2)]),
            sample(6, &[(2, 3)]),
        ];
        let lead = |since, node, term| Lead { since: Moment(since), node: Node(node), term };
        assert_eq!(leaders(&marks), [lead(1, 1, 1), lead(3, 2, 2), lead(6, 2, 3)]);
    }
}
