//! `quorate topic create`, `grow`, `configure`, `delete` and `recreate`.

use std::collections::BTreeSet;

use quorate_client::{
    Client, Effect,
    topic::{
        Change, Edit, Operation, Settings, Topic, TopicError,
        settings::{RETENTION_BYTES, RETENTION_MS},
    },
};
use quorate_kit::{
    confirm,
    exit::Failure,
    output::{Output, units},
    shell,
    views::{
        topic::{Description, Summary},
        topic_settings::Surroundings,
    },
};
use quorate_proto::reserved::KAFKA_INTERNAL_TOPICS;
use serde_json::json;

use super::{
    render::{self, counted},
    show::{described, existing},
};

/// The options of `quorate topic create`.
pub(super) struct Creation<'a> {
    pub name: &'a str,
    pub partitions: Option<u32>,
    pub edits: &'a [Edit],
    pub if_absent: bool,
    pub with_defaults: bool,
}

pub(super) async fn create(
    client: &Client,
    creation: Creation<'_>,
    output: Output,
) -> Result<(), Failure> {
    let Creation { name, partitions, edits, if_absent, with_defaults } = creation;
    check_distinct(edits)?;
    let topics = client.topics();
    let mut settings = Settings::default();
    for Edit { name, operation } in edits {
        let Operation::Set(value) = operation else { unreachable!("create has no --unset") };
        settings.set(name, value)?;
    }
    let asked = if with_defaults {
        let defaults = topics.defaults().await?;
        Topic::inheriting(name, partitions.unwrap_or(defaults.partitions()), settings, &defaults)
    } else {
        Topic::new(name, partitions.unwrap_or(1), settings)
    };
    let partitions = asked.partitions;
    let (created, outcome) = match topics.create(&asked).await {
        Ok(()) => {
            (true, format!("topic {name} created with {}", counted(partitions.into(), "partition")))
        }
        Err(TopicError::Exists(message)) if if_absent => (false, message),
        Err(error) => return Err(unfinished(error)),
    };
    if created && KAFKA_INTERNAL_TOPICS.contains(&name) {
        output.remark(&format!(
            "warning: {name} is an ordinary topic here. Quorate keeps groups' offsets and transactions \
             elsewhere, so tools that read Kafka's internal topic of this name will find it empty"
        ));
    }
    let found = afterwards(client, name, output).await;
    if let Some(Description { topic, partitions, .. }) = found.as_ref().filter(|_| !created) {
        if topic.deleting
            || partitions.iter().any(|partition| {
                matches!(partition.log, Err(TopicError::Lost { .. } | TopicError::Blocked(_)))
            })
        {
            return Err(Failure::refused(outcome));
        }
        let differs = |(name, value)| topic.settings.value(name) != value;
        if topic.partitions != asked.partitions || asked.settings.iter().any(differs) {
            let count = counted(topic.partitions.into(), "partition");
            output.note(&format!("the existing topic keeps its {count} and its own settings"));
        }
    }
    note_unused_retention(&asked.settings, output);
    for deviation in Surroundings::of(client, &asked).await.deviations(&asked) {
        output.note(&deviation.to_string());
    }
    if created && !with_defaults {
        note_defaults(client, output).await;
    }
    let summary = found.as_ref().map(Description::summary);
    let document = json!({ "created": created, "topic": summary });
    output.answer(&document, || with_spread(&outcome, summary.as_ref()))
}

