//! The notice that a command's log is one partition of several.
//!
//! The lookup runs next to the command. If it fails, there is no notice, and the command is
//! unaffected: it may need neither a majority nor the permission to describe the log. Only a
//! command that creates or deletes the log waits for it first.

use std::{pin::pin, time::Duration};

use futures::future::LocalBoxFuture;
use quorate_client::{Client, Consistency, Error, ErrorKind, LogInfo, topic::TopicError};
use quorate_kit::{
    exit::{Exit, Failure},
    options::Global,
    output::Output,
    sdk, shell,
};
use quorate_proto::topics::{
    CREATING, DELETING, ID, Mark, attribute, is_topic_name, log_name, partition_count, split_name,
};

use crate::args::{Command, CursorCommand, LogCommand};

/// How long a command that has succeeded waits for its notice.
const WAIT_AFTER_SUCCESS: Duration = Duration::from_secs(2);
/// The same after a failure, which may be an outage.
const WAIT_AFTER_FAILURE: Duration = Duration::from_millis(300);
/// How long the creation of a log such as `orders/1` waits to learn if that is a lost partition.
const WAIT_BEFORE_CREATION: Duration = Duration::from_secs(5);

/// The one log that a command uses.
pub struct Subject {
    log: String,
    /// The subcommand of `quorate topic` that covers all partitions. `describe` only lists them.
    instead: &'static str,
    /// The command may create the log.
    creates: bool,
    /// The command deletes the log, so the notice has to come first.
    deletes: bool,
}

impl Subject {
    /// `None` if the command has no such log, or gives its own notice.
    pub fn of(command: &Command) -> Option<Self> {
        let on = |log: &str, instead| Self {
            log: log.to_owned(),
            instead,
            creates: false,
            deletes: false,
        };
        // A keyed command searches the whole topic, unless it names a partition.
        let keyed = |log: &str, partition: Option<u32>| {
            let log = log_name(log, partition.unwrap_or(0));
            split_name(&log).map(|_| on(&log, "describe"))
        };
        Some(match command {
            Command::Append(args) => Self { creates: args.create, ..on(&args.log, "produce") },
            Command::Consume(args) => on(&args.log, "consume"),
            Command::Read(args) => on(&args.log, "describe"),
            Command::Tail(args) => on(&args.log, "describe"),
            Command::Scan(args) => on(&args.log, "describe"),
            Command::Fence(args) => on(&args.log, "describe"),
            Command::Redrive(args) => on(&args.log, "describe"),
            Command::Get(args) => keyed(&args.log, args.partition)?,
            Command::Put(args) => keyed(&args.change.log, args.change.partition)?,
            Command::DeleteKey(args) => keyed(&args.change.log, args.change.partition)?,
            Command::Cursor(args) => match &args.command {
                CursorCommand::List { log, .. }
                | CursorCommand::Show { log, .. }
                | CursorCommand::Move { log, .. }
                | CursorCommand::Hold { log, .. }
                | CursorCommand::Delete { log, .. } => on(log, "lag"),
            },
            Command::Log(args) => match &args.command {
                LogCommand::List { .. } => return None,
                LogCommand::Create { name, .. } => Self { creates: true, ..on(name, "describe") },
                LogCommand::Delete { name, .. } => Self { deletes: true, ..on(name, "delete") },
                LogCommand::Retention(args) => on(&args.name, "configure"),
                LogCommand::TableLimits(args) => on(&args.name, "describe"),
                LogCommand::ReadLevel { name, .. }
                | LogCommand::ArchiveReads { name, .. }
                | LogCommand::Describe { name, .. }
                | LogCommand::GiveUp { name, .. }
                | LogCommand::Trim { name, .. } => on(name, "describe"),
            },
            _ => return None,
        })
    }

