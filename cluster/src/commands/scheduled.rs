//! `quorate scan --scheduled` and `quorate delete-key --scheduled`, and the rules that scheduled records need.

use bytes::Bytes;
use quorate_client::{Client, Error, ErrorKind, topic::log_name};
use quorate_kit::{
    exit::Failure,
    options::Global,
    output::{
        Output,
        records::{RecordWriter, Show, escaped},
    },
    sdk,
};
use quorate_proto::{schedules, topics::is_topic_name};
use serde_json::json;

use crate::args::{ChangeArgs, ScanArgs};

/// Each partition sends this many records for a page.
const PAGE: u64 = 1000;

/// The actions that a command needs.
pub(super) struct Needs {
    on_schedule: &'static str,
    on_log: &'static str,
}

impl Needs {
    /// The first record creates the schedule.
    pub const SCHEDULE: Self =
        Self { on_schedule: "create,append,read", on_log: "view,append,configure" };
    const LIST: Self = Self { on_schedule: "read", on_log: "view" };
    const CANCEL: Self = Self { on_schedule: "append,read", on_log: "view" };

    /// The failure for an error. After a refusal, its advice grants everything at once.
    pub async fn explain(&self, client: &Client, log: &str, error: Error) -> Failure {
        if error.kind() != ErrorKind::NotAllowed {
            return error.into();
        }
        // A caller that may not view the log can't tell whether it has further partitions.
        let has_one = client.topics().find(log).await.is_ok_and(|topic| topic.partitions == 1);
        Failure::from(error).needing(&self.rules(log, is_topic_name(log) && !has_one))
    }

    fn rules(&self, log: &str, may_have_partitions: bool) -> Vec<String> {
        let mut schedules = Vec::from_iter(schedules::name_for(log));
        let mut logs = log.to_owned();
        if may_have_partitions {
            let second = schedules::name_for(&log_name(log, 1)).unwrap_or_default();
            schedules.extend(second.rsplit_once('/').map(|(stem, _)| format!("{stem}/*")));
            logs += "/#";
        }
        let on_schedules = schedules.iter().map(|name| format!("{}:{name}", self.on_schedule));
        on_schedules.chain([format!("{}:{logs}", self.on_log)]).collect()
    }
}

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
        let page = match schedule.list_from(from_id, page_size).await {
            Ok(page) => page,
            Err(error) => return Err(Needs::LIST.explain(&client, &args.log, error).await),
        };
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
    let cancelled = match client.schedule(&args.log).cancel(id.clone()).await {
        Ok(cancelled) => cancelled,
        Err(error) => return Err(Needs::CANCEL.explain(&client, &args.log, error).await),
    };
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
