//! The status as tables.

use std::{collections::BTreeMap, time::Duration};

use quorate_client::{GroupStatus, StatusResponse};
use quorate_kit::{
    output::{Align, Cell, Style, Table, units},
    sdk,
};
use quorate_proto::v1::Role;

use super::{
    super::{
        nodes::{NodeAnswer, answered, placement},
        read::role,
    },
    groups::name_groups,
    is_member, lag, leads, links,
};

/// With placement, a replica is listed if it lacks entries and its state is older than this.
const BEHIND_MS: u64 = 1000;

/// Unless all replicas are listed, the tables have only this many.
const MAX_ROWS: usize = 12;

/// Replicas, each with its node.
type Listed<'a> = [(u64, &'a GroupStatus)];

/// Several tables, because one would be wider than a terminal: the progress of each replica, the
/// freshness of its reads, the nodes, and the links to other sites.
pub(super) fn text(answers: &[NodeAnswer], all: bool, color: bool) -> String {
    let mut listed: Vec<_> =
        answered(answers).flat_map(|s| s.groups.iter().map(|g| (s.node_id, g))).collect();
    let mut more = String::new();
    if !all && placement(answers).is_some() {
        let is_behind =
            |g: &GroupStatus| g.age_ms.is_none_or(|ms| ms > BEHIND_MS) && lag(g, answers) > 0;
        listed.retain(|(node, g)| {
            (g.leader.is_none() || is_behind(g)) && is_member(*node, g, answers)
        });
        if listed.len() > MAX_ROWS {
            more = format!(
                "{} replicas are behind or know no leader; --all lists them\n",
                listed.len()
            );
            listed.truncate(MAX_ROWS);
        }
    }
    let tables =
        [replicas(answers, &listed), freshness(&listed), nodes(answers), links::table(answers)];
    let tables = tables.iter().filter(|table| !table.is_empty());
    let tables = tables.map(|table| table.render(color)).collect::<Vec<_>>().join("\n");
    tables + &more + &links::problems(answers) + &levels(answers) + &open_ports(answers)
}

/// A line for the ports that everyone can use who reaches them. Ports of several nodes that are open
/// for the same reasons share it.
fn open_ports(answers: &[NodeAnswer]) -> String {
    let mut open: BTreeMap<(&str, bool, bool), Vec<String>> = BTreeMap::new();
    for status in answered(answers) {
        for port in &status.open_ports {
            let nodes = open.entry((&port.port, port.plaintext, port.anonymous)).or_default();
            nodes.push(status.node_id.to_string());
        }
    }
    open.into_iter()
        .map(|((port, plaintext, anonymous), nodes)| {
            let why = match (plaintext, anonymous) {
                (true, true) => "no TLS, no principals",
                (true, false) => "no TLS",
                (false, _) => "no principals",
            };
            let s = if nodes.len() == 1 { "" } else { "s" };
            let nodes = nodes.join(", ");
            format!("{port} port of node{s} {nodes}: open to everyone who can reach it ({why})\n")
        })
        .collect()
}

/// The groups whose format level could be higher, and what they wait for.
fn levels(answers: &[NodeAnswer]) -> String {
    let led = answered(answers).flat_map(|s| s.groups.iter().map(move |g| (s.supported_level, g)));
    let led = led.filter(|(supported, g)| leads(g) && g.level < *supported);
    let mut waiting: BTreeMap<String, Vec<u32>> = BTreeMap::new();
    for (supported, group) in led {
        let held = group.held_back_by.iter().map(|by| match (&*by.version, by.hold) {
            ("", _) => format!("node {} does not answer", by.node_id),
            (version, false) => format!("node {} runs {version}", by.node_id),
            (version, true) => format!("node {} runs {version} and has upgrade.hold", by.node_id),
        });
        let held: Vec<_> = held.collect();
        let why = if held.is_empty() { "it will rise soon".to_owned() } else { held.join(", ") };
        waiting
            .entry(format!("format level {} of {supported}: {why}", group.level))
            .or_default()
            .push(group.group);
    }
    waiting.into_iter().map(|(why, groups)| format!("{}: {why}\n", name_groups(groups))).collect()
}

