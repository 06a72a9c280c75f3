//! `quorate read` and `quorate tail`.

use quorate_client::{Bookmark, Consistency, Endpoint, OnTrimmed, OnUnmet, ReadHeader, TailEvent};
use quorate_kit::{
    exit::Failure,
    options::Global,
    output::{
        Output, json_text,
        records::{RecordWriter, Show},
        units,
    },
    sdk,
    views::log::level,
};
use quorate_proto::v1::{ReadMethod, Role};

use super::{
    place,
    topic::{naming::is_partitioned, records},
};
use crate::args::{Place, ReadArgs, TailArgs, TopicRecords};

/// Runs `quorate read`.
///
/// # Errors
/// The cluster refuses it, or stdout can't be written to.
pub async fn read(args: &ReadArgs, global: &Global, output: Output) -> Result<(), Failure> {
    if args.follow {
        return tail(&following(args), global, output).await;
    }
    let client = sdk::client(global)?;
    let consistency = match args.unconfirmed {
        true => Consistency::eventual().on_unmet(OnUnmet::ServeAndMark),
        false if args.no_wait => required(args.consistency, args.bookmark).on_unmet(OnUnmet::Fail),
        false => required(args.consistency, args.bookmark),
    };
    let mut read = client.read(&args.log).consistency(consistency);
    if let Some(node) = &args.node {
        read = read.at(&sdk::endpoint(&client, node).await?);
    }
    if args.compacted {
        read = read.compacted();
    }
    let whole_log = read.clone();
    if let Some(start) = args.start.place() {
        place::explain("starting at", &start, output);
        read = place::start_at(read, &start);
    }
    if let Some(n) = args.start.last {
        read = read.last(n);
    }
    if let Some(limit) = args.limit {
        read = read.max_records(limit);
    }
    let opened = async {
        if let Some(end) = &args.to {
            place::explain("stopping before", end, output);
            read = read.to_offset(place::offset(whole_log, end).await?);
        }
        read.open().await
    };
    let mut reader = match (opened.await, args.for_topic()) {
        (Err(error), Some(args)) if is_partitioned(&error) => {
            return records::read(&client, &args, output).await;
        }
        (opened, _) => opened?,
    };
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

/// The tail that `read --follow` is.
fn following(args: &ReadArgs) -> TailArgs {
    let mut start = args.start.clone();
    if start.place().is_none() && start.last.is_none() {
        start.from = Some(Place::Oldest);
    }
    TailArgs {
        log: args.log.clone(),
        partition: args.partition,
        start,
        limit: args.limit,
        consistency: args.consistency,
        bookmark: args.bookmark,
        skip_trimmed: false,
        compacted: args.compacted,
        node: args.node.clone(),
        format: args.format,
        freshness: args.header,
    }
}

/// Runs `quorate tail`.
///
/// # Errors
/// The cluster refuses it, or stdout can't be written to.
pub async fn tail(args: &TailArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let client = sdk::client(global)?;
    let mut tail = client.tail(&args.log).consistency(required(args.consistency, args.bookmark));
    if let Some(start) = args.start.place() {
        place::explain("starting at", &start, output);
        tail = match start {
            Place::Oldest => tail.last(u64::MAX),
            Place::End => tail,
            Place::Offset(offset) => tail.from_offset(offset),
            Place::Time(moment) => tail.from_timestamp_ms(moment.ms),
        };
    }
    if let Some(n) = args.start.last {
        tail = tail.last(n);
    }
    if let Some(node) = &args.node {
        tail = tail.at(&sdk::endpoint(&client, node).await?);
    }
    if args.compacted {
        tail = tail.compacted();
    }
    let on_trimmed = if args.skip_trimmed { OnTrimmed::Skip } else { OnTrimmed::Fail };
    let tail = tail.on_trimmed(on_trimmed);
    let mut tailer = match (tail.open().await, args.for_topic()) {
        (Err(error), Some(args)) if is_partitioned(&error) => {
            return records::tail(&client, &args, output).await;
        }
        (opened, _) => opened?,
    };
    if args.freshness {
        remark_header(tailer.header(), Some(tailer.endpoint()), output);
    }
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
                // The log has gained partitions, which are read from their start.
                if let Some(next_offset) =
                    next.filter(|_| is_partitioned(&error) && args.node.is_none())
                {
                    let bookmark =
                        Bookmark { incarnation: tailer.header().incarnation, next_offset };
                    let tail = client.topics().tail(&args.log).from_bookmarks(vec![bookmark]);
                    let tail = tail.consistency(args.consistency.into()).on_trimmed(on_trimmed);
                    let rest = TopicRecords {
                        topic: args.log.clone(),
                        from: None,
                        last: None,
                        limit: Some(limit - writer.written()),
                        format: args.format,
                    };
                    return records::follow(tail, &rest, output).await;
                }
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

/// The format of records: `--format`, or else what `--output` implies.
#[must_use]
pub fn show(asked: Option<Show>, output: Output) -> Show {
    asked.unwrap_or(if output.is_json() { Show::Json } else { Show::Value })
}

/// Prints what `--freshness` asks for.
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
