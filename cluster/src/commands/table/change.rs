//! `quorate put` and `quorate delete-key`.

use std::{io::Read as _, os::unix::ffi::OsStrExt, path::Path};

use bytes::Bytes;
use quorate_client::{
    AppendOptions, Batch, Effect, Error, ErrorKind, ErrorReason, MAX_RECORD_BYTES, Record,
    table::{Committed, Expect, RowVersion, Table, Write},
};
use quorate_kit::{
    exit::Failure,
    input::source,
    options::Global,
    output::{Output, units},
    sdk, shell,
    ttl::Ttl,
};

use super::{partitions, quoted};
use crate::{
    args::{ChangeArgs, DeleteKeyArgs, PutArgs},
    commands::topic::render::numbered,
};

/// Runs `quorate put`.
///
/// # Errors
/// Stdin can't be read, or the cluster refuses it.
pub async fn put(args: &PutArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let key = args.change.key_form.bytes(&args.change.row_key)?;
    let value = value(args, output).await?;
    commit(&args.change, key, Some(Put { value, ttl: args.ttl }), global, output).await
}

/// Runs `quorate delete-key`.
///
/// # Errors
/// The cluster refuses it.
pub async fn delete(args: &DeleteKeyArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let key = args.change.key_form.bytes(&args.change.row_key)?;
    if args.prefix {
        return super::prefix::delete(args, key, global, output).await;
    }
    commit(&args.change, key, None, global, output).await
}

/// The bytes of the argument, or of stdin.
async fn value(args: &PutArgs, output: Output) -> Result<Bytes, Failure> {
    if let Some(value) = args.value.as_ref().filter(|value| *value != "-" || args.is_literal) {
        if value == "-" {
            output.note("after --, the value is - itself; to read stdin, leave out the value");
        }
        return Ok(Bytes::copy_from_slice(value.as_bytes()));
    }
    let stdin = source::open(Path::new("-"))?;
    // An empty file is a value, but an empty pipe is what a failed command leaves.
    let may_be_empty = args.allow_empty || stdin.len == Some(0);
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
    if value.is_empty() && !may_be_empty {
        return Err(Failure::refused("stdin is empty, so the row was not changed")
            .advise("to store an empty value, give '' as the value, or add --allow-empty"));
    }
    if value.len() > MAX_RECORD_BYTES {
        let refusal = Batch::of([value]).err();
        let what = format!("stdin is larger than a record may be: {}", units::bytes(limit));
        return Err(Failure::refused(what)
            .because(refusal.as_ref())
            .advise("split the value, or store a reference to it"));
    }
    Ok(value.into())
}

/// What a put writes.
struct Put {
    value: Bytes,
    ttl: Option<Ttl>,
}

/// The condition on the command line.
fn condition(args: &ChangeArgs) -> Option<Expect> {
    let presence = args.if_present.then_some(Expect::PRESENT);
    let offset = args.if_offset.or(args.if_version.map(|version| version.offset));
    offset.map(Expect::Offset).or(presence).or(args.if_absent.then_some(Expect::Absent))
}

/// A write without records.
fn begin(table: &Table, args: &ChangeArgs, key: &Bytes, expect: Option<Expect>) -> Write {
    let write = table.write().options(AppendOptions {
        writer_epoch: args.writer_epoch,
        incarnation: args.if_incarnation,
        ..AppendOptions::default()
    });
    if let Some(version) = args.if_version {
        return write.if_version(key.clone(), version);
    }
    expect.into_iter().fold(write, |write, expect| write.expect(key.clone(), expect))
}

/// Deletes a key, and returns whether it had a row. Only a condition reveals that, so it is unknown
/// to a caller that may not read, and while other writers keep changing the key.
async fn delete_row(
    table: &Table,
    args: &ChangeArgs,
    key: &Bytes,
) -> Result<(Committed, Option<bool>), Error> {
    let attempt = |expect: Option<Expect>| async move {
        let write =
            begin(table, args, key, expect).delete_with_headers(key.clone(), args.headers.clone());
        let committed = write.commit_reported().await?;
        let was_in_several = (committed.logs.len() > 1).then_some(true);
        let had_row = expect.map(|expect| expect != Expect::Absent).or(was_in_several);
        Ok::<_, Error>((committed, had_row))
    };
    if condition(args).is_none() {
        for guess in [Expect::PRESENT, Expect::Absent] {
            match attempt(Some(guess)).await {
                Err(error) if error.effect() == Effect::None => match error.kind() {
                    ErrorKind::KeyMismatch => {}
                    ErrorKind::NotAllowed => break,
                    _ if error.reason() == Some(&ErrorReason::Partitioned) => break,
                    _ => return Err(error),
                },
                result => return result,
            }
        }
    }
    attempt(condition(args)).await
}

