//! `quorate outbox`, and what it shares with `quorate append --outbox`.

pub(super) mod turns;

use std::path::Path;

use quorate_client::{ErrorKind, OutboxError, OutboxFolder};
use quorate_kit::{
    exit::{Exit, Failure},
    options::Global,
    output::{
        Output,
        records::{RecordWriter, Show, escaped},
        table::{Align, Table},
        units,
    },
    shell,
};
use serde_json::json;

use crate::args::OutboxCommand;

/// How much of a value the list shows.
const SHOWN_BYTES: usize = 40;

pub(super) const SKIP_ADVICE: &str = "remove the cause, or run it once with --outbox-skip and no input to set the refused records aside";

pub(super) fn records(count: u64) -> String {
    format!("{} record{}", units::grouped(count), if count == 1 { "" } else { "s" })
}

pub(super) fn failure(error: OutboxError, dir: &Path) -> Failure {
    let advice = match error {
        OutboxError::Refused(error) => {
            let kind = error.kind();
            let failure = Failure { exit: Exit::Refused, ..error.into() };
            return match kind {
                ErrorKind::LogNotFound => failure.advise(format!(
                    "run it with --create and no input, or correct the name: quorate outbox redirect {} LOG",
                    shell::path(dir)
                )),
                ErrorKind::TableFull => failure.advise(SKIP_ADVICE),
                _ => failure,
            };
        }
        OutboxError::Full { .. } => {
            Some("deliver what is staged, discard what is set aside, or raise --outbox-max-bytes")
        }
        OutboxError::Diverged | OutboxError::ProgressLost | OutboxError::Lost { .. } => Some(
            "check the endpoints and the log; to continue anyway, run it once with --outbox-recover and no input, \
             which may append staged records a second time",
        ),
        OutboxError::Damaged { ref file, .. }
            if file.extension().is_some_and(|it| it == "batches") =>
        {
            return Failure::refused(error.to_string()).at(dir.display()).advise(format!(
                "to give up only the damaged batches, run `quorate outbox repair {}`",
                shell::path(dir)
            ));
        }
        OutboxError::Damaged { .. } => Some("keep the folder, and stage into a new one"),
        _ => None,
    };
    Failure { advice: advice.map(str::to_owned), ..Failure::refused(error.to_string()) }
        .at(dir.display())
}

/// Runs `quorate outbox`.
///
/// # Errors
/// The folder is no outbox, is damaged, or stays in use.
pub async fn run(
    command: &OutboxCommand,
    global: &Global,
    output: Output,
) -> Result<Exit, Failure> {
    match command {
        OutboxCommand::Status { dir } => return status(dir, output),
        OutboxCommand::Export { dir, waiting } => export(dir, *waiting)?,
        OutboxCommand::Discard { dir, through } => {
            let folder = OutboxFolder::new(dir);
            let discarded = turns::take(dir, global, async || folder.discard(*through)).await;
            let discarded = discarded.map_err(|error| failure(error, dir))?;
            output.answer(&json!({"discarded": discarded}), || {
                format!("deleted {}\n", records(discarded))
            })?;
        }
        OutboxCommand::Repair { dir } => repair(dir, global, output).await?,
        OutboxCommand::Redirect { dir, log } => redirect(dir, log, global, output).await?,
    }
    Ok(Exit::Ok)
}

fn status(dir: &Path, output: Output) -> Result<Exit, Failure> {
    let failed = |error| failure(error, dir);
    let folder = OutboxFolder::new(dir);
    let log = folder.log().map_err(failed)?;
    let waiting = folder.waiting().map_err(failed)?;
    let waiting: u64 = waiting.iter().map(|batch| u64::from(batch.count())).sum();
    let mut table =
        Table::new(&[("NUMBER", Align::Right), ("VALUE", Align::Left), ("REASON", Align::Left)]);
    let mut set_aside = Vec::new();
    for refused in folder.set_aside().map_err(failed)? {
        for read in refused.batch.records() {
            let read = read?;
            let value = &read.record.value;
            let shown = escaped(&value[..value.len().min(SHOWN_BYTES)]);
            table.row(vec![read.offset.into(), shown.into(), refused.reason.as_str().into()]);
            set_aside.push(json!({"number": read.offset, "reason": refused.reason}));
        }
    }
    let document = json!({"log": log, "waiting": waiting, "set_aside": set_aside});
    output.answer_verbatim(&document, || {
        let list = if table.is_empty() { String::new() } else { table.render(false) };
        let refused = records(set_aside.len() as u64);
        format!("for log {log:?}: {} waiting, {refused} set aside\n{list}", records(waiting))
    })?;
    Ok(match waiting {
        _ if !set_aside.is_empty() => Exit::Refused,
        0 => Exit::Ok,
        _ => Exit::Staged,
    })
}

fn export(dir: &Path, waiting: bool) -> Result<(), Failure> {
    let folder = OutboxFolder::new(dir);
    let batches = match waiting {
        true => folder.waiting(),
        false => folder.set_aside().map(|all| all.into_iter().map(|one| one.batch).collect()),
    };
    let mut writer = RecordWriter::stdout(Show::Json)?;
    for batch in batches.map_err(|error| failure(error, dir))? {
        writer.batch(&batch, u64::MAX)?;
    }
    writer.flush()
}

async fn repair(dir: &Path, global: &Global, output: Output) -> Result<(), Failure> {
    let failed = |error| failure(error, dir);
    let folder = OutboxFolder::new(dir);
    let repair = turns::take(dir, global, async || folder.repair()).await.map_err(failed)?;
    let delivered = folder.delivered().map_err(failed)?;
    let lost: Vec<_> =
        repair.lost.iter().map(|lost| json!({"first": lost.start, "last": lost.end - 1})).collect();
    let document = json!({
        "lost": lost,
        "lost_newest": repair.lost_newest,
        "delivered": delivered,
        "repaired_files": repair.files,
    });
    output.answer(&document, || {
        let mut text = String::new();
        for lost in &repair.lost {
            let count = records(lost.end - lost.start);
            let remark = if lost.end <= delivered { ", which the log has already" } else { "" };
            text += &format!("gave up {count} from number {} on{remark}\n", lost.start);
        }
        if repair.lost_newest {
            text += "gave up the newest batches; their number is unknown\n";
        }
        text + match repair.files {
            0 => "the outbox is intact\n",
            _ => "the outbox is repaired; the next append with it delivers the other records\n",
        }
    })
}

async fn redirect(dir: &Path, log: &str, global: &Global, output: Output) -> Result<(), Failure> {
    let folder = OutboxFolder::new(dir);
    let previous = folder.log().map_err(|error| failure(error, dir))?;
    turns::take(dir, global, async || folder.redirect(log)).await.map_err(|error| match error {
        OutboxError::Unusable(_) => failure(error, dir).advise(
            "deliver them first; or append to the new log with --outbox-recover, and both logs may \
             get them",
        ),
        _ => failure(error, dir),
    })?;
    output.answer_verbatim(&json!({"log": log, "previous_log": previous}), || {
        format!("the outbox is for log {log:?}; the next append with it delivers there\n")
    })
}
