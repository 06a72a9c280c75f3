//! `quorate log delete`, and its confirmation.

use quorate_client::{Client, Consistency, LogInfo};
use quorate_kit::{
    exit::Failure,
    output::{Output, units},
    views::log::{LogView, records},
};
use quorate_proto::topics::partition_count;

use super::tables;
use crate::commands::topic::change;

/// Deletes exactly the log that was described, and shown to the user: not one that was created under
/// the same name since.
pub(super) async fn run(
    client: &Client,
    name: &str,
    yes: bool,
    if_unfinished: bool,
    output: Output,
) -> Result<(), Failure> {
    let (log, _) = client.describe_log(name, &Consistency::linearizable()).await?;
    if if_unfinished && log.copying.is_empty() {
        return Err(Failure::refused(format!(
            "{name} is not being restored, and may have new records; it was not deleted"
        )));
    }
    let is_topic =
        !client.names_single_logs() && partition_count(&log).is_some_and(|count| count > 1);
    if is_topic && log.copying.is_empty() {
        let deleted = change::delete(client, name, yes, output).await;
        return deleted.map_err(|failure| failure.for_topic(name, Some(change::TO_DELETE)));
    }
    if !yes {
        confirm(&log)?;
    }
    client.delete_log(name, Some(log.incarnation)).await?;
    output.answer(&serde_json::json!({ "deleted": LogView::of(&log) }), || {
        format!("log {name} deleted ({})\n", contents(&log))
    })
}

/// What is lost with a log. A table may have rows although all its records are trimmed.
fn contents(log: &LogInfo) -> String {
    let keys = tables::keys(log).map_or_else(String::new, |keys| format!(" and a table of {keys}"));
    format!("{} records{keys}", units::grouped(records(log)))
}

fn confirm(log: &LogInfo) -> Result<(), Failure> {
    let question = format!(
        "Delete {} with {} ({})?",
        log.name,
        contents(log),
        units::bytes(log.stored_bytes + log.row_bytes())
    );
    quorate_kit::confirm::ask(&question, "not deleted")
}
