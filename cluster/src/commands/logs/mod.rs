//! `quorate log ...`. Subcommands that need more than one call have their own files.

mod create;
mod delete;
mod give_up;
mod partitions;
mod render;
mod retention;
mod tables;

use quorate_client::{Client, Consistency, Level, LogOptions, topic::is_internal};
use quorate_kit::{
    exit::Failure,
    listing::{Listing, first_site_down, unavailable},
    options::Global,
    output::Output,
    sdk,
    views::log::{LogView, level},
};

use self::render::{table, text};
use super::read::required;
use crate::args::{LogCommand, Switch};

/// Runs `quorate log ...`.
///
/// # Errors
/// The cluster refuses it.
pub async fn run(command: &LogCommand, global: &Global, output: Output) -> Result<(), Failure> {
    let client = sdk::client(global)?;
    match command {
        LogCommand::Create { name, if_absent, read_level, retention, table, table_limits } => {
            if table_limits.any() && !table {
                return Err(Failure::usage(
                    "--max-table-bytes, --keep-deletions and --default-ttl need --table",
                ));
            }
            let options = LogOptions {
                if_absent: *if_absent,
                read_level: (*read_level).map_or(Level::OfLog, Into::into),
                retention: None,
            };
            let asked = retention.policy();
            create::run(&client, name, &options, asked, table.then_some(*table_limits), output)
                .await
        }
        LogCommand::Retention(args) => retention::run(&client, args, output).await,
        LogCommand::TableLimits(args) => tables::run(&client, args, output).await,
        LogCommand::ReadLevel { name, level } => {
            set_level(&client, name, (*level).into(), output).await
        }
        LogCommand::ArchiveReads { name, state } => {
            set_archive_reads(&client, name, *state == Switch::On, output).await
        }
        LogCommand::List { prefix, consistency, node, all } => {
            let consistency = Consistency::new((*consistency).into());
            let Some(node) = node else {
                return list(&client, prefix, *all, &consistency, output).await;
            };
            let only = node.parse().map_err(|why| Failure::usage(format!("--node: {why}")))?;
            let client = sdk::client(&Global {
                given_endpoints: Some(only),
                other_sites: Default::default(),
                ..global.clone()
            })?;
            list(&client, prefix, *all, &consistency, output).await
        }
        LogCommand::Describe { name, consistency, bookmark } => {
            let (log, _) = client.describe_log(name, &required(*consistency, *bookmark)).await?;
            output.answer_verbatim(&LogView::of(&log), || text(&log))
        }
        LogCommand::Trim { name, before } => trim(&client, name, *before, output).await,
        LogCommand::GiveUp { name, from, before, lost_node, compact, yes } => {
            give_up::run(&client, name, *from..*before, lost_node, *compact, *yes, output).await
        }
        LogCommand::Delete { name, yes, if_unfinished } => {
            delete::run(&client, name, *yes, *if_unfinished, output).await
        }
    }
}

async fn set_level(client: &Client, name: &str, new: Level, output: Output) -> Result<(), Failure> {
    let log = client.set_read_level(name, new, None).await?;
    output.answer(&LogView::of(&log), || {
        let level = log.read_level.as_ref().map_or("linearizable".into(), level);
        format!("the default read level of {name} is now {level}\n")
    })
}

async fn set_archive_reads(
    client: &Client,
    name: &str,
    enabled: bool,
    output: Output,
) -> Result<(), Failure> {
    let log = client.set_archive_reads(name, enabled, None).await?;
    output.answer(&LogView::of(&log), || match log.archive_reads {
        true => format!("reads below the start of {name} now go to the archive\n"),
        false => format!("expired records of {name} are not read from the archive\n"),
    })
}

async fn list(
    client: &Client,
    prefix: &str,
    all: bool,
    consistency: &Consistency,
    output: Output,
) -> Result<(), Failure> {
    let Listing { mut logs, missing_groups, lacks_first_site } =
        Listing::of(client, prefix, consistency).await?;
    let listed = logs.len();
    if !all && prefix.is_empty() && !output.is_json() {
        logs.retain(|log| !is_internal(&log.name));
    }
    if logs.len() < listed {
        output.note(&format!(
            "internal logs are left out ({}); --all lists them",
            listed - logs.len()
        ));
    }
    let views: Vec<_> = logs.iter().map(LogView::of).collect();
    if !missing_groups.is_empty() || lacks_first_site {
        let mut document = serde_json::json!({ "logs": views, "missing_groups": missing_groups });
        if lacks_first_site {
            document["lacks_first_site"] = true.into();
        }
        output.answer(&document, || table(&logs).render(output.color))?;
        if missing_groups.is_empty() {
            return Err(first_site_down());
        }
        let failure = unavailable(&missing_groups, "the list is incomplete");
        return Err(match consistency.level() {
            Level::Eventual => failure.advise(
                "a salvaged node has only its own groups; in a running cluster, quorate status shows \
                 which nodes are down",
            ),
            _ => failure,
        });
    }
    if logs.is_empty() && !output.is_json() {
        output.note("there are no logs");
        return Ok(());
    }
    output.answer(&serde_json::json!({ "logs": views }), || table(&logs).render(output.color))
}

async fn trim(client: &Client, name: &str, before: u64, output: Output) -> Result<(), Failure> {
    let answer = client.trim_log(name, before, None).await?;
    output.answer(&serde_json::json!({ "start_offset": answer.start_offset }), || {
        format!("{name} now starts at offset {}\n", answer.start_offset)
    })
}