pub(super) async fn grow(
    client: &Client,
    name: &str,
    count: u32,
    output: Output,
) -> Result<(), Failure> {
    existing(client, name).await?;
    let grown = client.topics().grow(name, count).await;
    let grown = grown.map_err(unfinished)?;
    let total = counted(count.into(), "partition");
    let outcome = if grown.from < count {
        output.note(
            "most keys go to another partition from now on, so a key's new records can be processed \
             before older ones that are still waiting",
        );
        format!("topic {name} grew from {} to {total}", grown.from)
    } else if grown.created > 0 {
        format!(
            "topic {name} lacked {} of its {total}, which this command created empty",
            grown.created
        )
    } else {
        format!("topic {name} already has {total}")
    };
    let found = afterwards(client, name, output).await;
    if let Some(found) = found.as_ref().filter(|_| grown.from < count) {
        for difference in found.topic.differences(&found.partitions) {
            output.note(&format!(
                "the new partitions have the retention of partition 0: {difference}"
            ));
        }
    }
    let summary = found.as_ref().map(Description::summary);
    let document = json!({ "added": grown.created, "topic": summary });
    output.answer(&document, || with_spread(&outcome, summary.as_ref()))
}

pub(super) async fn configure(
    client: &Client,
    name: &str,
    edits: Vec<Edit>,
    with_defaults: bool,
    output: Output,
) -> Result<(), Failure> {
    check_distinct(&edits)?;
    let mut topic = existing(client, name).await?;
    if !edits.is_empty() {
        let topics = client.topics();
        let change = Change { replaces: false, edits };
        let changed = match with_defaults {
            true => topics.configure_inheriting(name, &change, &topics.defaults().await?).await,
            false => topics.configure(name, &change).await,
        };
        changed.map_err(unfinished)?;
        let changed = existing(client, name).await;
        topic =
            changed.map_err(|error| Failure::from(error).at("after the settings were changed"))?;
    }
    if topic.applying {
        output.note(&format!(
            "the last change has not reached every partition; repeat it when `quorate topic describe \
             {}` shows all of them",
            shell::operand(name)
        ));
    }
    let differences = client.topics().differences(&topic).await;
    let differences: Vec<String> = differences.iter().map(ToString::to_string).collect();
    for difference in &differences {
        output.note(&format!("{difference}; set it again to apply it to all partitions"));
    }
    note_unused_retention(&topic.stated_settings(), output);
    let surroundings = Surroundings::of(client, &topic).await;
    for note in render::setting_notes(&topic, &surroundings) {
        output.note(&note);
    }
    let mut document = json!({ "name": name, "complete": !topic.applying });
    surroundings.add_to(&mut document, &topic);
    if !differences.is_empty() {
        document["differences"] = json!(differences);
    }
    output.answer_verbatim(&document, || render::settings(&topic, &surroundings).join("\n") + "\n")
}

/// The actions that [`delete`] needs.
pub const TO_DELETE: &str = "view,configure,delete";

pub async fn delete(client: &Client, name: &str, yes: bool, output: Output) -> Result<(), Failure> {
    let found = match described(client, name).await {
        Err(TopicError::Lost { .. }) => None,
        found => Some(found?),
    };
    // A deletion that can't finish would leave the topic unusable, and its name taken.
    let partitions = found.iter().flat_map(|found| &found.partitions);
    for partition in partitions {
        if let Err(error @ TopicError::Cluster(_)) = &partition.log {
            let context = format!("nothing was deleted, because of partition {}", partition.index);
            return Err(Failure::from(error.clone()).at(context));
        }
    }
    let summary = found.as_ref().map(Description::summary);
    let contents = summary.as_ref().map_or("its remaining partitions".to_owned(), contents);
    if !yes {
        confirm::ask(&format!("Delete the topic {name} with {contents}?"), "not deleted")?;
    }
    let topics = client.topics();
    let deleted = match &found {
        Some(found) => topics.remove(&found.topic).await,
        None if topics.lookup(name).await?.is_none() => topics.delete(name).await,
        None => return Err(Failure::refused(format!("{name} has changed meanwhile; not deleted"))),
    };
    deleted.map_err(unfinished)?;
    let document = json!({ "name": name, "deleted": summary });
    output.answer(&document, || format!("topic {name} deleted, with {contents}\n"))
}

