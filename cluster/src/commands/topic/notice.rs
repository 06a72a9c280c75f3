//! The notice that a command's log is one partition of several, or that it leaves out compacted keys.
//!
//! The answers to reads and claims say so themselves, and reach the [`listener`]. Other answers don't, so a lookup runs
//! next to the command. If it fails, the command is unaffected: it may need neither a majority nor the permission to
//! describe the log.

use std::{pin::pin, sync::Mutex, time::Duration};

use futures::future::LocalBoxFuture;
use quorate_client::{
    Client, Consistency, Error, ErrorKind, LogInfo, Notice, NoticeKind, topic::TopicError,
};
use quorate_kit::{
    exit::{Exit, Failure},
    options::Global,
    output::Output,
    sdk, shell,
};
use quorate_proto::topics::{
    CREATING, DELETING, Mark, attribute, is_topic_name, log_name, partition_count, split_name,
};

use crate::args::{Command, CursorCommand, LogCommand};

/// How long a command waits for its lookup.
const WAIT_FOR_LOOKUP: Duration = Duration::from_secs(2);
/// How long a failed command waits for it. That is short, because the cluster may be down.
const WAIT_AFTER_FAILURE: Duration = Duration::from_millis(300);

/// The notices of this process's command. With JSON, they are printed only when it has succeeded.
static GIVEN: Mutex<Vec<String>> = Mutex::new(Vec::new());

fn give(notice: String, output: Output) {
    let mut given = GIVEN.lock().expect("nothing panics while holding it");
    if !given.contains(&notice) {
        output.note(&notice);
        given.push(notice);
    }
}

/// Prints what a command's answers leave out. `instead` is the subcommand of `quorate topic` that covers it.
pub fn listener(instead: &'static str, output: Output) -> impl Fn(&Notice) + Send + Sync {
    move |Notice { log, kind, .. }| {
        let notice = match kind {
            NoticeKind::OnePartition { partitions } => {
                one_of(log, log, &first_of(*partitions), COVERS_ONE, instead)
            }
            NoticeKind::SkipsCompacted => {
                let remedy = match instead {
                    "consume" => "a topic's worker gets them: see `quorate topic consume --help`",
                    _ => "to include them, add --compacted",
                };
                format!(
                    "this command leaves out the keys that compaction has kept in {log}; {remedy}"
                )
            }
            // The keyed commands name unanswered partitions in their results.
            _ => return,
        };
        give(notice, output);
    }
}

const COVERS_ONE: &str = "this command covers only that one";

fn first_of(count: u32) -> String {
    format!("partition 0 of the {count} partitions")
}

fn one_of(log: &str, topic: &str, partition: &str, effect: &str, instead: &str) -> String {
    let how = match instead {
        "describe" => "repeat it for each of the logs in",
        _ => "see",
    };
    let argument = match instead {
        // These need more than the topic's name.
        "consume" | "rewind" => "--help".to_owned(),
        _ => shell::operand(topic),
    };
    format!(
        "{log} is {partition} of the topic {topic}, and {effect}; for the whole topic, {how} `quorate topic {instead} {argument}`"
    )
}

/// When a command's log is looked up.
#[derive(Clone, Copy, PartialEq, Eq)]
enum When {
    /// Only if it is missing, to explain a lost partition.
    IfMissing,
    Meanwhile,
    /// First, because the command deletes it.
    BeforeDeletion,
}

/// The one log that a command uses.
pub struct Subject {
    log: String,
    /// The subcommand of `quorate topic` that covers all partitions. `describe` only lists them.
    instead: &'static str,
    when: When,
}

impl Subject {
    /// `None` if the command has no such log.
    pub fn of(command: &Command) -> Option<Self> {
        let on = |log: &str, instead| Self { log: log.to_owned(), instead, when: When::Meanwhile };
        let if_missing = |log: &str| Self { when: When::IfMissing, ..on(log, "describe") };
        // A reader that names a later partition does so on purpose.
        let reads = |log: &str, instead| match split_name(log) {
            Some(_) => if_missing(log),
            None => on(log, instead),
        };
        let keyed =
            |log: &str, partition: Option<u32>| if_missing(&log_name(log, partition.unwrap_or(0)));
        Some(match command {
            // Scheduled records cover the whole topic.
            Command::Append(args) if args.when().is_some() => return None,
            Command::Scan(args) if args.scheduled => return None,
            Command::DeleteKey(args) if args.scheduled => return None,
            Command::Append(args) => on(&args.log, "produce"),
            Command::Consume(args) => reads(&args.log, "consume"),
            Command::Read(args) => reads(&args.log, if args.follow { "tail" } else { "read" }),
            Command::Tail(args) => reads(&args.log, "tail"),
            Command::Scan(args) => reads(&args.log, "scan"),
            Command::Fence(args) => on(&args.log, "describe"),
            Command::Redrive(args) => on(&args.log, "describe"),
            Command::Get(args) => keyed(&args.log, args.partition),
            Command::Put(args) => keyed(&args.change.log, args.change.partition),
            Command::DeleteKey(args) => keyed(&args.change.log, args.change.partition),
            Command::Cursor(args) => match &args.command {
                CursorCommand::List { log, .. } | CursorCommand::Show { log, .. } => {
                    reads(log, "lag")
                }
                CursorCommand::Move { log, .. } => on(log, "rewind"),
                CursorCommand::Hold { log, .. } | CursorCommand::Delete { log, .. } => {
                    on(log, "lag")
                }
            },
            Command::Log(args) => match &args.command {
                LogCommand::List { .. } => return None,
                LogCommand::Delete { name, .. } => {
                    Self { when: When::BeforeDeletion, ..on(name, "delete") }
                }
                LogCommand::Retention(args) => on(&args.name, "configure"),
                LogCommand::TableLimits(args) => on(&args.name, "describe"),
                LogCommand::Create { name, .. }
                | LogCommand::ReadLevel { name, .. }
                | LogCommand::ArchiveReads { name, .. }
                | LogCommand::Describe { name, .. }
                | LogCommand::GiveUp { name, .. }
                | LogCommand::Trim { name, .. } => on(name, "describe"),
            },
            _ => return None,
        })
    }

