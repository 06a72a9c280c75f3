//! The topics of a restore: which partitions it takes, and which ones the target will lack.

use std::collections::{BTreeMap, BTreeSet};

use quorate_client::{Client, Consistency, ErrorKind, LogInfo};
use quorate_kit::{
    exit::Failure,
    shell,
    target::{self, Destructive},
};
use quorate_proto::{
    patterns::Incomplete,
    topics::{self, Mark},
};

use super::{
    RestoreArgs,
    label::Label,
    names,
    plan::{Log, Plan},
};

/// The id of the topic that a log belongs to.
pub(super) fn id_of(log: &LogInfo) -> Option<&str> {
    Mark::of(log).map(|mark| mark.id).or_else(|| topics::attribute(log, topics::ID))
}

pub(super) fn topic_of(log: &LogInfo) -> &str {
    Mark::of(log).map_or(log.name.as_str(), |mark| mark.topic)
}

/// Removes the logs that were not asked for, including partitions of an earlier topic of the same name.
pub(super) fn keep_selected(logs: &mut BTreeMap<String, Log>, args: &RestoreArgs) {
    let is_wanted = |log: &LogInfo| {
        let first = logs.get(topic_of(log));
        args.selects(&log.name)
            || args.takes(log) && first.is_none_or(|first| id_of(&first.info) == id_of(log))
    };
    let is_wanted = |log: &LogInfo| match log.schedule_target() {
        Some(target) if !args.selects(&log.name) => {
            logs.get(target).map_or(args.selects(target), |target| is_wanted(&target.info))
        }
        _ => is_wanted(log),
    };
    let unwanted = logs.values().filter(|log| !is_wanted(&log.info));
    for name in unwanted.map(|log| log.info.name.clone()).collect::<Vec<_>>() {
        logs.remove(&name);
    }
}

/// A topic that was archived during its deletion would be invisible, and would be deleted again.
pub(super) fn cancel_deletions(logs: &mut [Log]) {
    for attributes in logs.iter_mut().filter_map(|log| log.info.attributes.as_mut()) {
        attributes.entries.retain(|entry| entry.name != topics::DELETING);
    }
}

/// Refuses if an ordinary log has taken the name of a partition of a topic that the target still has.
pub(super) fn check_not_displaced(
    logs: &[Log],
    existing: &BTreeMap<String, LogInfo>,
) -> Result<(), Failure> {
    let living: BTreeSet<(&str, &str)> =
        existing.values().filter_map(|log| Some((topic_of(log), id_of(log)?))).collect();
    let mut foreign: Vec<&String> = Vec::new();
    for log in logs {
        let Some(other) = existing.get(&log.name) else { continue };
        let place = Mark::of(&log.info).and(topics::split_name(&log.name));
        let topic = place.map_or(log.name.as_str(), |(topic, _)| topic);
        let is_living = id_of(&log.info).is_some_and(|id| living.contains(&(topic, id)));
        if is_living && id_of(other).is_none() && other.copying.is_empty() {
            foreign.push(&log.name);
        }
    }
    let Some(first) = foreign.first() else { return Ok(()) };
    let name = shell::operand(first);
    let delete = target::command(Destructive::LogDelete, &name);
    Err(Failure::refused(format!(
        "logs that don't belong to the topic have the names of its lost partitions: {}; nothing was written",
        names::some_of(&foreign)
    ))
    .advise(format!(
        "for each, stop its writers, save what `quorate read --format json {name}` prints (and a \
         table's rows), and run `{delete}`; then repeat this command. To delete \
         nothing, restore the whole topic under another name with --prefix"
    )))
}