/// Without `named`, recreates all lost partitions.
pub(super) async fn recreate(
    client: &Client,
    name: &str,
    named: Option<&[u32]>,
    output: Output,
) -> Result<(), Failure> {
    let topics = client.topics();
    let mut done = Vec::new();
    // The other partitions need the definition in partition 0.
    if named.is_none_or(|named| named.contains(&0)) && topics.lookup(name).await?.is_none() {
        topics.recreate(name, 0).await?;
        output.note(&format!(
            "partition 0 had the topic's definition; check the number of partitions and the settings \
             with `quorate topic describe {}`",
            shell::operand(name)
        ));
        done.push(0);
    }
    let topic = existing(client, name).await?;
    let mut wanted: BTreeSet<u32> = named.unwrap_or_default().iter().copied().collect();
    wanted.retain(|index| !done.contains(index));
    if named.is_none() {
        let partitions = topics.partitions(&topic).await.into_iter();
        wanted.extend(
            partitions.filter_map(|partition| partition.log.is_err().then_some(partition.index)),
        );
    }
    for index in wanted {
        match topics.recreate(name, index).await.map_err(Failure::from) {
            Ok(()) => done.push(index),
            Err(failure) if done.is_empty() => return Err(failure),
            Err(failure) => {
                return Err(failure.at(format!("after recreating {}", render::numbered(&done))));
            }
        }
    }
    output.answer(&json!({ "name": name, "recreated": done }), || match done[..] {
        [] => format!("{name} has no lost partitions\n"),
        _ => {
            format!("recreated {} of {name}, without records or cursors\n", render::numbered(&done))
        }
    })
}

fn check_distinct(edits: &[Edit]) -> Result<(), Failure> {
    let mut seen = BTreeSet::new();
    match edits.iter().find(|edit| !seen.insert(edit.name.clone())) {
        Some(edit) => Err(Failure::usage(format!("the setting {:?} is given twice", edit.name))),
        None => Ok(()),
    }
}

fn note_unused_retention(settings: &Settings, output: Output) {
    if !settings.deletes()
        && [RETENTION_MS, RETENTION_BYTES].iter().any(|name| settings.number(name) >= 0)
    {
        output
            .note("retention.ms and retention.bytes apply only if cleanup.policy includes delete");
    }
}

/// Says that the topic lacks the defaults that it would have got through a Kafka gateway.
async fn note_defaults(client: &Client, output: Output) {
    // The topic exists, so an outage costs only this note.
    let Some(defaults) = client.topics().visible_defaults().await else { return };
    let partitions = defaults.partitions();
    let mut values = Vec::from_iter((partitions > 1).then(|| format!("{partitions} partitions")));
    values.extend(defaults.for_topics().iter().map(|(name, value)| format!("{name}={value}")));
    if !values.is_empty() {
        output.note(&format!(
            "the cluster's defaults ({}) apply only with --with-defaults, or through a Kafka \
             gateway; this topic has only the settings that you gave",
            values.join(", ")
        ));
    }
}

/// The failure of a change, which an outage may have delayed.
fn unfinished(error: TopicError) -> Failure {
    if !matches!(&error, TopicError::Cluster(error) if error.effect() != Effect::None) {
        return error.into();
    }
    Failure::unknown(Failure::from(error).what).advise(
        "if the change has begun, the cluster finishes it; `quorate topic describe` shows that",
    )
}

/// The topic after a change, which has succeeded even if the caller may not describe the topic.
async fn afterwards(client: &Client, name: &str, output: Output) -> Option<Description> {
    let found = described(client, name).await;
    found.inspect_err(|error| output.note(&format!("can't show the partitions: {error}"))).ok()
}

fn with_spread(outcome: &str, summary: Option<&Summary<'_>>) -> String {
    match summary {
        Some(summary) => format!("{outcome} ({})\n", render::spread(summary)),
        None => format!("{outcome}\n"),
    }
}

fn contents(summary: &Summary<'_>) -> String {
    let records = counted(summary.records, "record");
    let rows =
        summary.rows.map_or_else(String::new, |rows| format!(" and {}", counted(rows, "row")));
    let partitions = counted(summary.partition_count.into(), "partition");
    format!("{records}{rows} in {partitions} ({})", units::bytes(summary.bytes))
}
