//! How `quorate topic` shows topics to people.

use std::time::Duration;

use quorate_client::topic::{Listing, PartitionLag, Topic};
use quorate_kit::{
    output::{
        Align::{Left, Right},
        Cell, Style, Table,
        records::escaped,
        units,
    },
    views::{
        log::records,
        topic::{self as view, Description, Summary},
        topic_settings::Surroundings,
    },
};

/// The most items that a message names.
const NAMED_ITEMS: usize = 12;

/// "1 record", or "1,200 records".
pub(super) fn counted(count: u64, noun: &str) -> String {
    format!("{} {noun}{}", units::grouped(count), if count == 1 { "" } else { "s" })
}

/// The first items, and the number of the others.
pub(super) fn some_of(items: impl ExactSizeIterator<Item = impl ToString>) -> String {
    let more = items.len().saturating_sub(NAMED_ITEMS);
    let mut named: Vec<_> = items.take(NAMED_ITEMS).map(|item| item.to_string()).collect();
    named.extend((more > 0).then(|| format!("and {more} more")));
    named.join(", ")
}

/// "partition 3", or "partitions 3, 5".
pub fn numbered(indexes: &[u32]) -> String {
    format!("partition{} {}", if indexes.len() == 1 { "" } else { "s" }, some_of(indexes.iter()))
}

/// "5 in group 0, 4 in group 2".
pub(super) fn spread(summary: &Summary<'_>) -> String {
    let shares =
        summary.spread.iter().map(|share| format!("{} in group {}", share.partitions, share.group));
    shares.collect::<Vec<_>>().join(", ")
}

/// One line for each setting that was declared or inherited, with the value that applies.
pub(super) fn settings(topic: &Topic, surroundings: &Surroundings) -> Vec<String> {
    let settings = surroundings.in_effect(topic);
    let lines = settings.iter().map(|(name, value)| {
        let meaning = match (name.rsplit('.').next(), value.parse()) {
            (Some("ms"), Ok(ms)) => format!(" ({})", units::duration(Duration::from_millis(ms))),
            (Some("bytes"), Ok(bytes)) => format!(" ({})", units::bytes(bytes)),
            _ => String::new(),
        };
        let source = if surroundings.is_inherited(topic, name) { ", inherited" } else { "" };
        format!("{name}={}{meaning}{source}", escaped(value.as_bytes()))
    });
    let lines: Vec<_> = lines.collect();
    if lines.is_empty() { vec!["all settings have their defaults".to_owned()] } else { lines }
}

/// Where the effect of the settings is not what was asked for.
pub(super) fn setting_notes(topic: &Topic, surroundings: &Surroundings) -> Vec<String> {
    let mut notes: Vec<_> =
        surroundings.deviations(topic).iter().map(ToString::to_string).collect();
    if surroundings.is_behind(topic) && !topic.applying {
        let note = "a change of the cluster's defaults has not reached it yet; if that lasts, the Kafka \
                    gateways print why";
        notes.push(note.to_owned());
    }
    notes
}

/// What is unusual about a topic.
fn notes(summary: &Summary<'_>) -> Vec<String> {
    let missing = u64::from(summary.missing_partitions);
    let differing = &summary.logs_with_other_limits;
    let notes = [
        summary.rows.map(|rows| format!("table of {}", counted(rows, "row"))),
        summary.copy.then(|| "read-only copy".to_owned()),
        (summary.state != "ready").then(|| format!("{} has not finished", summary.state)),
        (missing > 0).then(|| format!("{} unavailable or lost", counted(missing, "partition"))),
        (!differing.is_empty()).then(|| format!("other limits in {}", some_of(differing.iter()))),
    ];
    notes.into_iter().flatten().collect()
}

/// One row for each topic.
pub(super) fn list(listing: &Listing) -> Table {
    let mut table = Table::new(&[
        ("NAME", Left),
        ("PARTITIONS", Right),
        ("SPREAD", Left),
        ("RECORDS", Right),
        ("SIZE", Right),
        ("NOTES", Left),
    ]);
    for summary in listing.topics.iter().map(Summary::of) {
        let shares: Vec<_> =
            summary.spread.iter().map(|share| share.partitions.to_string()).collect();
        let spread = match shares.len() {
            ..=NAMED_ITEMS => shares.join("/"),
            groups => format!("{groups} groups"),
        };
        table.row(vec![
            Cell::styled(summary.name, Style::Bold),
            summary.partition_count.into(),
            spread.into(),
            summary.records.into(),
            units::bytes(summary.bytes).into(),
            notes(&summary).join(", ").into(),
        ]);
    }
    table
}

