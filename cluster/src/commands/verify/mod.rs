//! `quorate verify`: whether all replicas have the same data, and where they differ.
//!
//! [`digests`] compares digests that every replica computed at the same log index. That is cheap and
//! covers everything that was applied. [`batches`] compares the stored batches, read back from the
//! disks: it also finds later damage, and the first batch that differs. [`rest`] finds the logs that
//! the digests don't list. [`replicas`] knows which nodes have each group.

mod batches;
mod digests;
mod replicas;
mod rest;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Instant,
};

use quorate_kit::{
    exit::{Exit, Failure},
    options::Global,
    output::{Align, Cell, Output, Style, Table, units},
    sdk,
};
use serde::Serialize;

use self::{
    batches::Scan,
    digests::{Group, LogRange},
    replicas::Replicas,
};
use super::{
    nodes::{self, Node, NodeAnswer},
    status::groups::name_groups,
};
use crate::args::VerifyArgs;

/// The result, with the field names of `--output json`.
#[derive(Debug, Default, Serialize)]
struct Report {
    /// Whether all replicas were compared and are the same.
    identical: bool,
    groups: Vec<GroupReport>,
    /// A sentence for each difference or damaged batch.
    differences: Vec<String>,
    /// Those of the differences that are damage.
    #[serde(skip)]
    damage: BTreeSet<String>,
    /// What could not be compared, and why.
    unanswered: Vec<String>,
    /// What was read back from every replica; null if that was not necessary.
    read_back: Option<ReadBack>,
}

#[derive(Debug, Default, Serialize)]
struct GroupReport {
    group: u32,
    log_index: u64,
    nodes: Vec<u64>,
    /// The members that were not compared.
    missing: Vec<u64>,
    /// The node to which a replica is being copied. It has nothing to compare yet.
    arriving: Option<u64>,
    logs: u64,
    /// How many logs were compared one by one; the group's digest covers all.
    logs_compared: u64,
    /// The majority's digest.
    digest: String,
    identical: bool,
}

#[derive(Debug, Default, Serialize)]
struct ReadBack {
    logs: u64,
    batches: u64,
    records: u64,
}

impl Report {
    /// Adds the damage that the nodes know of. Reading records back shows neither a damaged Raft log, nor
    /// a deleted file that is still open.
    fn add_known_damage(&mut self, answers: &[NodeAnswer]) {
        for status in answers.iter().filter_map(|answer| answer.status.as_ref().ok()) {
            let node = status.node_id;
            let reports = status.scrub.iter().flat_map(|scrub| &scrub.damage);
            for damage in reports.filter(|damage| damage.repaired_ms.is_none()) {
                let mut is_relevant = false;
                for group in &mut self.groups {
                    if damage.group.is_none_or(|of| of == group.group)
                        && group.nodes.contains(&node)
                    {
                        group.identical = false;
                        is_relevant = true;
                    }
                }
                if is_relevant {
                    self.differences.push(format!(
                        "node {node} has found damage in {}: {}",
                        damage.what, damage.outcome
                    ));
                }
            }
        }
    }

    fn add(&mut self, part: Self) {
        self.groups.extend(part.groups);
        self.differences.extend(part.differences);
        self.unanswered.extend(part.unanswered);
        if let Some(read) = part.read_back {
            let sum = self.read_back.get_or_insert_default();
            sum.logs += read.logs;
            sum.batches += read.batches;
            sum.records += read.records;
        }
    }
}