/// Scripts find the leader by the word `leader` in the third column, so no other table may have it
/// there.
fn replicas(answers: &[NodeAnswer], listed: &Listed<'_>) -> Table {
    let mut table = Table::new(&[
        ("NODE", Align::Right),
        ("GROUP", Align::Right),
        ("ROLE", Align::Left),
        ("TERM", Align::Right),
        ("LAST", Align::Right),
        ("COMMIT", Align::Right),
        ("APPLIED", Align::Right),
        ("LAG", Align::Right),
        ("LEADER", Align::Right),
    ]);
    for answer in answers {
        match &answer.status {
            Ok(status) => rows(status, answers, listed, &mut table),
            Err(error) => {
                let text = format!(
                    "{}: {}",
                    sdk::short(answer.endpoint.as_str()),
                    sdk::plain(error.message())
                );
                table.spanning(vec!["-".into()], Cell::styled(text, Style::Bad));
            }
        }
    }
    for id in not_asked(answers) {
        let first = answered(answers).flat_map(|s| &s.groups).filter(|g| g.group == 0);
        let is_member = first.flat_map(|g| g.voters.iter().chain(&g.learners)).any(|n| *n == id);
        let text = match is_member || placement(answers).is_none() {
            true => "not asked: its address is not in --endpoints",
            false => "has left the cluster; quorate placement shows what replaces its replicas",
        };
        table.spanning(vec![id.into()], Cell::styled(text, Style::Warn));
    }
    table
}

/// Members that were not asked. None if a node did not answer, as that may be the missing one.
fn not_asked(answers: &[NodeAnswer]) -> Vec<u64> {
    if answers.iter().any(|a| a.status.is_err()) {
        return Vec::new();
    }
    let members =
        answered(answers).flat_map(|s| &s.groups).flat_map(|g| g.voters.iter().chain(&g.learners));
    let mut members: Vec<u64> = members.copied().collect();
    members.sort_unstable();
    members.dedup();
    members.retain(|id| !answered(answers).any(|s| s.node_id == *id));
    members
}

fn rows(status: &StatusResponse, answers: &[NodeAnswer], listed: &Listed<'_>, table: &mut Table) {
    if status.groups.is_empty() {
        table.spanning(vec![status.node_id.into()], Cell::styled("serves no group", Style::Warn));
    }
    for (_, group) in listed.iter().filter(|(node, _)| *node == status.node_id) {
        let role_style = match group.role() {
            Role::Leader => Style::Good,
            Role::Candidate | Role::Unspecified => Style::Warn,
            Role::Follower | Role::Learner => Style::Plain,
        };
        let role = match is_member(status.node_id, group, answers) {
            true => Cell::styled(role(group.role()), role_style),
            // One word, so that scripts find the columns after it.
            false => Cell::styled("non-member", Style::Warn),
        };
        let lag = lag(group, answers);
        let leader = match &group.leader {
            Some(leader) => leader.node_id.into(),
            None => Cell::styled("none", Style::Bad),
        };
        table.row(vec![
            Cell::styled(status.node_id.to_string(), Style::Bold),
            group.group.into(),
            role,
            group.term.into(),
            group.last_log_index.into(),
            group.commit_index.into(),
            group.applied_index.into(),
            Cell::styled(lag.to_string(), if lag == 0 { Style::Plain } else { Style::Warn }),
            leader,
        ]);
    }
}

fn freshness(listed: &Listed<'_>) -> Table {
    let mut table = Table::new(&[
        ("NODE", Align::Right),
        ("GROUP", Align::Right),
        ("AGE", Align::Right),
        ("WORST", Align::Right),
        ("PROBE", Align::Right),
        ("SNAPSHOT", Align::Right),
        ("LEVEL", Align::Right),
    ]);
    for (node, group) in listed {
        table.row(vec![
            Cell::styled(node.to_string(), Style::Bold),
            group.group.into(),
            age(group.age_ms.map(Duration::from_millis)),
            age(group.worst_age_ms.map(Duration::from_millis)),
            age(group.probe_us.map(Duration::from_micros)),
            match group.snapshot_index {
                0 => "-".into(),
                n => n.into(),
            },
            group.level.into(),
        ]);
    }
    table
}

