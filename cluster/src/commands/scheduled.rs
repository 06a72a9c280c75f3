//! `quorate scan --scheduled` and `quorate delete-key --scheduled`.

use bytes::Bytes;
use quorate_kit::{
    exit::Failure,
    options::Global,
    output::{
        Output,
        records::{RecordWriter, Show, escaped},
    },
    sdk,
};
use serde_json::json;

use crate::args::{ChangeArgs, ScanArgs};

/// The most records in a page.
const PAGE: u64 = 1000;

/// Prints the records that wait, sorted by id.
///
/// # Errors
/// The cluster refuses it, or stdout can't be written to.
pub async fn list(args: &ScanArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let id = |id: &Option<_>| id.as_ref().map(|id| args.key_form.bytes(id)).transpose();
    let prefix = id(&args.prefix)?.unwrap_or_default();
    let end = id(&args.to)?;
    let is_wanted = |id: &Bytes| id.starts_with(&prefix) && end.as_ref().is_none_or(|end| id < end);
    let client = sdk::client(global)?;
    let schedule = client.schedule(&args.log);
    let default = if output.is_json() { Show::Json } else { Show::Full };
    let mut writer = RecordWriter::stdout(args.format.unwrap_or(default))?;
    let mut next_id = Some(id(&args.from)?.unwrap_or_default().max(prefix.clone()));
    let limit = args.limit.unwrap_or(u64::MAX);
    while let Some(from_id) = next_id.filter(|_| writer.written() < limit) {
        let page_size = (limit - writer.written()).min(PAGE) as usize;
        let page = schedule.list_from(from_id, page_size).await;
        let page = page.map_err(|error| Failure::from(error).for_topic(&args.log, Some("view")))?;
        for record in page.records.iter().take_while(|record| is_wanted(&record.id)) {
            writer.scheduled(record)?;
        }
        writer.flush()?;
        next_id = page.next_id.filter(is_wanted);
    }
    Ok(())
}

/// Cancels a record.
///
/// # Errors
/// No record waits under the id, or the cluster refuses it.
pub async fn cancel(args: &ChangeArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let id = args.key_form.bytes(&args.row_key)?;
    let client = sdk::client(global)?.with_timeout(global.append_timeout());
    let client = client.with_acknowledgement(args.ack.into());
    let cancelled = client.schedule(&args.log).cancel(id.clone()).await;
    let cancelled = cancelled
        .map_err(|error| Failure::from(error).for_topic(&args.log, Some("append,read")))?;
    client.close().await;
    let id = escaped(&id);
    let text = || if cancelled { format!("cancelled \"{id}\"\n") } else { String::new() };
    output.answer_verbatim(&json!({ "cancelled": cancelled }), text)?;
    if cancelled {
        return Ok(());
    }
    Err(Failure::key_not_found(format!(
        "no record waits for {} under the id \"{id}\": it was appended or cancelled already, or \
         never scheduled",
        args.log
    )))
}
