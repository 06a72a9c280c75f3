//! The checks that an application's data has moved whole, and works in the mirror's groups.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use quorate_client::{Consistency, ErrorKind, KAFKA_CURSOR_PREFIX};
use quorate_kit::{
    findings::{Report, Severity, some_of},
    shell,
};
use quorate_proto::reserved::{PROGRESS_CURSOR_PREFIX, is_retry_page};
use quorate_proto::{
    patterns::{self, Incomplete},
    topics::{self, Mark},
};

use super::{
    super::inventory::{self, Log},
    Checks, Side, if_allowed,
};
use crate::{Result, topics::name_topics};

/// Reads from the archive that are tried at once. Outside a drill, no more are tried.
const PROBES: usize = 16;

/// Where the workers of a cursor put their dead letters.
struct DeadLetters<'a> {
    cursor: &'a str,
    log: &'a str,
    /// The workers of a topic reach a log in any group.
    needs_one_group: bool,
    /// The cursor was restored, and no worker has named a dead-letter log since.
    is_unused: bool,
}

fn dead_letters_of(log: &Log) -> impl Iterator<Item = DeadLetters<'_>> {
    let is_partition = [topics::ID, topics::PARTITION_OF]
        .iter()
        .any(|mark| topics::attribute(&log.info, mark).is_some());
    log.cursors.values().filter_map(move |cursor| {
        let tie =
            log.ties.iter().find(|tie| tie.cursor == cursor.name && !tie.other_log.is_empty());
        let target = tie.map_or(&cursor.dead_letter_log, |tie| &tie.other_log);
        (!target.is_empty()).then_some(DeadLetters {
            cursor: &cursor.name,
            log: target,
            needs_one_group: tie.is_some() || !is_partition,
            is_unused: !log.info.lineage.is_empty()
                && log.ties.iter().all(|tie| tie.cursor != cursor.name),
        })
    })
}

/// A name that begins like `name`, and is in the group of `neighbour` in every cluster.
fn next_to(neighbour: &str, name: &str) -> String {
    let tag = neighbour.split_once('{').and_then(|(_, rest)| rest.split_once('}'));
    let tag = tag.map(|(tag, _)| tag).filter(|tag| !tag.is_empty()).unwrap_or(neighbour);
    format!("{}{{{tag}}}", name.replace(['{', '}'], ""))
}

fn groups_of(log: &Log) -> impl Iterator<Item = &str> {
    log.cursors.keys().filter_map(|name| name.strip_prefix(KAFKA_CURSOR_PREFIX))
}