/// Makes the change. The result is that of [`delete_row`].
async fn write_to(
    table: &Table,
    args: &ChangeArgs,
    key: &Bytes,
    put: Option<&Put>,
) -> Result<(Committed, Option<bool>), Error> {
    let Some(Put { value, ttl }) = put else { return delete_row(table, args, key).await };
    let write = Ttl::set(begin(table, args, key, condition(args)), *ttl);
    let record =
        Record { key: Some(key.clone()), value: value.clone(), headers: args.headers.clone() };
    Ok((write.put_record(record).commit_reported().await?, None))
}

/// Writes the row, or deletes it if there is no `put`.
async fn commit(
    args: &ChangeArgs,
    key: Bytes,
    put: Option<Put>,
    global: &Global,
    output: Output,
) -> Result<(), Failure> {
    let client = sdk::client(global)?.with_acknowledgement(args.ack.into());
    let deletes = put.is_none();
    let table = partitions::table(&client, &args.log, args.partition);
    let written = write_to(&table, args, &key, put.as_ref()).await;
    client.close().await;
    let (Committed { appended, logs, unanswered, .. }, had_row) =
        written.map_err(|error| failure(error, args, &key))?;
    let (log, earlier) = logs.split_last().expect("a change has at least one log");
    let shown = quoted(&key);
    let mut document = serde_json::json!({
        "log": log,
        "offset": appended.first_offset,
        "timestamp_ms": appended.timestamp_ms,
        "incarnation": appended.incarnation,
        "bookmark": appended.bookmark().to_string(),
    });
    if !deletes {
        let later = quorate_proto::topics::split_name(log).filter(|(topic, _)| *topic == args.log);
        let partition = later.map(|(_, index)| index);
        let version = RowVersion {
            incarnation: appended.incarnation,
            offset: appended.first_offset,
            partition,
        };
        document["version"] = version.to_string().into();
    }
    if !earlier.is_empty() {
        document["other_logs"] = serde_json::json!(earlier);
    }
    if !unanswered.is_empty() {
        document["unanswered_partitions"] = serde_json::json!(unanswered);
        output.note(&format!(
            "warning: {} can't be read, and may keep an older row of {shown}, which would come \
             back if this one expires. Repeat the put when you can read all partitions",
            numbered(&unanswered)
        ));
    }
    if deletes {
        document["had_row"] = had_row.into();
    }
    let done = match had_row {
        Some(false) => format!("{} had no row for {shown}; appended a deletion to {log}", args.log),
        _ if deletes => format!("deleted {shown} from {}", logs.join(", and from ")),
        _ => format!("put {shown} into {}", logs.join(", and into ")),
    };
    output.answer_verbatim(&document, || format!("{done} at offset {}\n", appended.first_offset))
}

/// The command that reads the key. A key that would need quotes or look like an option is in hexadecimal.
fn get_command(args: &ChangeArgs, key: &[u8]) -> String {
    let partition = args.partition.map(|index| format!("--partition {index} ")).unwrap_or_default();
    let table = shell::operand(&args.log);
    match std::str::from_utf8(key) {
        Ok(text) if shell::operand(text) == text => {
            format!("`quorate get {partition}{table} {text}`")
        }
        _ => {
            format!("`quorate get {partition}--key-hex {table} {}`", shell::word(&units::hex(key)))
        }
    }
}

fn failure(error: Error, args: &ChangeArgs, key: &[u8]) -> Failure {
    let get = get_command(args, key);
    if args.if_version.is_some()
        && matches!(error.kind(), ErrorKind::KeyMismatch | ErrorKind::LogRecreated)
    {
        return Failure::from(error).advise(format!(
            "read the row with {get} and --output json, and use its version if the change is still right"
        ));
    }
    if let (ErrorKind::KeyMismatch, Some(offset)) = (error.kind(), error.key_offset()) {
        return Failure::from(error).advise(format!(
            "read the row with {get}, and use --if-offset {offset} if the change is still right"
        ));
    }
    match error.effect() {
        Effect::Unknown if error.reason() == Some(&ErrorReason::Partitioned) => {
            Failure::from(error).advise("repeat the command, to change it in its other partitions")
        }
        Effect::Unknown => Failure::from(error).advise(format!(
            "it may have taken effect, or may still; check with {get} before you repeat it"
        )),
        Effect::None | Effect::Applied => error.into(),
    }
}
