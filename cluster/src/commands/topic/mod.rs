//! `quorate topic ...`, and what a topic's name means in the other commands.

pub(super) mod change;
pub mod missing;
pub mod naming;
pub mod notice;
pub(super) mod records;
pub mod render;
mod rewind;
mod show;

use quorate_kit::{exit::Failure, options::Global, output::Output, sdk};

use super::consume::Scope;
use crate::args::TopicCommand;

/// Runs `quorate topic ...`.
///
/// # Errors
/// The cluster refuses it, or the answer lacks partitions.
pub async fn run(command: &TopicCommand, global: &Global, output: Output) -> Result<(), Failure> {
    let done = dispatch(command, global, output).await;
    let actions = matches!(command, TopicCommand::Delete { .. }).then_some(change::TO_DELETE);
    done.map_err(|failure| match topic_of(command) {
        Some(topic) => failure.for_topic(topic, actions),
        None => failure,
    })
}

/// `None` if the command has no topic, or gives its own advice.
fn topic_of(command: &TopicCommand) -> Option<&str> {
    match command {
        TopicCommand::List { .. } | TopicCommand::Produce(_) => None,
        TopicCommand::Consume(args) => Some(&args.log),
        TopicCommand::Read(args) => Some(&args.records.topic),
        TopicCommand::Tail(args) => Some(&args.records.topic),
        TopicCommand::Scan(args) => Some(&args.topic),
        TopicCommand::Rewind(args) => Some(&args.topic),
        TopicCommand::Create { name, .. }
        | TopicCommand::Describe { name }
        | TopicCommand::Lag { name, .. }
        | TopicCommand::Grow { name, .. }
        | TopicCommand::Configure { name, .. }
        | TopicCommand::Delete { name, .. }
        | TopicCommand::Recreate { name, .. } => Some(name),
    }
}

async fn dispatch(command: &TopicCommand, global: &Global, output: Output) -> Result<(), Failure> {
    let client = &sdk::client(global)?;
    match command {
        TopicCommand::Create { name, partitions, if_absent, with_defaults, settings } => {
            let creation = change::Creation {
                name,
                partitions: *partitions,
                edits: &settings.edits(),
                if_absent: *if_absent,
                with_defaults: *with_defaults,
            };
            change::create(client, creation, output).await
        }
        TopicCommand::Produce(args) => super::append::topic::run(args, global, output).await,
        TopicCommand::Consume(args) => {
            super::consume::run(args, Scope::Topic, global, output).await
        }
        TopicCommand::Read(args) => records::read(client, args, output).await,
        TopicCommand::Tail(args) => records::tail(client, args, output).await,
        TopicCommand::Scan(args) => records::scan(client, args, output).await,
        TopicCommand::Rewind(args) => rewind::run(client, args, output).await,
        TopicCommand::List { prefix } => show::list(client, prefix, output).await,
        TopicCommand::Describe { name } => show::describe(client, name, output).await,
        TopicCommand::Lag { name, cursor } => {
            show::lag(client, name, cursor.as_deref(), output).await
        }
        TopicCommand::Grow { name, partitions } => {
            change::grow(client, name, *partitions, output).await
        }
        TopicCommand::Configure { name, settings, unset, with_defaults } => {
            let edits = [settings.edits(), unset.clone()].concat();
            change::configure(client, name, edits, *with_defaults, output).await
        }
        TopicCommand::Delete { name, yes } => change::delete(client, name, *yes, output).await,
        TopicCommand::Recreate { name, partition, all } => {
            change::recreate(client, name, (!all).then_some(&partition[..]), output).await
        }
    }
}