    async fn look_up(&self, client: &Client) -> Result<Option<Finding>, Error> {
        let Some(log) = describe(client, &self.log).await? else {
            return Ok(self.explain_missing(client).await?.map(Finding::Missing));
        };
        let effect = match self.when {
            When::BeforeDeletion => "the topic loses it",
            _ => COVERS_ONE,
        };
        let (topic, partition) = match (Mark::of(&log), partition_count(&log)) {
            (Some(Mark { topic, index, .. }), _) => (topic, format!("partition {index}")),
            (None, Some(count @ 2..)) => (self.log.as_str(), first_of(count)),
            _ => return Ok(None),
        };
        Ok(Some(Finding::Partition(one_of(&self.log, topic, &partition, effect, self.instead))))
    }

    /// Another of the topic's logs shows whether it should have this one.
    async fn explain_missing(&self, client: &Client) -> Result<Option<String>, Error> {
        let (topic, partition) = split_name(&self.log).unwrap_or((&self.log, 0));
        if !is_topic_name(topic) {
            return Ok(None);
        }
        let other = log_name(topic, u32::from(partition == 0));
        let (other, _) = client.describe_log(&other, &Consistency::eventual()).await?;
        let count = partition_count(&other).unwrap_or(1);
        if count > 1 && partition >= count {
            let last = count - 1;
            return Ok(Some(format!("the topic {topic} has only the partitions 0 to {last}")));
        }
        let is_expected = if partition == 0 { Mark::of(&other).is_some() } else { count > 1 };
        let is_changing = !other.mirror.is_empty()
            || !other.copying.is_empty()
            || [CREATING, DELETING].iter().any(|name| attribute(&other, name).is_some());
        let lost = TopicError::Lost { topic: topic.to_owned(), partition };
        Ok((is_expected && !is_changing).then(|| lost.to_string()))
    }
}

/// What a lookup has found out about a log.
enum Finding {
    /// The notice that it is a partition.
    Partition(String),
    /// Why the topic lacks it.
    Missing(String),
}

/// Any replica may describe the log, but only a current one may report it as missing.
async fn describe(client: &Client, name: &str) -> Result<Option<LogInfo>, Error> {
    for consistency in [Consistency::eventual(), Consistency::linearizable()] {
        match client.describe_log(name, &consistency).await {
            Err(error) if error.kind() == ErrorKind::LogNotFound => {}
            described => return Ok(Some(described?.0)),
        }
    }
    Ok(None)
}

/// Runs a command, and prints the notices about its log.
///
/// # Errors
/// Those of the command.
pub async fn around(
    subject: Option<Subject>,
    command: LocalBoxFuture<'_, Result<Exit, Failure>>,
    global: &Global,
    output: Output,
) -> Result<Exit, Failure> {
    let exit = match subject {
        Some(subject) => with_lookup(&subject, command, global, output).await?,
        None => command.await?,
    };
    // With JSON, the error of a failed command is its only line on stderr.
    if output.is_json() {
        for notice in GIVEN.lock().expect("nothing panics while holding it").iter() {
            output.remark(&serde_json::json!({ "notice": notice }).to_string());
        }
    }
    Ok(exit)
}

async fn with_lookup(
    subject: &Subject,
    mut command: LocalBoxFuture<'_, Result<Exit, Failure>>,
    global: &Global,
    output: Output,
) -> Result<Exit, Failure> {
    // It returns why the log is missing.
    let mut lookup = pin!(async {
        let client = sdk::listening_client(global, |_| {}).ok()?;
        match subject.look_up(&client).await.ok()?? {
            Finding::Missing(why) => return Some(why),
            Finding::Partition(notice) if subject.when != When::IfMissing => give(notice, output),
            Finding::Partition(_) => {}
        }
        None
    });
    let is_missing = |failure: &Failure| failure.detail.is_missing_log(&subject.log);
    let within = async |limit: Duration, lookup| {
        tokio::time::timeout(limit.min(global.timeout()), lookup).await.ok().flatten()
    };
    let (why_missing, ended) = match subject.when {
        When::BeforeDeletion => (within(WAIT_FOR_LOOKUP, lookup).await, command.await),
        When::IfMissing => match command.await {
            Err(failure) if is_missing(&failure) => {
                (within(WAIT_FOR_LOOKUP, lookup).await, Err(failure))
            }
            ended => return ended,
        },
        When::Meanwhile => tokio::select! {
            why_missing = &mut lookup => (why_missing, command.await),
            ended = &mut command => {
                let limit = if ended.is_ok() { WAIT_FOR_LOOKUP } else { WAIT_AFTER_FAILURE };
                (within(limit, lookup).await, ended)
            }
        },
    };
    match (ended, why_missing) {
        // The usual advice is to create the log, which would be in the way of the partition.
        (Err(failure), Some(why)) if is_missing(&failure) => {
            let what = format!("no log is named {:?}", subject.log);
            Err(Failure { what, advice: Some(why), ..failure })
        }
        (ended, _) => ended,
    }
}