/// The topic's details, its partitions, and each consumer group's total.
pub(super) fn description(described: &Description, color: bool) -> String {
    let summary = described.summary();
    let mut facts = vec![
        ("name", summary.name.to_owned()),
        ("partitions", summary.partition_count.to_string()),
        ("spread", spread(&summary)),
        ("records", units::grouped(summary.records)),
        ("size", units::bytes(summary.bytes)),
    ];
    if let Some(sent) = summary.sent_bytes {
        facts
            .push(("as sent", format!("{}; retention.bytes counts this size", units::bytes(sent))));
    }
    let Description { topic, surroundings, .. } = described;
    facts.extend(settings(topic, surroundings).into_iter().map(|line| ("setting", line)));
    if topic.has_inheritance() {
        facts.push(("defaults", "it follows changes of the cluster's defaults".to_owned()));
    }
    facts.extend(setting_notes(topic, surroundings).into_iter().map(|note| ("note", note)));
    facts.extend(notes(&summary).into_iter().map(|note| ("note", note)));
    let logs = described.partitions.iter().flat_map(|partition| &partition.log);
    let unlimited: Vec<&String> =
        logs.filter(|log| log.retention.is_none()).map(|log| &log.name).collect();
    if !summary.logs_with_other_limits.is_empty() {
        if !unlimited.is_empty() {
            facts.push(("note", format!("retention is off in {}", some_of(unlimited.iter()))));
        }
        let differences = described.topic.differences(&described.partitions);
        facts.extend(differences.iter().map(|difference| ("note", difference.to_string())));
        let advice = "the settings are those of partition 0; set one again to apply it to all";
        facts.push(("note", advice.to_owned()));
    }
    let facts = facts.iter().map(|(name, value)| format!("{name:<12}{value}\n")).collect();
    let mut sections: Vec<String> = vec![facts, partitions(described).render(color)];
    if !described.lag.groups.is_empty() {
        sections.push(totals(described).render(color));
    }
    sections.join("\n")
}

fn partitions(described: &Description) -> Table {
    let mut table = Table::new(&[
        ("PARTITION", Right),
        ("LOG", Left),
        ("GROUP", Right),
        ("FIRST", Right),
        ("NEXT", Right),
        ("RECORDS", Right),
        ("SIZE", Right),
    ]);
    for partition in &described.partitions {
        let mut row: Vec<Cell> =
            vec![partition.index.into(), described.topic.log_name(partition.index).into()];
        let Ok(log) = &partition.log else {
            table.spanning(row, Cell::styled(view::state(partition), Style::Bad));
            continue;
        };
        row.extend(
            [log.group.into(), log.start_offset, log.next_offset, records(log)].map(Cell::from),
        );
        row.push(units::bytes(view::size(log)).into());
        table.row(row);
    }
    table
}

fn totals(described: &Description) -> Table {
    let mut table =
        Table::new(&[("CONSUMER GROUP", Left), ("KIND", Left), ("LAG", Right), ("OLDEST", Right)]);
    let bound = if described.lag.unknown.is_empty() { "" } else { "at least " };
    for group in &described.lag.groups {
        table.row(vec![
            Cell::styled(group.name(), Style::Bold),
            view::kind(group).into(),
            format!("{bound}{}", group.records()).into(),
            age(group.partitions.iter().filter_map(oldest_ms).min()),
        ]);
    }
    table
}

/// Each consumer group's lag by partition, and then the totals.
pub(super) fn lag(described: &Description, color: bool) -> String {
    let mut table = Table::new(&[
        ("CURSOR", Left),
        ("PARTITION", Right),
        ("OFFSET", Right),
        ("LAG", Right),
        ("OLDEST", Right),
        ("WORKER", Left),
    ]);
    for group in &described.lag.groups {
        for partition in &group.partitions {
            let cursor = partition.cursor.as_ref();
            let claims = cursor.map_or(&[][..], |cursor| &cursor.claims);
            table.row(vec![
                Cell::from(&group.cursor),
                partition.index.into(),
                cursor.map_or("-".into(), |cursor| cursor.offset.into()),
                partition.records.into(),
                age(oldest_ms(partition)),
                some_of(claims.iter().map(|claim| escaped(claim.worker.as_bytes()))).into(),
            ]);
        }
    }
    if table.is_empty() {
        return String::new();
    }
    [table, totals(described)].map(|table| table.render(color)).join("\n")
}

fn oldest_ms(partition: &PartitionLag) -> Option<u64> {
    partition.cursor.as_ref()?.oldest_ms
}

fn age(since_ms: Option<u64>) -> Cell {
    let age = since_ms.map(|ms| Duration::from_millis(units::now_ms().saturating_sub(ms)));
    age.map_or("-".into(), |age| units::duration(age).into())
}
