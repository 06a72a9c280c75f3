//! `quorate read` and `quorate tail`.

use quorate_client::{Bookmark, Consistency, Endpoint, OnUnmet, ReadHeader, TailEvent};
use quorate_kit::{
    exit::Failure,
    options::Global,
    output::{
        Output, json_text,
        moment::Moment,
        records::{RecordWriter, Show},
        units,
    },
    sdk,
    views::log::level,
};
use quorate_proto::v1::{ReadMethod, Role};

use crate::args::{ReadArgs, TailArgs};

/// Runs `quorate read`.
///
/// # Errors
/// The cluster refuses it, or stdout can't be written to.
pub async fn read(args: &ReadArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let client = sdk::client(global)?;
    let consistency = match args.unconfirmed {
        true => Consistency::eventual().on_unmet(OnUnmet::ServeAndMark),
        false => required(args.consistency, args.bookmark),
    };
    let mut read = client.read(&args.log).consistency(consistency);
    if let Some(offset) = args.start.from {
        read = read.from_offset(offset);
    }
    if let Some(moment) = &args.start.from_timestamp {
        explain_start(moment, output);
        read = read.from_timestamp_ms(moment.ms);
    }
    if let Some(n) = args.start.last {
        read = read.last(n);
    }
    if let Some(offset) = args.to {
        read = read.to_offset(offset);
    }
    if let Some(limit) = args.limit {
        read = read.max_records(limit);
    }
    if let Some(node) = &args.node {
        read = read.at(&sdk::endpoint(&client, node)?);
    }
    let mut reader = read.open().await?;
    if args.header {
        remark_header(reader.header(), Some(reader.endpoint()), output);
    }
    let mut writer = RecordWriter::stdout(show(args.format, output))?;
    let end = loop {
        match reader.next_batch().await {
            Ok(Some(batch)) => writer.batch(&batch, u64::MAX)?,
            Ok(None) => break Ok(()),
            Err(error) => {
                // The records before the error are valid, and are printed.
                let failure = Failure::from(error);
                break Err(failure.at(format!("after {} records", writer.written())));
            }
        }
    };
    writer.flush()?;
    end
}

/// Runs `quorate tail`.
///
/// # Errors
/// The cluster refuses it, or stdout can't be written to.
pub async fn tail(args: &TailArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let client = sdk::client(global)?;
    let mut tail = client.tail(&args.log).consistency(required(args.consistency, args.bookmark));
    if let Some(offset) = args.start.from {
        tail = tail.from_offset(offset);
    }
    if let Some(moment) = &args.start.from_timestamp {
        explain_start(moment, output);
        tail = tail.from_timestamp_ms(moment.ms);
    }
    if let Some(n) = args.start.last {
        tail = tail.last(n);
    }
    if let Some(node) = &args.node {
        tail = tail.at(&sdk::endpoint(&client, node)?);
    }
    if args.skip_trimmed {
        tail = tail.on_trimmed(quorate_client::OnTrimmed::Skip);
    }
    let mut tailer = tail.open().await?;
    let mut writer = RecordWriter::stdout(show(args.format, output))?;
    let limit = args.limit.unwrap_or(u64::MAX);
    while writer.written() < limit {
        match tailer.next().await {
            Ok(TailEvent::Batch(batch)) => {
                writer.batch(&batch, limit - writer.written())?;
                writer.flush()?;
            }
            Ok(TailEvent::Gap(gap)) => output.remark(&format!(
                "offsets {} to {} were trimmed before they could be read",
                gap.start,
                gap.end - 1
            )),
            // There is an event every second, even if nothing is appended.
            Ok(_) if writer.is_abandoned() => return Err(Failure::quiet()),
            Ok(_) => {}
            Err(error) => {
                let next = tailer.next_offset();
                let failure = Failure::from(error);
                return Err(match next {
                    Some(next) => failure.at(format!("at offset {next}")),
                    None => failure,
                });
            }
        }
    }
    Ok(())
}

/// What the answer must include, from `--consistency` and `--bookmark`.
#[must_use]
pub fn required(level: impl Into<Consistency>, bookmark: Option<Bookmark>) -> Consistency {
    bookmark.into_iter().fold(level.into(), Consistency::bookmark)
}

/// Shows how a time without a zone was interpreted, and whether it is in the future.
fn explain_start(moment: &Moment, output: Output) {
    if let Some(time) = &moment.interpreted_as {
        output.note(&format!("starting at {time}"));
    }
    if moment.ms > units::now_ms() {
        output.note(&format!("{} is in the future", units::timestamp(moment.ms)));
    }
}

/// The format of records: `--format`, or else what `--output` implies.
#[must_use]
pub fn show(asked: Option<Show>, output: Output) -> Show {
    asked.unwrap_or(if output.is_json() { Show::Json } else { Show::Value })
}

/// Prints what `--header` asks for.
pub fn remark_header(header: &ReadHeader, endpoint: Option<&Endpoint>, output: Output) {
    let line = header_line(header, endpoint.map(Endpoint::as_str));
    let document = serde_json::json!({
        "bookmark": Bookmark::from(header).to_string(),
        "age_ms": header.age_ms,
        "text": line,
    });
    output.remark(&if output.is_json() { json_text(&document, false) } else { line });
}

/// Which node answered, and how fresh the answer is.
fn header_line(header: &ReadHeader, endpoint: Option<&str>) -> String {
    let age = match header.age_ms {
        Some(ms) => format!("at most {ms} ms old"),
        None => "of unknown age".into(),
    };
    let level = header.given.as_ref().map_or("an unknown level".into(), level);
    let method = match header.method() {
        ReadMethod::ReadIndex => "confirmed by a quorum",
        ReadMethod::Probe => "confirmed by the leader",
        ReadMethod::Local | ReadMethod::Unspecified => "from its own state",
    };
    format!(
        "node {} ({}{}) answered at level {level}: {age}, {method}; applied index {} of term {}; \
         the log starts at offset {} and ends before {}; bookmark {}",
        header.served_by,
        role(header.role()),
        endpoint.map_or_else(String::new, |endpoint| format!(", {}", sdk::short(endpoint))),
        units::grouped(header.applied_index),
        header.term,
        header.start_offset,
        header.next_offset,
        Bookmark::from(header),
    )
}

/// The name of a role.
#[must_use]
pub fn role(role: Role) -> &'static str {
    match role {
        Role::Leader => "leader",
        Role::Follower => "follower",
        Role::Candidate => "candidate",
        Role::Learner => "learner",
        Role::Unspecified => "unknown",
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::v1::{self as wire, ReadLevel};

    use super::*;

    #[test]
    fn a_header() {
        let header = ReadHeader {
            served_by: 2,
            role: Role::Follower.into(),
            term: 3,
            applied_index: 12_345,
            age_ms: Some(12),
            method: ReadMethod::Probe.into(),
            incarnation: 77,
            start_offset: 5,
            next_offset: 9,
            given: Some(ReadLevel {
                level: wire::Level::Bounded.into(),
                max_staleness_ms: Some(500),
            }),
            ..Default::default()
        };
        assert_eq!(
            header_line(&header, Some("http://127.0.0.1:7102")),
            "node 2 (follower, 127.0.0.1:7102) answered at level bounded:500ms: at most 12 ms old, \
             confirmed by the leader; applied index 12,345 of term 3; the log starts at \
             offset 5 and ends before 9; bookmark 77:9"
        );
    }
}
