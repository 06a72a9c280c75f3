//! Tells the operator which archived records a group has lost when it was restored in place.

use quorate_archive::Point;
use quorate_kit::shell;
use quorate_proto::{placement::was_restored, v1::LogInfo};

use super::{archiver::Archiver, exports::Exports, problem::warn};
use crate::groups::name_logs;

/// The restored groups whose forks the next round may be the first to have.
pub struct Forks(Vec<Archived>);

/// A group in the last round.
struct Archived {
    group: u32,
    term: u64,
    round: u64,
    logs: Vec<LogInfo>,
}

impl Forks {
    pub fn pending(last: &Point, exports: &Exports) -> Self {
        let mut groups = Vec::new();
        for (group, end) in (0..).zip(&last.header().positions) {
            if end.log_index > 0
                && exports.term(group).is_some_and(|now| was_restored(end.term, now))
            {
                let logs = last.logs().map(|log| &log.info).filter(|log| log.group == group);
                let logs = logs.cloned().collect();
                groups.push(Archived { group, term: end.term, round: last.header().round, logs });
            }
        }
        Self(groups)
    }

    /// Reports the forks that the round `next` has.
    pub fn report(self, archiver: &Archiver, next: &Point) {
        let chain = next.header().chain;
        for Archived { group, term, round, logs } in self.0 {
            if !was_restored(term, next.header().positions[group as usize].term) {
                continue;
            }
            let shortened = logs.into_iter().filter(|log| lacks_records(next, log));
            let names: Vec<String> = shortened.map(|log| log.name).collect();
            if names.is_empty() {
                archiver
                    .output
                    .note(&format!("Group {group} was restored with all archived records."));
                continue;
            }
            let location = shell::word(archiver.archive.location());
            let text = format!(
                "group {group} was restored without some archived records of {}. Before --keep deletes \
                 chain {chain}, an administrator can copy each log under another name: `quorate --profile \
                 ADMIN_PROFILE --no-env restore --archive {location} --round {chain}:{round} --prefix lost/ \
                 --logs LOG`",
                name_logs(&names)
            );
            warn(archiver.output, &text);
        }
    }
}

fn lacks_records(next: &Point, archived: &LogInfo) -> bool {
    let fork = next.log(&archived.name);
    let shared = fork.and_then(|fork| fork.info.line().agrees_until(archived.line()));
    shared.is_none_or(|end| end < archived.next_offset)
}