/// The column of the zones in the table of nodes, if there are any.
const ZONE: usize = 4;

fn nodes(answers: &[NodeAnswer]) -> Table {
    let mut columns = vec![
        ("NODE", Align::Right),
        ("VERSION", Align::Left),
        ("UP", Align::Right),
        ("DISK", Align::Right),
        // Last, because a host name may be long.
        ("ADDRESS", Align::Left),
    ];
    let has_zones = answered(answers).any(|status| !status.zone.is_empty());
    if has_zones {
        columns.insert(ZONE, ("ZONE", Align::Left));
    }
    let mut table = Table::new(&columns);
    for status in answered(answers) {
        let disk = status.disk.as_ref().map_or(0, |d| d.log_bytes.saturating_add(d.state_bytes));
        let mut cells = vec![
            Cell::styled(status.node_id.to_string(), Style::Bold),
            status.version.as_str().into(),
            units::duration(Duration::from_millis(status.uptime_ms)).into(),
            units::bytes(disk).into(),
            sdk::short(&status.client_address).into(),
        ];
        if has_zones {
            let zone = if status.zone.is_empty() { "-" } else { &status.zone };
            cells.insert(ZONE, zone.into());
        }
        table.row(cells);
    }
    table
}

/// An age or the duration of a probe, if known.
fn age(age: Option<Duration>) -> Cell {
    age.map_or("-".into(), |age| units::duration(age).into())
}

#[cfg(test)]
mod tests {
    use super::{
        super::{
            problems,
            tests::{down, up},
        },
        *,
    };

    #[test]
    fn a_row_for_each_replica_and_each_silent_node() {
        let two = [(Role::Leader, 1200, 1200), (Role::Follower, 7, 7)];
        let answers =
            [up(1, &two), up(2, &[(Role::Follower, 1190, 1150), (Role::Leader, 8, 8)]), down(3)];
        let want = "\
NODE  GROUP  ROLE      TERM  LAST  COMMIT  APPLIED  LAG  LEADER
   1      0  leader       3  1200    1200     1200    0       1
   1      1  follower     3     7       7        7    1       1
   2      0  follower     3  1190    1190     1150   50       1
   2      1  leader       3     8       8        8    0       1
   -  127.0.0.1:7103: connection refused

NODE  GROUP      AGE   WORST   PROBE  SNAPSHOT  LEVEL
   1      0  35.0 ms  1.25 s  480 µs         -      1
   1      1  35.0 ms       -  480 µs         -      1
   2      0  35.0 ms       -  480 µs         -      1
   2      1  35.0 ms  1.25 s  480 µs         -      1

NODE  VERSION      UP      DISK  ADDRESS
   1  0.1.0    1m 40s  2.00 MiB  127.0.0.1:7101
   2  0.1.0    1m 40s  2.00 MiB  127.0.0.1:7102
";
        assert_eq!(text(&answers, false, false), want);
        assert_eq!(problems(&answers), ["1 of 3 nodes did not answer"]);
    }

    #[test]
    fn the_address_of_a_former_node_gets_advice() {
        let (leads, follows) = ([(Role::Leader, 7, 7)], [(Role::Follower, 7, 7)]);
        let answers = [up(1, &leads), up(2, &follows), up(3, &follows), down(4)];
        assert!(problems(&answers)[1].starts_with("all members answered"));
    }

    #[test]
    fn zones_are_shown_where_there_are_any() {
        let follower = [(Role::Follower, 1, 1)];
        let mut answers = [up(1, &follower), up(2, &follower)];
        answers[0].status.as_mut().unwrap().zone = "eu-central-1a".into();
        let want = "
NODE  VERSION      UP      DISK  ZONE           ADDRESS
   1  0.1.0    1m 40s  2.00 MiB  eu-central-1a  127.0.0.1:7101
   2  0.1.0    1m 40s  2.00 MiB  -              127.0.0.1:7102
";
        let text = text(&answers, false, false);
        assert!(text.ends_with(want), "{text}");
    }

