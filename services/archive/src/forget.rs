//! `quorate archive forget`: removes an archive's holds and its report from the cluster.

use futures::{StreamExt, TryStreamExt, stream};
use quorate_archive::Archive;
use quorate_client::{Client, Consistency, Error, ErrorKind, copy::HoldNewLogsRequest};
use quorate_kit::{
    exit::{Exit, Failure},
    listing::unavailable,
    options::Global,
    output::{Output, progress::Progress},
    sdk,
};
use quorate_proto::reserved::ARCHIVE_CURSOR_PREFIX;
use serde::Serialize;

use crate::{
    args::{self, ForgetArgs},
    groups,
    store_args::failure,
};

/// How many logs are handled at the same time.
const CONCURRENCY: usize = 32;

#[derive(Serialize)]
struct Document<'a> {
    name: &'a str,
    holds_removed: usize,
}

pub async fn run(args: &ForgetArgs, global: &Global, output: Output) -> Result<Exit, Failure> {
    let Forgotten { name, patterns } = identify(args, global).await?;
    let client = sdk::client(global)?;
    // This goes first, or a new log could get a hold after its page was listed.
    let ended = end_standing_holds(&client, &name, &patterns).await;
    let is_not_allowed = ended.as_ref().is_err_and(|error| error.kind() == ErrorKind::NotAllowed);
    if is_not_allowed && name == args.archive() {
        let what = format!(
            "forgetting {name} by its name needs permissions on all logs; nothing was changed"
        );
        return Err(Failure::refused(what).because(ended.err().as_ref()).advise(
            "give the archive's folder or bucket instead, which needs permissions only on its logs",
        ));
    }
    let progress = Progress::counting(output, "logs");
    let (mut holds_removed, mut checked, mut token) = (0, 0, None::<String>);
    let missing = loop {
        let current = Consistency::linearizable();
        let page = client.list_available_logs("", 0, token.as_deref(), &current).await?;
        progress.reached(checked, checked + page.logs.len() as u64);
        let covered = page.logs.iter().filter(|log| {
            patterns.iter().any(|pattern| quorate_proto::patterns::includes(pattern, log))
        });
        let removals = stream::iter(covered).map(|log| remove_hold(&client, &log.name, &name));
        let removed: Vec<bool> = removals.buffer_unordered(CONCURRENCY).try_collect().await?;
        holds_removed += removed.into_iter().filter(|removed| *removed).count();
        checked += page.logs.len() as u64;
        token = page.next_page;
        if token.is_none() {
            break page.missing_groups;
        }
    };
    progress.done();
    if !missing.is_empty() {
        return Err(unavailable(&missing, "only the holds in the other groups are removed")
            .advise("run this again when quorate status shows a leader in every group"));
    }
    ended.map_err(|error| {
        Failure::from(error).at("the holds are removed, but new logs would still get one")
    })?;
    client.report_archive_of(&name, &patterns, None).await.map_err(|error| {
        Failure::from(error).at("the holds are removed, but the archive's alarms are not")
    })?;
    output.answer(&Document { name: &name, holds_removed }, || {
        format!(
            "The cluster has forgotten {name}; holds removed: {holds_removed}. The archive itself \
             is unchanged.\n"
        )
    })?;
    Ok(Exit::Ok)
}

async fn end_standing_holds(client: &Client, name: &str, patterns: &[String]) -> Result<(), Error> {
    let layout = groups::layout(client, patterns).await?;
    let calls = (0..layout.groups()).map(|group| {
        client.hold_new_logs(HoldNewLogsRequest {
            group,
            name: name.to_owned(),
            patterns: patterns.to_vec(),
            ..HoldNewLogsRequest::default()
        })
    });
    futures::future::join_all(calls).await.into_iter().try_for_each(|answer| answer.map(drop))
}

/// The archive to forget. Without its store, it may have any log.
struct Forgotten {
    name: String,
    patterns: Vec<String>,
}

async fn identify(args: &ForgetArgs, global: &Global) -> Result<Forgotten, Failure> {
    let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    let id = args.archive().strip_prefix(ARCHIVE_CURSOR_PREFIX);
    if id.is_some_and(|id| id.len() == 8 && id.bytes().all(is_digit)) {
        return Ok(Forgotten { name: args.archive().to_owned(), patterns: vec!["*".to_owned()] });
    }
    let archive = Archive::open(args::store(args.archive(), &args.store, global, false)?).await;
    let advice = "if the store is gone, give the archive's name, such as _archive.1a2b3c4d; the \
                  status page and quorate cursor list LOG show it";
    let archive = archive.map_err(|error| failure(error).advise(advice))?;
    Ok(Forgotten { name: archive.manifest().name(), patterns: archive.manifest().patterns.clone() })
}

/// Returns whether the log had the hold. Most have none, and a read costs less than a write.
async fn remove_hold(client: &Client, log: &str, name: &str) -> Result<bool, Failure> {
    let removed: Result<bool, Error> = match client.cursor(log, name).await {
        Ok(_) => client.delete_cursor(log, name).await,
        Err(error) => Err(error),
    };
    removed.or_else(|error| match error.kind() {
        ErrorKind::CursorNotFound | ErrorKind::LogNotFound => Ok(false),
        ErrorKind::NotAllowed => Err(Failure::from(error).at(log)),
        _ => Err(Failure::from(error).at(log).advise("other holds may remain; run this again")),
    })
}