    /// It is [`TopicError::Lost`] if the command would create a log in a lost partition's place.
    async fn notice(&self, client: &Client) -> Result<Option<String>, TopicError> {
        let name = &self.log;
        let log = describe(client, name).await?;
        if let Some(Mark { topic, index, .. }) = log.as_ref().and_then(Mark::of) {
            return Ok(Some(self.one_of(topic, &format!("partition {index}"))));
        }
        if let Some(count @ 2..) = log.as_ref().and_then(partition_count) {
            return Ok(Some(self.one_of(name, &format!("partition 0 of the {count} partitions"))));
        }
        if log.as_ref().is_some_and(|log| !self.creates || attribute(log, ID).is_some()) {
            return Ok(None);
        }
        let (topic, partition) = split_name(name).unwrap_or((name, 0));
        if !is_topic_name(topic) {
            return Ok(None);
        }
        // Another of the topic's logs shows whether it should have this one.
        let other = log_name(topic, u32::from(partition == 0));
        let level =
            if self.creates { Consistency::linearizable() } else { Consistency::eventual() };
        let (other, _) = client.describe_log(&other, &level).await?;
        let count = partition_count(&other).unwrap_or(1);
        if count > 1 && partition >= count {
            return Ok(Some(format!(
                "the topic {topic} has only the partitions 0 to {}",
                count - 1
            )));
        }
        let is_expected = if partition == 0 { Mark::of(&other).is_some() } else { count > 1 };
        let is_changing = !other.mirror.is_empty()
            || !other.copying.is_empty()
            || [CREATING, DELETING].iter().any(|name| attribute(&other, name).is_some());
        if !is_expected || is_changing {
            return Ok(None);
        }
        let lost = TopicError::Lost { topic: topic.to_owned(), partition };
        if self.creates && log.is_none() {
            return Err(lost);
        }
        let caution =
            if self.creates { ". A new log of its name is in the way of both" } else { "" };
        Ok(Some(format!("{lost}{caution}")))
    }

    fn one_of(&self, topic: &str, partition: &str) -> String {
        let effect =
            if self.deletes { "the topic loses it" } else { "this command covers only that one" };
        let how = match self.instead {
            "describe" => "repeat it for each of the logs in",
            _ => "see",
        };
        format!(
            "{} is {partition} of the topic {topic}, and {effect}; for the whole topic, {how} `quorate topic {} {}`",
            self.log,
            self.instead,
            shell::operand(topic)
        )
    }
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

/// Runs a command, and prints the notice about its log if there is one.
///
/// # Errors
/// Those of the command.
pub async fn around(
    subject: Option<Subject>,
    mut command: LocalBoxFuture<'_, Result<Exit, Failure>>,
    global: &Global,
    output: Output,
) -> Result<Exit, Failure> {
    let Some(subject) = subject else { return command.await };
    let mut lookup = pin!(async {
        let client = sdk::listening_client(global, |_| {}).ok()?;
        let notice = match subject.notice(&client).await {
            Err(lost @ TopicError::Lost { .. }) => return Some(Err(lost)),
            found => found.ok()??,
        };
        output.note(&notice);
        Some(Ok(notice))
    });
    let within = tokio::time::timeout;
    let (notice, ended) = if subject.deletes || subject.creates {
        let is_numbered = subject.creates && split_name(&subject.log).is_some();
        let wait = if is_numbered { WAIT_BEFORE_CREATION } else { WAIT_AFTER_SUCCESS };
        match within(wait.min(global.timeout()), lookup).await.ok().flatten() {
            Some(Err(lost)) => return Err(Failure::refused(format!("no log was created: {lost}"))),
            notice => (notice, command.await),
        }
    } else {
        tokio::select! {
            notice = &mut lookup => (notice, command.await),
            ended = &mut command => {
                let wait = if ended.is_ok() { WAIT_AFTER_SUCCESS } else { WAIT_AFTER_FAILURE };
                (within(wait, lookup).await.ok().flatten(), ended)
            }
        }
    };
    let Some(Ok(notice)) = notice else { return ended };
    match ended {
        // The usual advice is to create the log, which would be in the way of the partition.
        Err(failure) if failure.detail.is_missing_log(&subject.log) => {
            let what = format!("no log is named {:?}", subject.log);
            Err(Failure { what, advice: output.is_json().then_some(notice), ..failure })
        }
        // With JSON, the error of a failed command is its only line on stderr.
        Ok(exit) if output.is_json() => {
            output.remark(&serde_json::json!({ "notice": notice }).to_string());
            Ok(exit)
        }
        ended => ended,
    }
}
