//! `quorate put` and `quorate delete-key`.

use std::{ffi::OsStr, io::Read as _, os::unix::ffi::OsStrExt, path::Path};

use bytes::Bytes;
use quorate_client::{
    AppendOptions, Client, Effect, Error, MAX_RECORD_BYTES, Record, table::Write,
};
use quorate_kit::{
    exit::Failure,
    input::source,
    options::Global,
    output::{Output, units},
    sdk,
};

use super::{partitions, quoted};
use crate::args::{ChangeArgs, DeleteKeyArgs, PutArgs};

/// Runs `quorate put`.
///
/// # Errors
/// Stdin can't be read, or the cluster refuses it.
pub async fn put(args: &PutArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let key = args.change.key_form.bytes(&args.change.row_key)?;
    let value = value(&args.value, output).await?;
    commit(&args.change, key, Some(value), global, output).await
}

/// Runs `quorate delete-key`.
///
/// # Errors
/// The cluster refuses it.
pub async fn delete(args: &DeleteKeyArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let key = args.change.key_form.bytes(&args.change.row_key)?;
    commit(&args.change, key, None, global, output).await
}

/// The bytes of the argument, or of stdin for `-`.
async fn value(argument: &OsStr, output: Output) -> Result<Bytes, Failure> {
    if argument != "-" {
        return Ok(Bytes::copy_from_slice(argument.as_bytes()));
    }
    let stdin = source::open(Path::new(argument))?;
    if stdin.typed {
        output.note("what you type becomes the value; Ctrl-D ends it");
    }
    let limit = MAX_RECORD_BYTES as u64;
    // In another thread, so that Ctrl-C is noticed.
    let read = tokio::task::spawn_blocking(move || {
        let mut value = Vec::new();
        stdin.reader.take(limit + 1).read_to_end(&mut value).map(|_| value)
    });
    let value = read.await.unwrap_or_else(|error| Err(error.into()));
    let value = value.map_err(|error| Failure::refused(format!("can't read stdin: {error}")))?;
    if value.len() > MAX_RECORD_BYTES {
        let what = format!("stdin is larger than a record may be: {}", units::bytes(limit));
        return Err(Failure::refused(what).advise("split the value, or store a reference to it"));
    }
    Ok(value.into())
}

/// Writes the row, or deletes it if there is no `value`.
async fn commit(
    args: &ChangeArgs,
    key: Bytes,
    value: Option<Bytes>,
    global: &Global,
    output: Output,
) -> Result<(), Failure> {
    let client = sdk::client(global)?.with_acknowledgement(args.ack.into());
    let logs = partitions::logs(&client, args, &key, value.is_none()).await?;
    let (log, earlier) = logs.split_last().expect("a change has at least one log");
    let commit_to = |position: usize| {
        let write = write_to(&client, &logs[position], args, key.clone(), value.clone());
        let done = &logs[..position];
        async move { write.commit().await.map_err(|error| partitions::after(done, failure(error))) }
    };
    for position in 0..earlier.len() {
        commit_to(position).await?;
    }
    let committed = commit_to(earlier.len()).await;
    client.close().await;
    let appended = committed?;
    let done = match value {
        Some(_) => format!("put {} into {}", quoted(&key), logs.join(", and into ")),
        None => format!("deleted {} from {}", quoted(&key), logs.join(", and from ")),
    };
    let mut document = serde_json::json!({
        "log": log,
        "offset": appended.first_offset,
        "timestamp_ms": appended.timestamp_ms,
        "incarnation": appended.incarnation,
        "bookmark": appended.bookmark().to_string(),
    });
    if !earlier.is_empty() {
        document["other_logs"] = serde_json::json!(earlier);
    }
    output.answer_verbatim(&document, || format!("{done} at offset {}\n", appended.first_offset))
}

/// The change with its conditions, for one log.
fn write_to(
    client: &Client,
    log: &str,
    args: &ChangeArgs,
    key: Bytes,
    value: Option<Bytes>,
) -> Write {
    let options = AppendOptions {
        writer_epoch: args.writer_epoch,
        incarnation: args.if_incarnation,
        ..AppendOptions::default()
    };
    let mut write = client.table(log).write().options(options);
    if let Some(offset) = args.if_offset {
        write = write.if_offset(key.clone(), offset);
    }
    if args.if_absent {
        write = write.if_absent(key.clone());
    }
    let headers = args.headers.clone();
    match value {
        Some(value) => write.put_record(Record { key: Some(key), value, headers }),
        None => write.delete_with_headers(key, headers),
    }
}

fn failure(error: Error) -> Failure {
    match error.effect() {
        Effect::Unknown => Failure::from(error).advise(
            "it may have taken effect, or may still; check with quorate get before you repeat it",
        ),
        Effect::None | Effect::Applied => error.into(),
    }
}
