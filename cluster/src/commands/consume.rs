//! `quorate consume`: prints records, or runs a command for each.

use std::{io::ErrorKind, process::Stdio};

use quorate_client::{Consumer, Delivery, ReadRecord};
use tokio::{io::AsyncWriteExt, process::Command};

use crate::{
    args::{ConsumeArgs, Global, Show},
    exit::Failure,
    output::{Output, records::RecordWriter, units},
    sdk,
};

/// Stands for the value in the command's arguments.
const VALUE: &str = "{}";

/// Runs the command until it is interrupted, or `--limit` is reached.
///
/// # Errors
/// The cluster refuses it, or the command can't be started.
pub async fn run(args: &ConsumeArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let client = sdk::client(global)?;
    let worker = args.worker.clone().unwrap_or_else(worker);
    let mut consume = client.consume(&args.log, &args.cursor).worker(&worker).lease(args.lease);
    consume = consume.start_at(args.start).on_missed(move |missed| {
        output.remark(&format!(
            "{} records with offsets from {} to {} went before anybody acknowledged them",
            units::grouped(missed.records),
            missed.offsets.start,
            missed.offsets.end.saturating_sub(1)
        ));
    });
    if args.shared {
        consume = consume.shared();
    }
    if let Some(log) = &args.dead_letter {
        consume = consume.dead_letter(args.attempts, log);
    }
    let mut consumer = consume.open().await?;
    let ended = tokio::select! {
        ended = work(args, &mut consumer, output) => ended,
        interrupted = super::interrupt() => Err(interrupted),
    };
    // Others can go on at once.
    let closed = consumer.close().await;
    ended?;
    Ok(closed?)
}

/// At most 64 bytes.
fn worker() -> String {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let host: String = host.trim().chars().filter(char::is_ascii).take(40).collect();
    format!("{host}:{}", std::process::id())
}

async fn work(args: &ConsumeArgs, consumer: &mut Consumer, output: Output) -> Result<(), Failure> {
    let format = args.format.unwrap_or(if output.is_json() { Show::Json } else { Show::Value });
    let mut writer = RecordWriter::stdout(format)?;
    let mut left = args.limit.unwrap_or(u64::MAX);
    while left > 0 {
        let delivery = match consumer.next().await {
            // The cursor was moved, or this program stood still for longer than its lease.
            Err(error) if error.kind() == quorate_client::ErrorKind::ClaimLost => {
                output.remark(&format!("{}; claiming again", error.message()));
                continue;
            }
            delivery => delivery?,
        };
        // A record that fails is given back. Whatever else ends this program is not the records' fault.
        consumer.untried(&delivery);
        let offsets = delivery.batch.offsets();
        if args.command.is_empty() {
            writer.batch(&delivery.batch, left)?;
            writer.flush()?;
            let printed = (offsets.end - offsets.start).min(left);
            left -= printed;
            consumer.done_with(&delivery, offsets.start..offsets.start + printed);
            continue;
        }
        for record in delivery.batch.records() {
            let record = record?;
            if !handle(args, consumer, &delivery, &record, output).await? {
                break;
            }
            left -= 1;
            if left == 0 {
                break;
            }
        }
    }
    Ok(())
}

/// Runs the command for a record. False: the records after it have to wait.
async fn handle(
    args: &ConsumeArgs,
    consumer: &mut Consumer,
    delivery: &Delivery,
    record: &ReadRecord,
    output: Output,
) -> Result<bool, Failure> {
    let one = record.offset..record.offset + 1;
    let Err(why) = execute(&args.command, record).await? else {
        consumer.done_with(delivery, one);
        return Ok(true);
    };
    let again = units::duration(args.retry_after);
    output
        .remark(&format!("offset {}: {} {why}; again in {again}", record.offset, args.command[0]));
    consumer.give_back(delivery, one, args.retry_after);
    Ok(args.shared)
}

/// The inner error: how the command has failed.
async fn execute(command: &[String], record: &ReadRecord) -> Result<Result<(), String>, Failure> {
    let (program, arguments) = command.split_first().expect("the caller has looked");
    let value = &record.record.value;
    let takes_value = arguments.iter().any(|argument| argument.contains(VALUE));
    let mut process = Command::new(program);
    if takes_value {
        let Ok(text) = std::str::from_utf8(value) else {
            return Ok(Err("can't get a value that is not text as an argument".to_owned()));
        };
        if text.contains('\0') {
            return Ok(Err("can't get a value with a zero byte as an argument".to_owned()));
        }
        process.args(arguments.iter().map(|argument| argument.replace(VALUE, text)));
        process.stdin(Stdio::null());
    } else {
        process.args(arguments).stdin(Stdio::piped());
    }
    process.env("QUORATE_OFFSET", record.offset.to_string());
    let key = record.record.key.as_deref().and_then(|key| std::str::from_utf8(key).ok());
    if let Some(key) = key.filter(|key| !key.contains('\0')) {
        process.env("QUORATE_KEY", key);
    }
    let failed = |error| Failure::refused(format!("can't run {program}: {error}"));
    let mut child = match process.kill_on_drop(true).spawn() {
        Err(error) if takes_value && error.kind() == ErrorKind::ArgumentListTooLong => {
            let size = units::bytes(value.len() as u64);
            return Ok(Err(format!(
                "can't get {size} as an argument (without {VALUE}, the value is its standard input)"
            )));
        }
        child => child.map_err(failed)?,
    };
    if let Some(mut stdin) = child.stdin.take() {
        // A command that does not read its input may still succeed.
        let _ = stdin.write_all(value).await;
    }
    let status = child.wait().await.map_err(failed)?;
    Ok(if status.success() { Ok(()) } else { Err(format!("ended with {status}")) })
}
