//! The commands for the rows of a table: [`change`] has `put` and `delete-key`, [`read`] has `get` and `scan`.

pub mod change;
mod history;
mod partitions;
mod prefix;
pub mod read;

use quorate_client::{Client, Consistency};
use quorate_kit::output::{Output, records::escaped};
use quorate_proto::topics::{ID, Mark, attribute};

/// A key in a message. The quotes make an empty key, and spaces, visible.
fn quoted(key: &[u8]) -> String {
    format!("\"{}\"", escaped(key))
}

/// Tells the user of a new cursor that it may not get all rows. If the log can't be described, the
/// cursor's first claim reports why. For a topic, that claim gives the notice.
pub(super) async fn note_trimmed_rows(client: &Client, name: &str, output: Output) {
    if let Ok((log, _)) = client.describe_log(name, &Consistency::eventual()).await
        && log.start_offset > 0
        && attribute(&log, ID).is_none()
        && Mark::of(&log).is_none()
        && log.table.is_some_and(|table| table.keys > 0)
    {
        output.note(&format!(
            "the records of table {name} before offset {} were trimmed, so this cursor does not get \
             their rows; for all rows and then each change, use `quorate scan {name} --follow`",
            log.start_offset
        ));
    }
}
