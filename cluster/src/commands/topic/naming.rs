//! What the name in a command means: a whole topic, or with `--partition` one of its logs.

use std::time::Duration;

use quorate_client::{Client, Consistency, Error, ErrorReason};
use quorate_proto::topics::{log_name, partition_count};

use crate::args::{Command, CursorCommand, LogCommand};

/// How long a command waits for a number of partitions that it can do without.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// The log that a command names.
#[derive(Default)]
pub struct Named {
    pub log: Option<String>,
    /// A topic's name means all its partitions. Operators' commands and services name each log on purpose.
    pub means_topic: bool,
}

impl Named {
    /// Also replaces the topic in `command` with the partition's log, if it has `--partition`.
    pub fn resolve(command: &mut Command) -> Self {
        let whole = |log: Option<String>| Self { log, means_topic: true };
        // These choose the partition themselves.
        let keyed =
            |log: &str, partition: Option<u32>| whole(Some(log_name(log, partition.unwrap_or(0))));
        let (log, partition) = match command {
            Command::Append(args) => (&mut args.log, args.partition),
            Command::Read(args) => (&mut args.log, args.partition),
            Command::Tail(args) => (&mut args.log, args.partition),
            Command::Scan(args) => (&mut args.log, args.partition),
            Command::Consume(args) => (&mut args.log, None),
            Command::Fence(args) => (&mut args.log, None),
            Command::Cursor(args) => match &mut args.command {
                CursorCommand::List { log }
                | CursorCommand::Show { log, .. }
                | CursorCommand::Move { log, .. }
                | CursorCommand::Hold { log, .. }
                | CursorCommand::Delete { log, .. } => (log, args.partition),
            },
            Command::Log(args) => match &mut args.command {
                LogCommand::List { .. } => return Self::default(),
                LogCommand::Retention(change) => (&mut change.name, args.partition),
                LogCommand::TableLimits(change) => (&mut change.name, args.partition),
                LogCommand::Create { name, .. }
                | LogCommand::Delete { name, .. }
                | LogCommand::ReadLevel { name, .. }
                | LogCommand::ArchiveReads { name, .. }
                | LogCommand::Describe { name, .. }
                | LogCommand::GiveUp { name, .. }
                | LogCommand::Trim { name, .. } => (name, args.partition),
            },
            Command::Get(args) => return keyed(&args.log, args.partition),
            Command::Put(args) => return keyed(&args.change.log, args.change.partition),
            Command::DeleteKey(args) => return keyed(&args.change.log, args.change.partition),
            Command::Redrive(args) => {
                return Self { log: Some(args.log.clone()), means_topic: false };
            }
            _ => return Self::default(),
        };
        *log = log_name(log, partition.unwrap_or(0));
        Self { log: Some(log.clone()), means_topic: partition.is_none() }
    }
}

/// Whether a call was refused because its log is a topic with several partitions.
pub fn is_partitioned(error: &Error) -> bool {
    error.reason() == Some(&ErrorReason::Partitioned)
}

/// The number of partitions that a call with this name covers, as far as any replica shows it in time. Only use it
/// where the cluster applies the rule anyway.
pub async fn known_partitions(client: &Client, name: &str) -> u32 {
    if client.names_single_logs() {
        return 1;
    }
    let client = client.with_timeout(LOOKUP_TIMEOUT.min(client.timeout()));
    let described = client.describe_log(name, &Consistency::eventual()).await;
    described.ok().and_then(|(log, _)| partition_count(&log)).unwrap_or(1)
}
