//! `quorate delete-key --prefix`.

use bytes::Bytes;
use quorate_client::topic::PrefixDeletion;
use quorate_kit::{
    confirm,
    exit::Failure,
    options::Global,
    output::{Output, units},
    sdk,
};

use super::quoted;
use crate::args::DeleteKeyArgs;

pub(super) async fn delete(
    args: &DeleteKeyArgs,
    prefix: Bytes,
    global: &Global,
    output: Output,
) -> Result<(), Failure> {
    let change = &args.change;
    let log = &change.log;
    // An unset shell variable results in the empty prefix.
    if prefix.is_empty() && !args.yes {
        output.note("the empty prefix matches every key");
        confirm::ask(&format!("Delete all rows of {log}?"), "nothing was deleted")?;
    }
    let client = sdk::client(global)?.with_acknowledgement(change.ack.into());
    let deletion = PrefixDeletion {
        prefix: prefix.clone(),
        partition: change.partition,
        incarnation: change.if_incarnation,
        writer_epoch: change.writer_epoch,
    };
    let deleted = client.topics().delete_prefix(log, &deletion).await?;
    let document = serde_json::json!({
        "log": log,
        "deleted": deleted.rows,
        "bookmark": deleted.bookmark.to_string(),
    });
    output.answer_verbatim(&document, || {
        let noun = if deleted.rows == 1 { "row" } else { "rows" };
        let rows = units::grouped(deleted.rows);
        format!("deleted {rows} {noun} with the prefix {} from {log}\n", quoted(&prefix))
    })
}
