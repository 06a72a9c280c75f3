//! What the operator is told when a salvaged node begins to serve.

use std::fmt;

use serde::Serialize;
use uuid::Uuid;

use super::data::Data;
use crate::{advice, member::NodeId};

/// Unconfirmed logs of a group that the text names.
const NAMED_LOGS: usize = 10;

/// Its `Display` is for people.
#[derive(Debug, Serialize)]
pub struct Report {
    pub(super) node_id: NodeId,
    pub(super) cluster_id: Uuid,
    pub(super) endpoint: String,
    pub(super) profile: String,
    pub(super) groups: Vec<Group>,
    pub(super) absent: Vec<u32>,
    pub(super) damaged: Vec<Damaged>,
    pub(super) warnings: Vec<String>,
}

#[derive(Debug, Serialize)]
pub(super) struct Group {
    group: u32,
    term: u64,
    log_index: u64,
    committed_index: u64,
    committed_ms: u64,
    voters: Vec<Vec<NodeId>>,
    unconfirmed: Vec<Unconfirmed>,
}

#[derive(Debug, Serialize)]
struct Unconfirmed {
    log: String,
    from_offset: u64,
}

#[derive(Debug, Serialize)]
pub(super) struct Damaged {
    group: u32,
    error: String,
}

/// The groups that are served.
pub(super) fn groups(data: &Data) -> Vec<Group> {
    let groups = data.salvaged.iter().map(|(id, salvaged)| {
        let last = data.states[id].store().applied().unwrap_or_default();
        let unconfirmed = salvaged.unconfirmed.iter();
        Group {
            group: id.0,
            term: last.term.0,
            log_index: last.index.0,
            committed_index: salvaged.committed_index,
            committed_ms: salvaged.committed_ms,
            voters: salvaged.voters.iter().map(|voters| voters.ids.clone()).collect(),
            unconfirmed: unconfirmed
                .map(|log| Unconfirmed { log: log.log.clone(), from_offset: log.from_offset })
                .collect(),
        }
    });
    groups.collect()
}

/// The groups that can't be read.
pub(super) fn damaged(data: &Data) -> Vec<Damaged> {
    data.damaged.iter().map(|(id, why)| Damaged { group: id.0, error: why.clone() }).collect()
}

impl Report {
    /// One line, for programs.
    #[must_use]
    pub fn json(&self) -> String {
        serde_json::to_string(self).expect("it has only numbers, strings and lists")
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { node_id, cluster_id, endpoint, .. } = self;
        writeln!(f, "Node {node_id} of cluster {cluster_id} is served read-only at {endpoint}.\n")?;
        self.groups.iter().try_for_each(|group| write!(f, "{group}"))?;
        for Damaged { group, error } in &self.damaged {
            writeln!(f, "group {group} is damaged, and is not served: {error}")?;
        }
        self.warnings.iter().try_for_each(|warning| writeln!(f, "warning: {warning}"))?;
        let profile = advice::word(&self.profile);
        if self.absent.is_empty() {
            writeln!(f, "\nTo see the logs:")?;
            writeln!(f, "  quorate --profile {profile} --no-env log list --consistency eventual")?;
        } else {
            let absent: Vec<_> = self.absent.iter().map(u32::to_string).collect();
            writeln!(f, "\nGroups that are only on other nodes: {}.", absent.join(", "))?;
            writeln!(f, "Salvage those nodes too, and name all profiles, separated by commas.")?;
        }
        write!(
            f,
            "To copy the logs, run this with the profile of a new cluster:\n  \
             quorate restore --profile NEW_CLUSTER --no-env --survivors {profile}\n\n\
             For another machine, copy the profile's folder. Press Ctrl-C when you are done."
        )
    }
}

impl fmt::Display for Group {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { group, log_index, committed_index, .. } = self;
        write!(f, "group {group}: ends at entry {log_index}, committed up to {committed_index}; ")?;
        let time = i64::try_from(self.committed_ms).ok().filter(|ms| *ms > 0);
        match time.and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok()) {
            Some(time) => writeln!(f, "has everything acknowledged before {time}")?,
            None => writeln!(f, "any acknowledged record may be missing")?,
        }
        for Unconfirmed { log, from_offset } in self.unconfirmed.iter().take(NAMED_LOGS) {
            writeln!(f, "  {log:?} from offset {from_offset} on may never have been acknowledged")?;
        }
        match self.unconfirmed.len().saturating_sub(NAMED_LOGS) {
            0 => Ok(()),
            more => writeln!(f, "  and {more} more logs, which --output json names"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_states_what_is_uncertain_and_what_to_run() {
        let unconfirmed = (0..12).map(|n| Unconfirmed { log: format!("log{n}"), from_offset: n });
        let group = Group {
            group: 0,
            term: 2,
            log_index: 9,
            committed_index: 7,
            committed_ms: 1_700_000_000_500,
            voters: vec![vec![1, 2, 3]],
            unconfirmed: unconfirmed.collect(),
        };
        let report = Report {
            node_id: 1,
            cluster_id: Uuid::nil(),
            endpoint: "http://a:1".to_owned(),
            profile: "/it's here/profile.toml".to_owned(),
            groups: vec![group],
            absent: Vec::new(),
            damaged: vec![Damaged { group: 1, error: "a file is missing".to_owned() }],
            warnings: Vec::new(),
        };
        let text = report.to_string();
        for part in [
            "group 0: ends at entry 9, committed up to 7",
            "acknowledged before 2023-11-14T22:13:20.5Z\n",
            "\"log9\" from offset 9 on may never have been acknowledged\n  and 2 more logs",
            "group 1 is damaged, and is not served: a file is missing\n",
            r"quorate restore --profile NEW_CLUSTER --no-env --survivors '/it'\''s here/profile.toml'",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }
}
