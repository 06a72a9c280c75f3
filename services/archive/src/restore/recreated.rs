//! Topics that a running client has created again, under a name that the restore needs.
//!
//! If such a topic is empty, its logs are replaced as the copies begin. The node checks again that
//! they are empty, and the name is never free, so no client can interfere or lose a record.

use std::{borrow::Cow, collections::BTreeMap};

use quorate_client::LogInfo;
use quorate_kit::shell;
use quorate_proto::topics::{self, log_name};

use super::{
    names,
    plan::Log,
    target::Target,
    topics::{id_of, topic_of},
};

/// Marks the `logs` that replace those of an empty topic. Returns the target's logs that remain.
pub(super) fn replace_empty<'a>(
    logs: &mut [Log],
    target: &'a Target,
    notes: &mut Vec<String>,
) -> Cow<'a, BTreeMap<String, LogInfo>> {
    let mut remaining = Cow::Borrowed(&target.logs);
    let mut restored: BTreeMap<String, &mut Log> =
        logs.iter_mut().map(|log| (log.name.clone(), log)).collect();
    let mut existing: BTreeMap<(&str, &str), Vec<&LogInfo>> = BTreeMap::new();
    for log in target.logs.values() {
        if let Some(id) = id_of(log) {
            existing.entry((topic_of(log), id)).or_default().push(log);
        }
    }
    let mut replaced = Vec::new();
    for ((topic, id), partitions) in existing {
        let is_needed =
            |name: &str| restored.get(name).is_some_and(|log| id_of(&log.info) != Some(id));
        // A partition in an unavailable group is not listed, and must not stay behind either.
        let count = partitions.iter().filter_map(|log| topics::partition_count(log)).max();
        let are_needed = (0..count.unwrap_or(0)).all(|index| is_needed(&log_name(topic, index)));
        // An ordinary log gets an id when it gets partitions, and is still the archived one.
        let is_replaced = |log: &&LogInfo| {
            is_needed(&log.name)
                && restored[&log.name].info.created_ms != log.created_ms
                && is_vacant(log)
        };
        if !are_needed || !partitions.iter().all(is_replaced) {
            continue;
        }
        for log in partitions {
            restored.get_mut(&log.name).expect("it is needed").replaces = Some(log.incarnation);
            remaining.to_mut().remove(&log.name);
        }
        replaced.push(topic);
    }
    if !replaced.is_empty() {
        notes.push(format!(
            "the target has another topic under the name of {}, as a running client creates it. It \
             has no records, and is replaced",
            names::some_of(&replaced)
        ));
    }
    remaining
}

/// A topic whose records have merely expired may be in use, so it counts only once it is fenced.
fn is_vacant(log: &LogInfo) -> bool {
    let is_empty = log.start_offset == log.next_offset && log.table.is_none_or(|it| it.keys == 0);
    let is_unused = log.next_offset == 0 || log.writer_epoch.is_some();
    is_empty && is_unused && log.copying.is_empty() && log.mirror.is_empty()
}

/// How to get the name back from a topic that is not replaced. `log` is one of its partitions.
pub(super) fn advice(log: &str) -> String {
    let name = shell::operand(log);
    format!(
        "The target's {log} is not the archived topic: a running Kafka client creates a missing one \
         at once. To get the name back, stop the appends to each of its partitions with `quorate \
         fence {name}`, save what `quorate read --format json {name}` prints, run `quorate log \
         trim {name} --before OFFSET` with the offset that the fence has shown, and repeat this \
         command. If the new topic is compacted or has more partitions, stop the clients and \
         delete it instead"
    )
}