/// Runs `quorate verify`.
///
/// # Errors
/// No node answers, the caller is not allowed to compare, or stdout can't be written to.
pub async fn run(args: &VerifyArgs, global: &Global, output: Output) -> Result<Exit, Failure> {
    let client = sdk::client(global)?;
    let mut answers = nodes::ask_all(&client).await;
    let mut groups = nodes::groups(&answers);
    if groups.is_empty() {
        return Err(nodes::no_answer(&answers));
    }
    if let Some(only) = args.group {
        if !groups.contains(&only) {
            return Err(Failure::usage(format!(
                "there is no group {only}; the cluster has {}",
                name_groups(groups)
            )));
        }
        groups = vec![only];
    }
    let mut report = Report::default();
    while !groups.is_empty() {
        for group in groups.drain(..) {
            report.add(compare(&client, &mut answers, group, args.deep).await?);
        }
        if args.group.is_none() {
            // A split may have moved logs to a new group before their old one was compared.
            answers = nodes::ask_all(&client).await;
            groups = nodes::groups(&answers);
            groups.retain(|number| report.groups.iter().all(|done| done.group != *number));
            let next = report.groups.iter().map(|done| done.group + 1).fold(0, u32::max);
            if groups.is_empty() && replicas::exists(&client, &answers, next).await {
                groups.push(next);
            }
        }
    }
    if args.deep {
        report.add_known_damage(&nodes::ask_all(&client).await);
    }
    let mut missing: BTreeMap<u64, Vec<u32>> = BTreeMap::new();
    for group in &report.groups {
        group.missing.iter().for_each(|node| missing.entry(*node).or_default().push(group.group));
    }
    for answer in answers.iter().filter(|_| args.group.is_none() || !missing.is_empty()) {
        if let Err(error) = &answer.status {
            let endpoint = sdk::short(answer.endpoint.as_str());
            report.unanswered.push(format!("{endpoint}: {}", sdk::plain(error.message())));
        }
    }
    report.unanswered.extend(
        missing.into_iter().map(|(node, groups)| format!("node {node} in {}", name_groups(groups))),
    );
    report.identical = report.differences.is_empty() && report.unanswered.is_empty();
    output.answer(&report, || text(&report, output.color))?;
    if let Some(advice) = nodes::stale_endpoints(&answers) {
        output.note(advice);
    }
    Ok(match (report.differences.is_empty(), report.unanswered.is_empty()) {
        (false, _) => Exit::Differs,
        (true, false) => Exit::Refused,
        (true, true) => Exit::Ok,
    })
}

/// Compares one group, and again if a move or a split has interfered. Renews `answers` to find that out.
async fn compare(
    client: &quorate_client::Client,
    answers: &mut Vec<NodeAnswer>,
    group: u32,
    deep: bool,
) -> Result<Report, Failure> {
    let deadline = Instant::now() + client.timeout();
    loop {
        let replicas = Replicas::of(client, answers, group);
        let mut report = Report::default();
        Check { client, replicas: &replicas, deep }.group(group, &mut report).await?;
        if report.unanswered.is_empty() || !report.differences.is_empty() {
            return Ok(report);
        }
        tokio::time::sleep(digests::PAUSE).await;
        let groups = nodes::groups(answers).len();
        let renewed = nodes::ask_all(client).await;
        if nodes::groups(&renewed).is_empty() {
            return Ok(report);
        }
        *answers = renewed;
        let now = Replicas::of(client, answers, group);
        let has_changed = now.members != replicas.members || nodes::groups(answers).len() > groups;
        let may_settle = replicas.is_starting && Instant::now() < deadline;
        if !has_changed && !may_settle {
            return Ok(report);
        }
    }
}

struct Check<'a> {
    client: &'a quorate_client::Client,
    replicas: &'a Replicas,
    deep: bool,
}