impl Checks<'_> {
    /// The patterns of all links between the two sites.
    fn patterns(&self) -> Vec<String> {
        let site = self.mirror.site;
        let peer = &site.rows[0].peer_cluster_id;
        let rows = site.rows.iter().chain(&site.others).filter(|row| row.peer_cluster_id == *peer);
        let all: BTreeSet<&String> = rows.flat_map(|row| &row.patterns).collect();
        all.into_iter().cloned().collect()
    }

    /// Whether this link covers the log. Another link would not switch with it.
    fn covers(&self, log: &str) -> bool {
        self.mirror.link.patterns.iter().any(|pattern| patterns::matches(pattern, log))
    }

    fn are_separated(&self, one: &str, other: &str) -> bool {
        let differ =
            |side: &Side<'_>| side.site.layout.group_of(one) != side.site.layout.group_of(other);
        // If a forced split has separated them at the source too, a switch makes nothing worse.
        differ(&self.mirror) && !self.source.as_ref().is_some_and(differ)
    }

    fn extension(&self, log: &str) -> String {
        self.link_command(format!("extend --logs={}", shell::word(log)))
    }

    /// Reports a log that an application needs, and that this link doesn't cover.
    fn left_behind(&self, report: &mut Report, log: &str, what: &str) {
        if self.patterns().iter().any(|pattern| patterns::matches(pattern, log)) {
            let what = format!("{what}, which another link copies; switch both links");
            report.warn(what).fix(self.mirror.command("mirror status"));
        } else {
            self.harm(report, format!("{what}, which is not mirrored")).fix(self.extension(log));
        }
    }

    pub(super) fn topics(&self, report: &mut Report) {
        report.begin("topics");
        let original = self.original();
        if original.logs.is_empty() {
            let what =
                format!("the link has no log that matches {}", some_of(&original.link.patterns));
            report.warn(what).fix(original.command("log list"));
        }
        let logs = || original.logs.values().map(|log| &log.info);
        let divided = patterns::all_divided(&self.patterns(), logs());
        if !divided.is_empty() {
            let what = format!("only some partitions of {} are mirrored", name_topics(&divided));
            report.fail(what).fix(self.link_command("extend"));
        }
        let partly_here = patterns::all_divided(&original.link.patterns, logs());
        for topic in Incomplete::among(logs()).iter().filter(|it| !partly_here.contains(&it.topic))
        {
            let describe = format!("topic describe {}", shell::operand(&topic.topic));
            report.warn(topic.to_string()).fix(original.command(describe));
        }
    }

    pub(super) fn dead_letters(&self, report: &mut Report) {
        report.begin("dead_letters");
        let original = self.original();
        for (queue, state) in &original.logs {
            for DeadLetters { cursor, log, needs_one_group, is_unused } in dead_letters_of(state) {
                let what = format!("cursor {cursor:?} of {queue} moves its dead letters to {log}");
                let is_deleted = self.covers(log) && !original.logs.contains_key(log);
                if needs_one_group && !is_deleted && self.are_separated(queue, log) {
                    let tagged = next_to(queue, log);
                    let severity = if is_unused { Severity::Warning } else { Severity::Failure };
                    let finding = report.add(severity, format!(
                        "{what}, which is in another group at the mirror, so its workers can't start \
                         there. Create a log with the queue's {{tag}}, and restart the workers with \
                         --dead-letter {}",
                        shell::word(&tagged)
                    ));
                    let create = format!("log create --if-absent {}", shell::operand(&tagged));
                    finding.fix(original.command(create));
                    if !self.covers(&tagged) && self.source.is_some() {
                        finding.fix(self.extension(&tagged));
                    }
                } else if !self.covers(log) && self.purpose == super::Purpose::Promotion {
                    let create = format!("log create --if-absent {}", shell::operand(log));
                    report
                        .warn(format!("{what}, which is not mirrored"))
                        .fix(original.command(create));
                } else if !self.covers(log) {
                    self.left_behind(report, log, &what);
                }
            }
        }
    }

    pub(super) fn atomic_appends(&self, report: &mut Report) {
        report.begin("atomic_appends");
        let original = self.original();
        let mut seen = BTreeSet::new();
        for (name, log) in &original.logs {
            for other in
                log.ties.iter().filter(|tie| tie.cursor.is_empty()).map(|tie| &tie.other_log)
            {
                let Some(tied) = original.logs.get(other) else { continue };
                let buries = |from: &Log, to: &str| {
                    from.cursors.values().any(|cursor| cursor.dead_letter_log == to)
                };
                let is_new = seen.insert([name.min(other), name.max(other)]);
                if is_new
                    && !buries(log, other)
                    && !buries(tied, name)
                    && self.are_separated(name, other)
                {
                    let tagged = next_to(name, other);
                    let what = format!(
                        "{name} and {other} were changed in one step within the last week. They are in \
                         different groups at the mirror, which refuses such steps. Use {tagged} in \
                         place of {other}"
                    );
                    let table = if tied.info.table.is_some() { "--table " } else { "" };
                    let create =
                        format!("log create --if-absent {table}{}", shell::operand(&tagged));
                    self.harm(report, what).fix(original.command(create));
                }
            }
        }
    }

    /// A consumer group's offsets are cursors, which move with their partitions.
    pub(super) async fn groups(&self, report: &mut Report) -> Result<()> {
        let Some(source) = &self.source else { return Ok(()) };
        report.begin("groups");
        let groups: BTreeSet<&str> = source.logs.values().flat_map(groups_of).collect();
        let everything = ["*".to_owned()];
        if groups.is_empty() || source.link.patterns.contains(&everything[0]) {
            return Ok(());
        }
        let Some(all) = if_allowed(inventory::read(source.site, &everything).await)? else {
            self.unchecked(report, source, "read:*");
            return Ok(());
        };
        let mut left = BTreeMap::<&str, BTreeSet<&str>>::new();
        for (name, log) in &all {
            let topic = Mark::of(&log.info).map_or(name.as_str(), |mark| mark.topic);
            for group in
                groups_of(log).filter(|group| groups.contains(group) && !self.covers(topic))
            {
                left.entry(topic).or_default().insert(group);
            }
        }
        for (topic, groups) in left {
            let groups = some_of(groups.iter().map(|group| format!("{group:?}")));
            self.left_behind(report, topic, &format!("consumer group {groups} also reads {topic}"));
        }
        Ok(())
    }

    /// A copy follows its source's trims. Once it is written, its own cursors count too.
    pub(super) fn cursors(&self, report: &mut Report) {
        report.begin("cursors");
        for (name, copy) in &self.mirror.logs {
            if !copy.info.retention.is_some_and(|retention| retention.trim_acknowledged) {
                continue;
            }
            let original = self.source.as_ref().and_then(|source| source.logs.get(name));
            let is_consumer =
                |name: &str| !name.starts_with(PROGRESS_CURSOR_PREFIX) && !is_retry_page(name);
            for cursor in copy.cursors.values().filter(|cursor| is_consumer(&cursor.name)) {
                let why = match original {
                    Some(log) if !log.cursors.contains_key(&cursor.name) => {
                        "exists only at the mirror"
                    }
                    None if cursor.offset < copy.info.start_offset => "is before its first record",
                    _ => continue,
                };
                let what = format!(
                    "cursor {:?} of the queue {name} {why}. Unless a worker uses it, it keeps the \
                     queue from emptying once the mirror writes",
                    cursor.name
                );
                let delete =
                    shell::command(["cursor", "delete", "--", name.as_str(), cursor.name.as_str()]);
                self.harm(report, what).fix(self.mirror.command(delete));
            }
        }
    }

    pub(super) async fn archive_reads(&self, report: &mut Report) {
        report.begin("archive_reads");
        let mut trimmed = Vec::new();
        for (name, _) in self.original().logs.iter().filter(|(_, log)| log.info.archive_reads) {
            let Some(copy) = self.mirror.logs.get(name) else { continue };
            if !copy.info.archive_reads {
                let what =
                    format!("{name} has archive reads only at the source. Once the mirror writes:");
                let enable = format!("log archive-reads {} on", shell::operand(name));
                report.warn(what).fix(self.mirror.command(enable));
            } else if copy.info.start_offset > 0 && (self.is_drill() || trimmed.len() < PROBES) {
                trimmed.push(copy);
            }
        }
        for copies in trimmed.chunks(PROBES) {
            let errors = join_all(copies.iter().map(|copy| self.lost_history(copy))).await;
            for (copy, error) in copies.iter().zip(errors) {
                let Some((offset, error)) = error else { continue };
                let name = &copy.info.name;
                let advice = match error.kind() {
                    ErrorKind::NotAllowed => "This check needs `read`",
                    _ => "Its nodes need an archive with that record in their setting archive.url",
                };
                let what = format!(
                    "the mirror did not serve offset {offset} of {name}: {}. {advice}",
                    error.message()
                );
                let read = format!("read --from {offset} --limit 1 --consistency eventual");
                let read = self.mirror.command(format!("{read} {}", shell::operand(name)));
                self.harm(report, self.mirror.qualify(&what)).fix(read);
            }
        }
    }

    /// The first or the last trimmed record, if the source can serve it and the mirror can't.
    async fn lost_history(&self, copy: &Log) -> Option<(u64, quorate_client::Error)> {
        let last = copy.info.start_offset - 1;
        let first = self.source.as_ref().map(|_| 0);
        for offset in first.into_iter().chain([last]) {
            let Err(error) = probe(&self.mirror, &copy.info.name, offset).await else { continue };
            if let Some(source) = &self.source
                && let Err(there) = probe(source, &copy.info.name, offset).await
                && there.kind() == ErrorKind::Trimmed
            {
                continue;
            }
            return Some((offset, error));
        }
        None
    }
}

async fn probe(side: &Side<'_>, log: &str, offset: u64) -> quorate_client::Result<()> {
    let read = side.site.client.read(log).uncompacted().from_offset(offset).max_records(1);
    read.consistency(Consistency::eventual()).open().await?.next_batch().await.map(drop)
}
