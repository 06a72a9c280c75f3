//! The state of the cluster in a sentence or two: first the cause, then its effect on appends.

use std::collections::BTreeSet;

use serde::Serialize;

use crate::{alarms::alarm::AlarmKind, disk::full, member::NodeId, observe::health::ShownAlarm};

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Verdict {
    /// `well`, `warning` or `critical`.
    pub level: &'static str,
    pub text: String,
}

/// A group, as far as its members answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Group {
    pub number: u32,
    /// False for group 0 of a cluster with placement.
    pub has_logs: bool,
    pub voters: usize,
    /// The voters that it should have.
    pub wanted: usize,
    /// Voters that answer.
    pub up: usize,
    /// Those of them that have not caught up, and the first of these.
    pub behind: usize,
    pub first_behind: Option<NodeId>,
    pub has_leader: bool,
    /// Voters that answer, and whose disks are full.
    pub full: usize,
    pub leader_is_full: bool,
}

impl Group {
    fn lacks_space(self) -> bool {
        self.has_logs && full::refuses_appends(self.leader_is_full, self.full, self.voters)
    }

    /// Voters that may still fail; `None`: too many are already down.
    fn spare(self) -> Option<usize> {
        self.up.checked_sub(self.voters / 2 + 1)
    }
}

/// A member that does not answer, and since when.
pub(super) type Missing = (NodeId, Option<u64>);

fn since(now_ms: u64, at_ms: u64) -> String {
    const DAY: u64 = 86_400_000;
    let (minute, days) = (at_ms / 60_000 % 1440, now_ms.saturating_sub(at_ms) / DAY);
    match days {
        0 => format!("since {:02}:{:02} UTC", minute / 60, minute % 60),
        1 => "for a day".to_owned(),
        days => format!("for {days} days"),
    }
}

fn down(now_ms: u64, missing: &[Missing]) -> String {
    if missing.len() > 2 {
        return format!("{} nodes are down", missing.len());
    }
    let each = missing.iter().map(|(node, at)| match at {
        Some(at) => format!("node {node} has been down {}", since(now_ms, *at)),
        None => format!("node {node} does not answer"),
    });
    each.collect::<Vec<_>>().join(", ")
}

/// The nodes whose disks are full, in order.
pub(super) fn full_nodes(alarms: &[ShownAlarm]) -> BTreeSet<NodeId> {
    let full = alarms.iter().filter(|alarm| alarm.name == AlarmKind::DiskFull.name());
    full.filter_map(|alarm| alarm.node).collect()
}

pub(super) fn is_stalled(alarms: &[ShownAlarm], node: NodeId) -> bool {
    alarms
        .iter()
        .any(|alarm| alarm.name == AlarmKind::DiskStalled.name() && alarm.node == Some(node))
}

fn full_disks(alarms: &[ShownAlarm]) -> String {
    let nodes: Vec<String> = full_nodes(alarms).iter().map(NodeId::to_string).collect();
    match nodes.as_slice() {
        [node] => format!("the disk of node {node} is full"),
        nodes => format!("the disks of nodes {} are full", nodes.join(", ")),
    }
}

/// Capitalizes a cause and adds its effect.
fn because(level: &'static str, cause: &str, effect: &str) -> Verdict {
    let mut text = format!("{cause}{effect}");
    text[..1].make_ascii_uppercase();
    Verdict { level, text }
}

/// The verdict when nodes are down or behind. `spare` more may fail; `None`: the majority needs one of them.
fn degraded(cause: &str, spare: Option<usize>) -> Verdict {
    let effect = match spare {
        None => return because("critical", cause, ", so appends may stall."),
        Some(0) => "but one more loss stops them".to_owned(),
        Some(1) => "and can survive the loss of one more node".to_owned(),
        Some(spare) => format!("and can survive the loss of {spare} more nodes"),
    };
    because("warning", cause, &format!(". Appends work, {effect}."))
}

/// The verdict on the groups. It also names a broken link, which their states may not show.
pub(super) fn summarize(
    now_ms: u64,
    groups: &[Group],
    missing: &[Missing],
    alarms: &[ShownAlarm],
) -> Verdict {
    let mut verdict = of_groups(now_ms, groups, missing, alarms);
    let is_link = |alarm: &&ShownAlarm| {
        alarm.name == AlarmKind::NodeDown.name()
            && missing.iter().all(|(node, _)| alarm.node != Some(*node))
    };
    if let Some(link) = alarms.iter().find(is_link)
        && !verdict.text.contains(&link.text)
    {
        verdict.text = format!("{} {}", link.text, verdict.text);
    }
    verdict
}