impl Check<'_> {
    async fn group(&self, number: u32, report: &mut Report) -> Result<(), Failure> {
        let group = match self.replicas.is_lost {
            true => Group { number, ..Group::default() },
            false => digests::collect(self.client, &self.replicas.up, number).await?,
        };
        report.unanswered.extend(group.unanswered.iter().cloned());
        let identical = group.is_identical();
        let logs_compared = group.majority().map_or(0, |d| d.logs.len() as u64);
        report.groups.push(GroupReport {
            group: number,
            log_index: group.log_index,
            missing: self
                .replicas
                .members
                .iter()
                .copied()
                .filter(|id| group.digests.iter().all(|(node, _)| node.id != *id))
                .collect(),
            arriving: self.replicas.arriving,
            nodes: group.digests.iter().map(|(node, _)| node.id).collect(),
            logs: match group.is_cut_off() {
                true => self.replicas.logs.max(logs_compared),
                false => logs_compared,
            },
            logs_compared,
            digest: group.majority().map_or(String::new(), |d| units::hex(&d.digest)),
            identical: identical && !group.digests.is_empty(),
        });
        let known = report.differences.len();
        if !identical {
            self.narrow_down(&group, report).await?;
        } else if self.deep {
            for log in group.common_logs() {
                self.read_back(&group, &log, report).await?;
            }
            self.read_back_the_rest(&group, report).await?;
        }
        // Equal digests say nothing about damage in the stored records.
        report.groups.last_mut().expect("it was added above").identical &=
            report.differences.len() == known;
        Ok(())
    }

    /// Reads back the logs that the digests don't list, if the group has very many.
    async fn read_back_the_rest(&self, group: &Group, report: &mut Report) -> Result<(), Failure> {
        if !group.is_cut_off() {
            return Ok(());
        }
        let rest = rest::find(self.client, &self.replicas.up, group).await?;
        report.unanswered.extend(rest.replicas.unanswered.iter().cloned());
        for log in &rest.logs {
            self.read_back(&rest.replicas, log, report).await?;
        }
        Ok(())
    }

    /// The digests differ: finds the logs that do, and the first batch in each.
    async fn narrow_down(&self, group: &Group, report: &mut Report) -> Result<(), Failure> {
        let found = report.differences.len();
        report.differences.extend(group.different_log_lists());
        for log in group.different_logs() {
            let before = report.differences.len();
            self.read_back(group, &log, report).await?;
            if report.differences.len() == before {
                report.differences.push(format!(
                    "log {}: {}; all records are the same, so the difference is in what the log \
                     remembers (producers, writer epochs, times, rows)",
                    log.name,
                    group.differing_replicas(&log)
                ));
            }
        }
        if report.differences.len() == found {
            self.read_back_the_rest(group, report).await?;
        }
        if report.differences.len() == found {
            let where_else = match group.is_cut_off() {
                true => "or in what logs remember that are not listed",
                false => "",
            };
            let what = format!(
                "group {}: the digests at log index {} differ ({}), but no log does; the difference is \
                 in the group's other data {where_else}",
                group.number,
                group.log_index,
                group.classes()
            );
            report.differences.push(what.trim_end().to_owned());
        }
        Ok(())
    }

    async fn read_back(
        &self,
        group: &Group,
        log: &LogRange,
        report: &mut Report,
    ) -> Result<(), Failure> {
        let nodes: Vec<&Node> = group.digests.iter().map(|(node, _)| node).collect();
        let scan = batches::scan(self.client, &nodes, group.number, log).await?;
        let Scan { batches, records, findings, damage, unanswered } = scan;
        report.damage.extend(damage);
        report.differences.extend(findings);
        report.unanswered.extend(unanswered);
        let sum = report.read_back.get_or_insert_default();
        sum.logs += 1;
        sum.batches += batches;
        sum.records += records;
        Ok(())
    }
}

fn text(report: &Report, color: bool) -> String {
    let mut text = table(report).render(color);
    for group in report.groups.iter().filter(|group| group.logs > group.logs_compared) {
        text += &format!(
            "group {}: {} of {} logs compared one by one; the group's digest covers all logs\n",
            group.group,
            units::grouped(group.logs_compared),
            units::grouped(group.logs)
        );
    }
    for (group, node) in
        report.groups.iter().filter_map(|group| Some((group.group, group.arriving?)))
    {
        text += &format!(
            "group {group}: the replica that is being moved to node {node} has nothing to compare yet\n"
        );
    }
    if let Some(sum) = &report.read_back {
        text += &format!(
            "read back from every replica: {} logs, {} batches, {} records\n",
            units::grouped(sum.logs),
            units::grouped(sum.batches),
            units::grouped(sum.records)
        );
    }
    for line in &report.differences {
        let label = if report.damage.contains(line) { "DAMAGED" } else { "DIFFERENT" };
        text += &format!("{label}  {line}\n");
    }
    report.unanswered.iter().for_each(|line| text += &format!("NOT COMPARED  {line}\n"));
    text
}

fn table(report: &Report) -> Table {
    let mut table = Table::new(&[
        ("GROUP", Align::Right),
        ("LOG INDEX", Align::Right),
        ("NODES", Align::Left),
        ("LOGS", Align::Right),
        ("DIGEST", Align::Left),
        ("REPLICAS", Align::Left),
    ]);
    for group in &report.groups {
        let verdict = match (group.identical, group.nodes.len()) {
            (_, 0) => Cell::styled("NOT COMPARED", Style::Bad),
            (true, _) if !group.missing.is_empty() => {
                Cell::styled(format!("without {}", name_nodes(&group.missing)), Style::Warn)
            }
            (true, 1) => Cell::styled("nothing to compare", Style::Warn),
            (true, _) => Cell::styled("identical", Style::Good),
            (false, _) => Cell::styled("DIFFERENT", Style::Bad),
        };
        let nodes: Vec<String> = group.nodes.iter().map(ToString::to_string).collect();
        table.row(vec![
            group.group.into(),
            group.log_index.into(),
            if nodes.is_empty() { "-".into() } else { nodes.join(",").into() },
            group.logs.into(),
            // JSON has the whole digest.
            group.digest.chars().take(16).collect::<String>().into(),
            verdict,
        ]);
    }
    table
}