/// Of a topic that has lost partitions in the target, leaves out those that the target still has,
/// and their schedules.
pub(super) fn skip_surviving(
    logs: &mut Vec<Log>,
    existing: &BTreeMap<String, LogInfo>,
    label: &Label,
    notes: &mut Vec<String>,
) -> Result<(), Failure> {
    let other = |log: &Log| {
        existing.get(&log.name).filter(|other| other.incarnation != label.incarnation(&log.name))
    };
    let survives = |log: &Log| {
        other(log).is_some_and(|other| {
            let is_usable =
                other.copying.is_empty() && topics::attribute(other, topics::DELETING).is_none();
            is_usable && id_of(other).is_some() && id_of(other) == id_of(&log.info)
        })
    };
    let was_recreated = |log: &&Log| {
        survives(log)
            && log.offsets.end > 0
            && other(log).is_some_and(|other| other.next_offset == 0)
    };
    let recreated: Vec<&String> = logs.iter().filter(was_recreated).map(|log| &log.name).collect();
    if let Some(first) = recreated.first() {
        return Err(Failure::refused(format!(
            "the target has empty partitions in place of {}; nothing was written",
            names::some_of(&recreated)
        ))
        .advise(format!(
            "stop the topic's producers, delete each of these, as with `{}`, and \
             repeat this command",
            target::command(Destructive::LogDelete, &shell::operand(first))
        )));
    }
    let lost = logs.iter().filter(|log| other(log).is_none());
    let damaged: BTreeSet<String> = lost.map(|log| topic_of(&log.info).to_owned()).collect();
    let stays = |log: &Log| survives(log) && damaged.contains(topic_of(&log.info));
    let kept: Vec<&String> = logs.iter().filter(|log| stays(log)).map(|log| &log.name).collect();
    if !kept.is_empty() {
        notes.push(format!(
            "only the missing partitions are restored; the target keeps its own {}",
            names::some_of(&kept)
        ));
    }
    // An archived schedule would deliver records that the living partition has got already.
    let staying: BTreeSet<String> =
        logs.iter().filter(|log| stays(log)).map(|log| log.info.name.clone()).collect();
    logs.retain(|log| !staying.contains(log.info.schedule_target().unwrap_or(&log.info.name)));
    Ok(())
}

/// The writer epochs of the fenced topics that get partitions back, by the topics' ids. A topic may have been fenced after
/// the backup. Call it when the copies exist, because a later fence then fails instead of leaving them out.
pub(super) async fn living_epochs(
    plan: &Plan,
    client: &Client,
) -> Result<BTreeMap<String, u64>, Failure> {
    let restored: BTreeSet<&str> = plan.logs.iter().map(|log| log.name.as_str()).collect();
    let mut partitions = BTreeMap::<&str, u32>::new();
    for log in plan.logs.iter().filter(|log| id_of(&log.info).is_some()) {
        let place = Mark::of(&log.info).and(topics::split_name(&log.name));
        *partitions.entry(place.map_or(&log.name, |(topic, _)| topic)).or_default() += 1;
    }
    let mut epochs = BTreeMap::new();
    for (topic, count) in partitions {
        // All partitions that have stayed have the same epoch, so the first one is enough.
        let mut names = (0..=count).map(|index| topics::log_name(topic, index));
        let name = names.find(|name| !restored.contains(name.as_str())).expect("there is one more");
        match client.describe_log(&name, &Consistency::linearizable()).await {
            Ok((log, _)) => epochs.extend(id_of(&log).map(str::to_owned).zip(log.writer_epoch)),
            Err(error)
                if matches!(error.kind(), ErrorKind::LogNotFound | ErrorKind::NotAllowed) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(epochs)
}

/// The restored topics that will lack partitions, by their names in the target. Adds notes about
/// anything else that keeps a topic from working.
pub(super) fn incomplete(
    logs: &[Log],
    existing: &BTreeMap<String, LogInfo>,
    notes: &mut Vec<String>,
) -> Vec<Incomplete> {
    let partitions = logs.iter().filter(|log| id_of(&log.info).is_some());
    let restored: Vec<LogInfo> =
        partitions.map(|log| LogInfo { name: log.name.clone(), ..log.info.clone() }).collect();
    let names: BTreeSet<&str> = restored.iter().map(topic_of).collect();
    let related = existing.values().filter(|log| names.contains(topic_of(log)));
    let after: BTreeMap<&str, &LogInfo> =
        related.chain(&restored).map(|log| (log.name.as_str(), log)).collect();

    let hidden: Vec<&str> =
        names.iter().copied().filter(|name| !topics::is_topic_name(name)).collect();
    if !hidden.is_empty() {
        notes.push(format!(
            "Kafka's clients can't use {} as a topic's name; a prefix such as restored. suits them",
            names::some_of(&hidden)
        ));
    }
    let is_stray = |log: &LogInfo| {
        Mark::of(log).zip(after.get(topic_of(log))).is_some_and(|(mark, first)| {
            id_of(first) != Some(mark.id) || topics::partition_count(first) <= Some(mark.index)
        })
    };
    let strays: Vec<&String> =
        after.values().filter(|log| is_stray(log)).map(|log| &log.name).collect();
    if !strays.is_empty() {
        notes.push(format!(
            "consumers of the topic won't see {}: its first log is of another topic of that name, \
             or from before the topic grew",
            names::some_of(&strays)
        ));
    }
    Incomplete::among(after.into_values())
}