    /// Also with large numbers, in 80 columns.
    #[test]
    fn the_tables_fit_a_terminal() {
        let billions = 9_876_543_210;
        let groups = [
            (Role::Candidate, billions, billions - 1000),
            (Role::Follower, billions, billions),
            (Role::Leader, billions, billions),
        ];
        let mut answers: Vec<_> = (1..=5).map(|id| up(id, &groups)).collect();
        for status in answers.iter_mut().filter_map(|a| a.status.as_mut().ok()) {
            status.client_address = "http://192.168.100.100:17101".into();
            status.zone = "eu-central-1a".into();
            for group in &mut status.groups {
                (group.term, group.snapshot_index) = (1234, billions);
                group.voters = (1..=5).collect();
            }
        }
        let text = text(&answers, false, false);
        let widest = text.lines().map(|line| line.chars().count()).max();
        assert!(widest <= Some(80), "{widest:?}\n{text}");
        // As scripts do.
        let leaders = text.lines().filter(|l| l.split_whitespace().nth(2) == Some("leader"));
        assert_eq!(leaders.count(), 5, "{text}");
    }

    #[test]
    fn the_nodes_that_hold_a_level_back() {
        let mut answers = [up(1, &[(Role::Leader, 5, 5)]), up(2, &[(Role::Follower, 5, 5)])];
        for status in answers.iter_mut().filter_map(|a| a.status.as_mut().ok()) {
            status.supported_level = 2;
            let group = &mut status.groups[0];
            group.level = 1;
            let held = |node_id, version: &str, hold| quorate_proto::admin::v1::HeldBackBy {
                node_id,
                version: version.into(),
                hold,
                ..Default::default()
            };
            group.held_back_by =
                vec![held(2, "0.1.0", false), held(3, "", false), held(4, "0.2.0", true)];
        }
        let text = text(&answers, false, false);
        let want = "\ngroup 0: format level 1 of 2: node 2 runs 0.1.0, node 3 does not answer, \
                    node 4 runs 0.2.0 and has upgrade.hold\n";
        assert!(text.ends_with(want), "{text}");
    }

    #[test]
    fn ports_that_are_open_to_everyone() {
        let follower = [(Role::Follower, 1, 1)];
        let mut answers = [up(1, &follower), up(2, &follower), up(3, &follower)];
        let port = |port: &str, anonymous| quorate_proto::admin::v1::OpenPort {
            port: port.into(),
            plaintext: true,
            anonymous,
        };
        let ports = [
            vec![port("client", true), port("peer", false)],
            vec![port("client", true)],
            vec![port("client", false)],
        ];
        for (answer, ports) in answers.iter_mut().zip(ports) {
            answer.status.as_mut().unwrap().open_ports = ports;
        }
        let want = "
client port of node 3: open to everyone who can reach it (no TLS)
client port of nodes 1, 2: open to everyone who can reach it (no TLS, no principals)
peer port of node 1: open to everyone who can reach it (no TLS)
";
        let text = text(&answers, false, false);
        assert!(text.ends_with(want), "{text}");
    }

    #[test]
    fn a_removed_node_is_not_a_follower() {
        let answers = [up(1, &[(Role::Leader, 5, 5)]), up(4, &[(Role::Follower, 5, 5)])];
        let text = text(&answers, false, false);
        assert!(text.contains("non-member") && !text.contains("follower"), "{text}");
    }

    #[test]
    fn members_that_were_not_asked() {
        let follower = [(Role::Follower, 1, 1)];
        assert_eq!(not_asked(&[up(2, &follower)]), [1, 3]);
        assert_eq!(not_asked(&[up(2, &follower), down(1)]), [0; 0]);
        assert_eq!(not_asked(&[up(1, &follower), up(2, &follower), up(3, &follower)]), [0; 0]);
    }
}