/// "node 3", "nodes 1 and 2".
fn name_nodes(ids: &[u64]) -> String {
    let ids: Vec<String> = ids.iter().map(ToString::to_string).collect();
    match &ids[..] {
        [] => "no node".into(),
        [one] => format!("node {one}"),
        [all @ .., last] => format!("nodes {} and {last}", all.join(", ")),
    }
}

/// The different values that nodes have, each with its nodes, the most common first.
fn classes<T: PartialEq>(values: impl IntoIterator<Item = (u64, T)>) -> Vec<(T, Vec<u64>)> {
    let mut classes: Vec<(T, Vec<u64>)> = Vec::new();
    for (id, value) in values {
        match classes.iter_mut().find(|(v, _)| *v == value) {
            Some((_, ids)) => ids.push(id),
            None => classes.push((value, vec![id])),
        }
    }
    classes.sort_by_key(|(_, ids)| std::cmp::Reverse(ids.len()));
    classes
}

/// Which nodes differ from the majority, in words. Without a majority, which nodes have the same value.
fn odd_ones<T: PartialEq>(values: impl IntoIterator<Item = (u64, T)>) -> String {
    let classes = classes(values);
    let total: usize = classes.iter().map(|(_, ids)| ids.len()).sum();
    match &classes[..] {
        [] | [_] => "all agree".into(),
        [(_, most), rest @ ..] if most.len() * 2 > total => {
            let mut odd: Vec<u64> = rest.iter().flat_map(|(_, ids)| ids.iter().copied()).collect();
            odd.sort_unstable();
            let verb = if odd.len() == 1 { "differs" } else { "differ" };
            format!("{} {verb} from {}", name_nodes(&odd), name_nodes(most))
        }
        all => {
            let sides: Vec<String> = all.iter().map(|(_, ids)| name_nodes(ids)).collect();
            format!("{} all differ from each other", sides.join(" / "))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_odd_ones() {
        let table: [(&[(u64, u8)], &str); 5] = [
            (&[(1, 7), (2, 7), (3, 7)], "all agree"),
            (&[(1, 7), (2, 8), (3, 7)], "node 2 differs from nodes 1 and 3"),
            (&[(1, 7), (2, 8), (3, 9)], "node 1 / node 2 / node 3 all differ from each other"),
            (&[(1, 7), (2, 8)], "node 1 / node 2 all differ from each other"),
            (
                &[(1, 7), (2, 8), (3, 7), (4, 9), (5, 7)],
                "nodes 2 and 4 differ from nodes 1, 3 and 5",
            ),
        ];
        for (values, want) in table {
            assert_eq!(odd_ones(values.iter().copied()), want, "{values:?}");
        }
    }

    #[test]
    fn damage_is_not_called_a_difference() {
        let differences = vec!["rotten".to_owned(), "missing".to_owned()];
        let report =
            Report { differences, damage: ["rotten".to_owned()].into(), ..Default::default() };
        assert!(text(&report, false).ends_with("DAMAGED  rotten\nDIFFERENT  missing\n"));
    }

    #[test]
    fn the_table() {
        let group = |group, nodes: &[u64], identical| GroupReport {
            group,
            log_index: 1234,
            nodes: nodes.to_vec(),
            logs: 2,
            logs_compared: 2,
            digest: "0123456789abcdef0123".into(),
            identical,
            ..GroupReport::default()
        };
        let mut groups =
            vec![group(0, &[1, 2, 3], true), group(1, &[1, 2, 3], false), group(2, &[1], true)];
        (groups[0].logs, groups[0].logs_compared) = (30_000, 10_000);
        let report = Report { groups, ..Default::default() };
        let want = "\
GROUP  LOG INDEX  NODES   LOGS  DIGEST            REPLICAS
    0       1234  1,2,3  30000  0123456789abcdef  identical
    1       1234  1,2,3      2  0123456789abcdef  DIFFERENT
    2       1234  1          2  0123456789abcdef  nothing to compare
group 0: 10,000 of 30,000 logs compared one by one; the group's digest covers all logs
";
        assert_eq!(text(&report, false), want);
    }
}
