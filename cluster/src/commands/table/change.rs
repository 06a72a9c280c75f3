//! `quorate put` and `quorate delete-key`.

use std::{ffi::OsStr, io::Read as _, os::unix::ffi::OsStrExt, path::Path};

use bytes::Bytes;
use quorate_client::{AppendOptions, Effect, Error, MAX_RECORD_BYTES, Record};
use quorate_kit::{
    exit::Failure,
    input::source,
    options::Global,
    output::{Output, units},
    sdk,
};

use super::quoted;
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
    let (writer_epoch, incarnation) = (args.writer_epoch, args.if_incarnation);
    let options = AppendOptions { writer_epoch, incarnation, ..AppendOptions::default() };
    let mut write = client.table(&args.log).write().options(options);
    if let Some(offset) = args.if_offset {
        write = write.if_offset(key.clone(), offset);
    }
    if args.if_absent {
        write = write.if_absent(key.clone());
    }
    let (log, shown, headers) = (&args.log, quoted(&key), args.headers.clone());
    let (write, done) = match value {
        Some(value) => (
            write.put_record(Record { key: Some(key), value, headers }),
            format!("put {shown} into {log}"),
        ),
        None => (write.delete_with_headers(key, headers), format!("deleted {shown} from {log}")),
    };
    let committed = write.commit().await;
    client.close().await;
    let appended = committed.map_err(failure)?;
    let document = serde_json::json!({
        "log": log,
        "offset": appended.first_offset,
        "timestamp_ms": appended.timestamp_ms,
        "incarnation": appended.incarnation,
        "bookmark": appended.bookmark().to_string(),
    });
    output.answer_verbatim(&document, || format!("{done} at offset {}\n", appended.first_offset))
}

fn failure(error: Error) -> Failure {
    match error.effect() {
        Effect::Unknown => Failure::from(error).advise(
            "it may have taken effect, or may still; check with quorate get before you repeat it",
        ),
        Effect::None | Effect::Applied => error.into(),
    }
}
