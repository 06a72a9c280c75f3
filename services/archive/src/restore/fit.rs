//! How the logs fit into the target: its own logs, its links, its groups, and an earlier restore.

use std::collections::{BTreeMap, BTreeSet};

use quorate_client::{LogInfo, copy::LinkRole};
use quorate_kit::exit::Failure;
use quorate_proto::{
    patterns,
    reserved::{GROUPS_LOG_PREFIX, TRANSACTION_LOG_PREFIX},
    route::{AUDIT_LOG, Layout},
    topics,
};

use super::{
    RestoreArgs,
    label::Label,
    names,
    plan::{Log, Stage},
    target::Target,
};

/// Leaves out the gateways' logs that the target has or doesn't need, unless `--logs` names them.
pub(super) fn skip_gateway_logs(
    logs: &mut Vec<Log>,
    args: &RestoreArgs,
    target: &Target,
    label: &Label,
    notes: &mut Vec<String>,
) {
    let is_optional =
        |log: &Log| topics::is_site_local(&log.info.name) && !args.logs.contains(&log.info.name);
    let is_ours = |log: &Log| {
        target.logs.get(&log.name).map(|other| other.incarnation == label.incarnation(&log.name))
    };
    // No other log of Kafka's gateways is of use in another cluster.
    let is_useful = |log: &Log| {
        [GROUPS_LOG_PREFIX, TRANSACTION_LOG_PREFIX]
            .iter()
            .any(|prefix| log.info.name.starts_with(prefix))
    };
    logs.retain(|log| !is_optional(log) || is_useful(log) || is_ours(log) == Some(true));
    let foreign = logs.iter().filter(|log| is_optional(log) && is_ours(log) == Some(false));
    let foreign_tables = foreign.filter_map(transactions_table).map(str::to_owned).collect();
    skip_transactions(logs, &foreign_tables, notes);
    let count = logs.len();
    logs.retain(|log| !is_optional(log) || is_ours(log) != Some(false));
    if logs.len() < count {
        notes.push(format!(
            "the target keeps the logs {GROUPS_LOG_PREFIX}* of its own Kafka gateways; the groups' \
             offsets are restored with their topics"
        ));
    }
}

/// The table of Kafka's transactions that the log is, or belongs to.
fn transactions_table(log: &Log) -> Option<&str> {
    log.info.name.strip_prefix(TRANSACTION_LOG_PREFIX)?.split('/').next()
}

/// Leaves out the tables that the target has, with their staging logs.
fn skip_transactions(logs: &mut Vec<Log>, foreign: &BTreeSet<String>, notes: &mut Vec<String>) {
    let is_staging = |log: &&Log| transactions_table(log).is_some() && log.info.table.is_none();
    let is_foreign = |log: &Log| transactions_table(log).is_some_and(|it| foreign.contains(it));
    if logs.iter().filter(is_staging).any(is_foreign) {
        notes.push(format!(
            "the target keeps the tables {TRANSACTION_LOG_PREFIX}* of its own Kafka gateways, so a transaction \
             that was being committed may stay incomplete; restore before any gateway starts"
        ));
    }
    logs.retain(|log| !is_foreign(log));
}

/// Refuses names that only a link may write to.
pub(super) fn check_links(logs: &[Log], target: &Target) -> Result<(), Failure> {
    for link in target.links.iter().filter(|link| link.role() == LinkRole::Copy) {
        let is_covered = |log: &&Log| {
            let copy = || LogInfo { name: log.name.clone(), ..log.info.clone() };
            target.layout.group_of(&log.name) == link.group
                && !topics::is_site_local(&log.name)
                && link.patterns.iter().any(|pattern| patterns::selects(pattern, &copy()))
        };
        let covered: Vec<&String> = logs.iter().filter(is_covered).map(|log| &log.name).collect();
        if !covered.is_empty() {
            return Err(Failure::refused(format!(
                "the target is a mirror, where only the link {} writes to {}; nothing was written",
                link.name,
                names::some_of(&covered)
            ))
            .advise(format!(
                "restore at the link's source, or with a --prefix outside its patterns ({})",
                link.patterns.join(", ")
            )));
        }
    }
    Ok(())
}

/// Whether an earlier restore has finished all these logs at the same offsets. Marks them if so.
pub(super) fn recognize_finished(logs: &mut [Log], existing: &BTreeMap<String, LogInfo>) -> bool {
    // The audit log grows without the applications, so it counts only on its own.
    let counts = |log: &Log| log.info.name != AUDIT_LOG || logs.len() == 1;
    let is_restored = |log: &Log| {
        existing.get(&log.name).is_some_and(|copy| {
            let fork = copy.lineage.last().map(|fork| (fork.incarnation, fork.next_offset));
            let has_records = copy.created_ms == log.info.created_ms
                && fork == Some((log.info.incarnation, log.offsets.end))
                && copy.start_offset <= log.offsets.start;
            copy.copying.is_empty() && (has_records || !counts(log))
        })
    };
    let is_finished = !logs.is_empty() && logs.iter().all(is_restored);
    if is_finished {
        logs.iter_mut().for_each(|log| log.stage = Stage::Finished);
    }
    is_finished
}

/// Warns of logs that shared a group and won't, because one step can change only one group.
pub(super) fn note_separations(logs: &[Log], layout: Layout, notes: &mut Vec<String>) {
    const REMEDY: &str = "To keep them together, restore into a cluster with the original's groups, \
                          or with a --prefix that has a tag, such as {restored}/";
    let mut queues = Vec::new();
    let mut new_groups = BTreeMap::new();
    let mut separated = None;
    for log in logs {
        let group = layout.group_of(&log.name);
        for dead in log.cursors.iter().map(|cursor| &cursor.dead_letter_log) {
            if !dead.is_empty() && layout.group_of(dead) != group {
                queues.push(format!("{} and {dead}", log.name));
            }
        }
        if !log.is_internal() && super::topics::id_of(&log.info).is_none() {
            let first = new_groups.entry(log.info.group).or_insert(&log.name);
            if layout.group_of(first) != group {
                separated.get_or_insert_with(|| format!("{first} and {}", log.name));
            }
        }
    }
    queues.dedup();
    if !queues.is_empty() {
        notes.push(format!(
            "workers will fail, because their queue and its dead letters get different groups: {}. \
             {REMEDY}; or give the workers a new dead-letter log, named {{QUEUE}}-failed",
            names::some_of(&queues)
        ));
    } else if let Some(pair) = separated {
        notes.push(format!(
            "logs that shared a group get different ones, such as {pair}, so one atomic step can't \
             change both. {REMEDY}"
        ));
    }
}