/// The verdict for all groups is that of the worst one.
fn of_groups(now_ms: u64, groups: &[Group], missing: &[Missing], alarms: &[ShownAlarm]) -> Verdict {
    let say = |level, text| Verdict { level, text };
    let Some(worst) = groups.iter().min_by_key(|group| (group.spare(), group.has_leader)) else {
        let text = "This node is in no cluster yet. It is waiting for all initial nodes to be up.";
        return say("warning", text.to_owned());
    };
    let is_failing =
        |group: &Group| group.spare().is_none() || !group.has_leader || group.lacks_space();
    let with_logs = || groups.iter().filter(|group| group.has_logs);
    let failed = with_logs().filter(|group| is_failing(group)).count();
    let appends_fail = match with_logs().count() {
        all if failed < all => format!(", so appends to {failed} of {all} groups fail."),
        _ => ", so appends fail.".to_owned(),
    };
    if let Some(lost) =
        with_logs().filter(|group| group.spare().is_none()).min_by_key(|group| group.up)
    {
        let gone = lost.voters - lost.up;
        let verb = if gone == 1 { "is" } else { "are" };
        // Nodes that are up may lack a replica.
        let cause = if gone == 0 || missing.is_empty() {
            format!("group {} has no majority", lost.number)
        } else if groups.iter().all(|group| group.has_logs) {
            format!("{gone} of {} nodes {verb} down", lost.voters)
        } else {
            down(now_ms, missing)
        };
        return because("critical", &cause, &appends_fail);
    }
    if groups.iter().any(|group| group.lacks_space()) {
        return because("critical", &full_disks(alarms), &appends_fail);
    }
    let and_down = |cause: String| match missing {
        [] => cause,
        _ => format!("{} and {cause}", down(now_ms, missing)),
    };
    if failed > 0 {
        let cause = and_down("no leader has been elected yet".to_owned());
        return because("critical", &cause, &appends_fail);
    }
    if let Some(first) = groups.iter().find(|group| is_failing(group)) {
        let cause = and_down(format!("group {} has no leader", first.number));
        return because(
            "critical",
            &cause,
            ", so no replica can move, and calls that need a principal may fail.",
        );
    }
    let spare = worst.spare().expect("invariant: a group without a majority is failing");
    // The majority needs a full follower, which stores entries only until its reserve is used up.
    if groups.iter().any(|group| group.spare() < Some(group.full)) && !missing.is_empty() {
        return degraded(&and_down(full_disks(alarms)), None);
    }
    if let Some(stall) = alarms.iter().find(|alarm| alarm.name == AlarmKind::CommitsStalled.name())
    {
        return say("critical", stall.text.clone());
    }
    let late = groups.iter().filter(|group| group.behind > 0);
    let late = late
        .map(|group| (group.spare().and_then(|n| n.checked_sub(group.behind)), group.first_behind));
    if let Some((left, Some(node))) = late.min() {
        let cause = and_down(match is_stalled(alarms, node) {
            true => format!("the disk of node {node} is stalled"),
            false => format!("node {node} has not caught up"),
        });
        return degraded(&cause, left.map(|left| left.min(spare)));
    }
    if !missing.is_empty() {
        return degraded(&down(now_ms, missing), Some(spare));
    }
    if let Some(short) =
        groups.iter().filter(|group| group.up < group.wanted).min_by_key(|group| group.up)
    {
        let cause =
            format!("group {} has only {} of {} voters up", short.number, short.up, short.wanted);
        return degraded(&cause, Some(spare));
    }
    let rest = match (worst.voters, spare) {
        (1, _) => "There is only one node: if it fails, appends stop.".to_owned(),
        (_, 0) => "All nodes are needed: if one fails, appends stop.".to_owned(),
        (_, 1) => "The cluster can survive the loss of one node.".to_owned(),
        (_, spare) => format!("The cluster can survive the loss of {spare} nodes."),
    };
    match alarms {
        [] => say("well", format!("All is well. {rest}")),
        [first, others @ ..] => {
            let more = match others.len() {
                0 => String::new(),
                1 => " There is one more alarm.".to_owned(),
                n => format!(" There are {n} more alarms."),
            };
            // The logs of a link may be read-only here, or may be waiting for their mirror.
            let link = alarms.iter().any(|alarm| alarm.name == AlarmKind::LinkBehind.name());
            let which = if link { " to logs without a link" } else { "" };
            say(first.level, format!("{} Appends{which} work.{more}", first.text))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(voters: usize, up: usize) -> Group {
        Group {
            number: 1,
            has_logs: true,
            wanted: voters,
            voters,
            up,
            behind: 0,
            first_behind: None,
            has_leader: true,
            full: 0,
            leader_is_full: false,
        }
    }

    fn alarm(text: &str) -> ShownAlarm {
        ShownAlarm {
            name: "disk_filling".into(),
            level: "warning",
            since_ms: 0,
            node: Some(1),
            group: None,
            text: text.into(),
            action: "Free disk space.".into(),
        }
    }

    #[test]
    fn the_answer_is_in_words() {
        const NOW: u64 = 1_766_400_000_000; // 10:40 UTC
        let led = |group| Group { has_leader: false, ..group };
        let minutes = |n: u64| Some(NOW - n * 60_000);
        let filling = [alarm("The disk fills."), alarm("Another.")];
        let full = [ShownAlarm { name: "disk_full".into(), level: "critical", ..alarm("Full.") }];
        let link = [ShownAlarm { name: "link_behind".into(), ..alarm("Behind.") }];
        let one_full = |group| Group { full: 1, ..group };
        type Case<'a> = (&'a [Group], &'a [Missing], &'a [ShownAlarm], &'a str, &'a str);
        let table: &[Case<'_>] = &[
            (
                &[group(3, 3)],
                &[],
                &[],
                "well",
                "All is well. The cluster can survive the loss of one node.",
            ),
            (&[one_full(group(3, 3))], &[], &full, "critical", "Full. Appends work."),
            (&[group(3, 3)], &[], &link, "warning", "Behind. Appends to logs without a link work."),
            (
                &[one_full(group(3, 3)), Group { leader_is_full: true, ..one_full(group(3, 3)) }],
                &[],
                &full,
                "critical",
                "The disk of node 1 is full, so appends to 1 of 2 groups fail.",
            ),
            (
                &[one_full(group(3, 2))],
                &[(3, None)],
                &full,
                "critical",
                "Node 3 does not answer and the disk of node 1 is full, so appends may stall.",
            ),
            (
                &[Group { behind: 1, first_behind: Some(3), ..group(3, 3) }],
                &[],
                &[],
                "warning",
                "Node 3 has not caught up. Appends work, but one more loss stops them.",
            ),
            (
                &[group(5, 5)],
                &[],
                &[],
                "well",
                "All is well. The cluster can survive the loss of 2 nodes.",
            ),
            (
                &[group(1, 1)],
                &[],
                &[],
                "well",
                "All is well. There is only one node: if it fails, appends stop.",
            ),
            (
                &[group(2, 2)],
                &[],
                &[],
                "well",
                "All is well. All nodes are needed: if one fails, appends stop.",
            ),
            (
                &[group(3, 2)],
                &[(3, minutes(38))],
                &[],
                "warning",
                "Node 3 has been down since 10:02 UTC. Appends work, but one more loss stops them.",
            ),
            (
                &[group(5, 4)],
                &[(5, minutes(3 * 1440))],
                &[],
                "warning",
                "Node 5 has been down for 3 days. Appends work, and can survive the loss of one more node.",
            ),
            (
                &[group(3, 1)],
                &[(2, None), (3, None)],
                &[],
                "critical",
                "2 of 3 nodes are down, so appends fail.",
            ),
            (
                &[group(3, 3), led(group(3, 3))],
                &[],
                &[],
                "critical",
                "No leader has been elected yet, so appends to 1 of 2 groups fail.",
            ),
            (
                &[group(3, 3)],
                &[],
                &filling,
                "warning",
                "The disk fills. Appends work. There is one more alarm.",
            ),
            (
                &[],
                &[],
                &[],
                "warning",
                "This node is in no cluster yet. It is waiting for all initial nodes to be up.",
            ),
        ];
        for (groups, missing, alarms, level, text) in table {
            let verdict = summarize(NOW, groups, missing, alarms);
            assert_eq!((verdict.level, verdict.text.as_str()), (*level, *text));
        }
    }

    #[test]
    fn with_placement_the_worst_group_decides() {
        let first = |up| Group { number: 0, has_logs: false, wanted: 3, ..group(5, up) };
        let text = |first, second, down| {
            let missing: Vec<Missing> = (1..=down).map(|node| (node, None)).collect();
            summarize(0, &[first, second, group(3, 3)], &missing, &[]).text
        };
        let of_three = |voters| Group { wanted: 3, ..group(voters, voters) };
        assert_eq!(
            text(first(5), of_three(4), 0),
            "All is well. The cluster can survive the loss of one node."
        );
        assert_eq!(
            text(first(5), of_three(2), 0),
            "Group 1 has only 2 of 3 voters up. Appends work, but one more loss stops them."
        );
        assert_eq!(
            text(first(5), group(3, 0), 3),
            "3 nodes are down, so appends to 1 of 2 groups fail."
        );
        assert!(
            text(first(2), group(3, 3), 3)
                .starts_with("3 nodes are down and group 0 has no leader")
        );
    }

    #[test]
    fn broken_links_and_stalled_commits_are_named() {
        let link = [ShownAlarm { name: "node_down".into(), ..alarm("No link.") }];
        assert_eq!(summarize(0, &[group(3, 3)], &[], &link).text, "No link. Appends work.");
        let late = Group { behind: 1, first_behind: Some(1), ..group(3, 3) };
        let text = summarize(0, &[late], &[], &link).text;
        assert!(text.starts_with("No link. Node 1 has not caught up."), "{text}");

        let stall = [ShownAlarm { name: "commits_stalled".into(), ..alarm("No commits.") }];
        let expected = Verdict { level: "critical", text: "No commits.".to_owned() };
        assert_eq!(summarize(0, &[late], &[], &stall), expected);
    }
}
