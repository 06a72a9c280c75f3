//! The notices that a worker leaves out compacted keys, or gets one partition of several.

use std::sync::Mutex;

use quorate_client::{Notice, NoticeKind};
use quorate_kit::output::Output;

/// The notices of this process's command. With JSON, they are printed only when it has succeeded.
static GIVEN: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Prints what a command's answers leave out.
pub fn listener(output: Output) -> impl Fn(&Notice) + Send + Sync {
    move |Notice { log, kind, .. }| {
        let notice = match kind {
            NoticeKind::OnePartition { partitions } => format!(
                "{log} is partition 0 of the {partitions} partitions of the topic {log}, and this \
                 command covers only that one; for the whole topic, see `quorate topic consume --help`"
            ),
            NoticeKind::SkipsCompacted => format!(
                "this command leaves out the keys that compaction has kept in {log}; a topic's worker \
                 gets them: see `quorate topic consume --help`"
            ),
            // The keyed commands name unanswered partitions in their results.
            _ => return,
        };
        output.note(&notice);
        GIVEN.lock().expect("nothing panics while holding it").push(notice);
    }
}

/// Prints the notices as JSON, after a command has succeeded. The error of a failed one is its only line on stderr.
pub fn print_as_json(output: Output) {
    for notice in GIVEN.lock().expect("nothing panics while holding it").iter() {
        output.remark(&serde_json::json!({ "notice": notice }).to_string());
    }
}
