//! The links to other sites, as each node sees them.

use std::{collections::BTreeSet, time::Duration};

use quorate_client::StatusResponse;
use quorate_kit::output::{Align, Cell, Style, Table, units};
use quorate_proto::admin::v1::{LinkRole, LinkStatus};
use serde::Serialize;

use super::super::nodes::{NodeAnswer, answered};

/// After this time, a runner's count of uncopied records is outdated.
const RUNNER_SILENT_MS: u64 = 10_000;

/// One link at one node: the worst of its groups.
#[derive(Serialize)]
pub(super) struct LinkView<'a> {
    name: &'a str,
    /// `source`, `copy`, `forced`, or `changing` while the groups differ.
    role: &'static str,
    term: u64,
    /// Null at a source, and if it is unknown.
    age_ms: Option<u64>,
    behind_records: Option<u64>,
    skipped_records: u64,
    unconfirmed_ms: Option<u64>,
    /// At a source: for how long this node has not heard of the mirror.
    #[serde(skip_serializing_if = "Option::is_none")]
    silent_ms: Option<u64>,
    /// There was no contact, and `silent_ms` counts from the node's start or change of role.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    no_contact_yet: bool,
    /// Why the runner can't copy.
    problem: Option<&'a str>,
}

fn role(row: &LinkStatus) -> &'static str {
    match row.role() {
        LinkRole::Source if row.forced => "forced",
        LinkRole::Source => "source",
        LinkRole::Copy => "copy",
        LinkRole::Unspecified => "unknown",
    }
}

pub(super) fn of(status: &StatusResponse) -> Vec<LinkView<'_>> {
    let links = status.links.chunk_by(|a, b| a.name == b.name);
    let views = links.map(|rows| {
        let first = &rows[0];
        let ages: Option<Vec<u64>> = rows.iter().map(|row| row.age_ms).collect();
        let runner = rows.iter().find_map(|row| row.runner.as_ref());
        let working = runner.filter(|it| it.problem.is_empty() && it.silent_ms < RUNNER_SILENT_MS);
        let agree = rows.iter().all(|row| role(row) == role(first));
        LinkView {
            name: &first.name,
            role: if agree { role(first) } else { "changing" },
            term: rows.iter().map(|row| row.term).fold(0, u64::max),
            age_ms: ages.and_then(|ages| ages.into_iter().max()),
            behind_records: working.and_then(|runner| runner.behind_records),
            skipped_records: rows.iter().map(|row| row.skipped_records).sum(),
            unconfirmed_ms: rows.iter().filter_map(|row| row.unconfirmed_ms).max(),
            silent_ms: rows.iter().filter_map(|row| Some(row.contact?.silent_ms)).max(),
            no_contact_yet: rows
                .iter()
                .filter_map(|row| row.contact)
                .max_by_key(|it| it.silent_ms)
                .is_some_and(|it| it.none_yet),
            problem: runner.map(|runner| runner.problem.as_str()).filter(|text| !text.is_empty()),
        }
    });
    views.collect()
}

pub(super) fn table(answers: &[NodeAnswer]) -> Table {
    let mut table = Table::new(&[
        ("NODE", Align::Right),
        ("LINK", Align::Left),
        ("ROLE", Align::Left),
        ("AGE", Align::Right),
        ("BEHIND", Align::Right),
        ("SKIPPED", Align::Right),
        ("UNCONFIRMED", Align::Right),
        ("LAST CONTACT", Align::Right),
    ]);
    let time = |ms: u64| Cell::from(units::duration(Duration::from_millis(ms)));
    for status in answered(answers) {
        for link in of(status) {
            let absent = || match link.role {
                "source" | "forced" => Cell::from("-"),
                _ => Cell::styled("unknown", Style::Warn),
            };
            table.row(vec![
                status.node_id.into(),
                link.name.escape_debug().into(),
                link.role.into(),
                link.age_ms.map_or_else(absent, time),
                link.behind_records.map_or_else(absent, Cell::from),
                link.skipped_records.into(),
                link.unconfirmed_ms.map_or("-".into(), time),
                match link.silent_ms {
                    Some(ms) if link.no_contact_yet => {
                        let silence = units::duration(Duration::from_millis(ms));
                        format!("none in {silence}").into()
                    }
                    silent_ms => silent_ms.map_or("-".into(), time),
                },
            ]);
        }
    }
    table
}

/// A line for each problem that a runner has reported.
pub(super) fn problems(answers: &[NodeAnswer]) -> String {
    let lines = answered(answers).flat_map(of).filter_map(|link| {
        Some(format!("link {}: its runner reports {:?}\n", link.name.escape_debug(), link.problem?))
    });
    lines.collect::<BTreeSet<_>>().into_iter().collect()
}

#[cfg(test)]
mod tests {
    use quorate_proto::admin::v1::{LinkContact, RunnerStatus};

    use super::{super::tests::up, *};

    #[test]
    fn a_link_is_as_old_as_its_oldest_group_and_unknown_is_not_zero() {
        let row = |name: &str, role: LinkRole, age_ms, problem: &str| LinkStatus {
            name: name.into(),
            role: role.into(),
            age_ms,
            skipped_records: 2,
            runner: (role == LinkRole::Copy).then(|| RunnerStatus {
                behind_records: Some(0),
                problem: problem.into(),
                ..RunnerStatus::default()
            }),
            ..LinkStatus::default()
        };
        let mut node = up(1, &[]);
        node.status.as_mut().unwrap().links = vec![
            row("a", LinkRole::Copy, Some(100), ""),
            row("a", LinkRole::Copy, Some(250), ""),
            row("b", LinkRole::Copy, Some(100), "down\x1b[2J"),
            row("b", LinkRole::Copy, None, "down\x1b[2J"),
            LinkStatus {
                unconfirmed_ms: Some(120),
                contact: Some(LinkContact { silent_ms: 300, ..LinkContact::default() }),
                ..row("c", LinkRole::Source, None, "")
            },
        ];
        let mut answers = [node];
        let want = "\
NODE  LINK  ROLE        AGE   BEHIND  SKIPPED  UNCONFIRMED  LAST CONTACT
   1  a     copy     250 ms        0        4            -             -
   1  b     copy    unknown  unknown        4            -             -
   1  c     source        -        -        2       120 ms        300 ms
";
        assert_eq!(table(&answers).render(false), want);
        assert_eq!(problems(&answers), "link b: its runner reports \"down\\u{1b}[2J\"\n");
        answers[0].status.as_mut().unwrap().links[4].contact.as_mut().unwrap().none_yet = true;
        assert!(table(&answers).render(false).contains("none in 300 ms"));
    }
}
