//! Standing holds: each group gives the archive's cursor to a log as it gets its first retention.

use std::collections::BTreeSet;

use futures::future::join_all;
use quorate_client::{Error, ErrorKind, copy::HoldNewLogsRequest};

use super::archiver::Archiver;
use crate::groups::Missing;

#[derive(Default)]
pub struct StandingHolds {
    /// The groups that have this run's settings.
    placed: BTreeSet<u32>,
    /// 0 while the archiver runs, because it then moves a new cursor within seconds.
    archived_until_ms: u64,
}

impl StandingHolds {
    /// The records that were appended before this time need no hold until the next run.
    pub fn archived_until(&mut self, time_ms: u64) {
        self.archived_until_ms = time_ms;
        self.placed.clear();
    }

    /// Places them in the available groups that lack them. With `--hold-bytes 0`, it removes them.
    pub async fn place(&mut self, archiver: &Archiver, unseen: &Missing) -> Result<(), Error> {
        let Archiver { client, name, args, .. } = archiver;
        let is_due = |group: &u32| {
            !self.placed.contains(group)
                && !unseen.groups.contains(group)
                && args.logs.iter().any(|pattern| unseen.layout.may_hold(*group, pattern))
        };
        let due: Vec<u32> = (0..unseen.layout.groups()).filter(is_due).collect();
        let calls = due.iter().map(|&group| {
            client.hold_new_logs(HoldNewLogsRequest {
                group,
                name: name.clone(),
                patterns: args.logs.clone(),
                excluded: args.exclude.clone(),
                max_bytes: args.hold_bytes,
                archived_until_ms: self.archived_until_ms,
            })
        });
        let answers = join_all(calls).await;
        let mut result = Ok(());
        for (group, answer) in due.into_iter().zip(answers) {
            match answer {
                // An archiver without holds needs no permission for them.
                Err(error) if error.kind() != ErrorKind::NotAllowed || args.hold_bytes > 0 => {
                    result = Err(error)
                }
                _ => _ = self.placed.insert(group),
            }
        }
        result
    }
}
