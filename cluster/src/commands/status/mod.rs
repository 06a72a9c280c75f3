//! `quorate status`.

mod alarms;
mod document;
pub(super) mod groups;
mod links;
#[cfg(test)]
mod placement_tests;
mod protection;
mod services;
mod table;

use std::io::IsTerminal;

use document::Document;
use quorate_client::{Client, GroupStatus, StatusResponse};
use quorate_kit::{
    exit::{Exit, Failure},
    options::Global,
    output::Output,
    sdk, target,
};
use quorate_proto::{
    alarms::{joined, unreached},
    v1::Role,
};

use super::nodes::{self, NodeAnswer, answered};
use crate::args::StatusArgs;

/// Clears the terminal, including its scrollback.
const CLEAR: &str = "\x1b[2J\x1b[3J\x1b[H";

/// Runs `quorate status`.
///
/// # Errors
/// Stdout can't be written to.
pub async fn run(args: &StatusArgs, global: &Global, output: Output) -> Result<Exit, Failure> {
    let client = sdk::client(global)?;
    let Some(interval) = args.watch else { return once(&client, args, output, "").await };
    let clear = std::io::stdout().is_terminal() && !output.is_json();
    loop {
        once(&client, args, output, if clear { CLEAR } else { "" }).await?;
        tokio::time::sleep(interval).await;
    }
}

async fn once(
    client: &Client,
    args: &StatusArgs,
    output: Output,
    before: &str,
) -> Result<Exit, Failure> {
    let answers = nodes::ask_all_briefly(client).await;
    let problems = problems(&answers);
    output.answer_verbatim(&Document::of(&answers), || {
        let lines = problems.iter().map(|line| format!("! {line}\n"));
        let alarms = joined(answered(&answers));
        let nodes = groups::text(&answers) + &table::text(&answers, args.all, output.color);
        let advice: String = lines.chain(alarms::lines(&alarms)).collect();
        // The services' own text is no advice, so nothing in it is completed as a command.
        before.to_owned()
            + &target::qualify(&nodes)
            + &services::text(&answers, output.color)
            + &protection::text(&answers, output.color)
            + &target::qualify(&advice)
    })?;
    Ok(if problems.is_empty() { Exit::Ok } else { Exit::Refused })
}

/// The problems, one per line.
fn problems(answers: &[NodeAnswer]) -> Vec<String> {
    let mut lines = Vec::new();
    let failed = answers.iter().filter_map(|answer| answer.status.as_ref().err());
    let (refused, silent): (Vec<_>, Vec<_>) = failed.partition(|error| nodes::is_refusal(error));
    if !silent.is_empty() {
        lines.push(format!("{} of {} nodes did not answer", silent.len(), answers.len()));
        lines.extend(nodes::stale_endpoints(answers).map(str::to_owned));
    }
    if !refused.is_empty() {
        lines.push(format!(
            "{} of {} nodes answer, but don't show you their status: ask an operator to run this command, or \
             name a certificate (--certificate, --tls-key) or a token (--token-file) that may observe",
            refused.len(),
            answers.len()
        ));
    }
    let up: Vec<&StatusResponse> = answered(answers).collect();
    for status in up.iter().filter(|s| !s.out_of_service.is_empty()) {
        let reason = &status.out_of_service;
        lines.push(format!("node {} is out of service: {reason}", status.node_id));
    }
    for status in &up {
        if status.forward.as_ref().is_some_and(|f| f.breaker_open) {
            let id = status.node_id;
            lines.push(format!(
                "node {id} has stopped forwarding reads, because the last ones failed"
            ));
        }
    }
    lines.extend(up.iter().filter_map(|status| broken_links(status, answers)));
    let mut clusters: Vec<&[u8]> = up.iter().map(|s| &s.cluster_id[..]).collect();
    clusters.sort_unstable();
    clusters.dedup();
    if clusters.len() > 1 {
        lines.push(format!("these nodes belong to {} different clusters", clusters.len()));
    }
    lines.extend(groups::problems(answers));
    lines.extend(alarms::problem(&joined(answered(answers))));
    // With placement, a node deletes a replica shortly after its group has removed it.
    let is_moved = |group: &GroupStatus| group.group != 0 && nodes::placement(answers).is_some();
    for status in &up {
        let outside =
            status.groups.iter().filter(|g| !is_moved(g) && !is_member(status.node_id, g, answers));
        let outside: Vec<String> = outside.map(|g| g.group.to_string()).collect();
        if !outside.is_empty() {
            lines.push(format!(
                "node {} is not a member of group {}: if it is new, add it; if it was removed, stop it",
                status.node_id,
                outside.join(", ")
            ));
        }
    }
    lines
}

/// Names the nodes that have answered this command, but don't answer the node with this `status`.
fn broken_links(status: &StatusResponse, answers: &[NodeAnswer]) -> Option<String> {
    let others: Vec<String> =
        unreached(status, answered(answers)).iter().map(u64::to_string).collect();
    let noun = if others.len() == 1 { "node" } else { "nodes" };
    (!others.is_empty()).then(|| {
        format!(
            "node {} can't reach {noun} {}: check the network and the firewalls between their peer ports",
            status.node_id,
            others.join(", ")
        )
    })
}

/// Whether `node` is a member of `group`, according to the group's leader: a removed node may not know.
/// True if no leader answered.
fn is_member(node: u64, group: &GroupStatus, answers: &[NodeAnswer]) -> bool {
    let all = answered(answers).flat_map(|s| &s.groups);
    let leader = all.filter(|g| g.group == group.group && leads(g)).max_by_key(|g| g.term);
    leader.is_none_or(|leader| leader.voters.iter().chain(&leader.learners).any(|id| *id == node))
}

fn leads(group: &GroupStatus) -> bool {
    group.role() == Role::Leader
}

/// How many committed entries a replica has not applied. The commit index is the highest that any node
/// knows, as a follower learns it later.
fn lag(group: &GroupStatus, answers: &[NodeAnswer]) -> u64 {
    let all = answered(answers).flat_map(|s| &s.groups);
    let committed = all.filter(|g| g.group == group.group).map(|g| g.commit_index).max();
    committed.unwrap_or(0).saturating_sub(group.applied_index)
}

#[cfg(test)]
mod tests {
    use quorate_client::{DiskStatus, Endpoint, Error};
    use quorate_proto::{
        admin::v1::ForwardStatus,
        v1::{ErrorDetail, LeaderHint},
    };

    use super::*;

    pub fn up(id: u64, groups: &[(Role, u64, u64)]) -> NodeAnswer {
        let address = format!("http://127.0.0.1:{}", 7100 + id);
        let group = |(i, &(role, commit, applied)): (usize, &(Role, u64, u64))| GroupStatus {
            group: i as u32,
            role: role.into(),
            term: 3,
            level: 1,
            leader: Some(LeaderHint {
                node_id: 1,
                address: "http://127.0.0.1:7101".into(),
                term: 3,
                ..Default::default()
            }),
            last_log_index: commit,
            commit_index: commit,
            applied_index: applied,
            voters: vec![1, 2, 3],
            age_ms: Some(35),
            worst_age_ms: (role == Role::Leader).then_some(1250),
            probe_us: Some(480),
            ..Default::default()
        };
        let status = StatusResponse {
            node_id: id,
            client_address: address.clone(),
            version: "0.1.0".into(),
            uptime_ms: 100_000,
            groups: groups.iter().enumerate().map(group).collect(),
            disk: Some(DiskStatus {
                log_bytes: 1 << 20,
                state_bytes: 1 << 20,
                ..Default::default()
            }),
            ..Default::default()
        };
        NodeAnswer { endpoint: Endpoint::new(&address).unwrap(), status: Ok(status) }
    }

    pub fn down(id: u64) -> NodeAnswer {
        let message = "connection refused".into();
        NodeAnswer {
            endpoint: Endpoint::new(&format!("127.0.0.1:{}", 7100 + id)).unwrap(),
            status: Err(Error::from_detail(ErrorDetail { message, ..Default::default() })),
        }
    }

    #[test]
    fn a_critical_alarm_is_a_problem_and_a_warning_is_not() {
        let with_alarm = |name: &str, critical| {
            let mut node = up(1, &[(Role::Leader, 1, 1)]);
            let alarm = quorate_proto::admin::v1::Alarm {
                name: name.to_owned(),
                critical,
                ..Default::default()
            };
            node.status.as_mut().unwrap().alarms.push(alarm);
            problems(&[node])
        };
        assert_eq!(with_alarm("disk_full", true), ["critical alarms are raised: disk_full"]);
        assert_eq!(with_alarm("disk_filling", false), [""; 0]);
    }

    #[test]
    fn a_group_that_no_node_can_open_is_a_problem() {
        use quorate_proto::admin::v1::{DamageReport, ScrubStatus};
        let mut node = up(1, &[(Role::Leader, 1, 1)]);
        let damage = vec![DamageReport { group: Some(1), ..Default::default() }];
        node.status.as_mut().unwrap().scrub = Some(ScrubStatus { damage, ..Default::default() });
        assert_eq!(problems(&[node]), ["group 1 has no leader among the nodes that answered"]);
    }

    #[test]
    fn a_broken_link_is_named_unless_its_far_end_has_just_started() {
        let follower = [(Role::Follower, 1, 1)];
        let mut answers = [up(1, &[(Role::Leader, 1, 1)]), up(2, &follower), up(3, &follower)];
        let silent = quorate_proto::admin::v1::Alarm {
            name: "node_down".to_owned(),
            node_id: 3,
            ..Default::default()
        };
        answers[1].status.as_mut().unwrap().alarms.push(silent);
        let found = problems(&answers);
        assert!(
            found.len() == 1 && found[0].starts_with("node 2 can't reach node 3:"),
            "{found:?}"
        );
        answers[2].status.as_mut().unwrap().uptime_ms = 500;
        assert_eq!(problems(&answers), [""; 0]);
    }

    #[test]
    fn problems_are_listed() {
        let followers = [(Role::Follower, 1, 1)];
        assert_eq!(problems(&[up(1, &[(Role::Leader, 1, 1)]), up(2, &followers)]), [""; 0]);
        assert_eq!(
            problems(&[up(1, &followers), up(2, &followers)]),
            ["group 0 has no leader among the nodes that answered"]
        );
        let mut wary = up(1, &[(Role::Leader, 1, 1)]);
        let forward = ForwardStatus { breaker_open: true, ..Default::default() };
        wary.status.as_mut().unwrap().forward = Some(forward);
        assert_eq!(
            problems(&[wary]),
            ["node 1 has stopped forwarding reads, because the last ones failed"]
        );
        assert_eq!(
            problems(&[up(1, &[(Role::Leader, 1, 1)]), up(4, &followers)]),
            ["node 4 is not a member of group 0: if it is new, add it; if it was removed, stop it"]
        );
        let mut sick = up(1, &[(Role::Leader, 1, 1)]);
        let mut foreign = up(2, &followers);
        sick.status.as_mut().unwrap().out_of_service = "disk is full".into();
        foreign.status.as_mut().unwrap().cluster_id = vec![1].into();
        assert_eq!(
            problems(&[sick, foreign]),
            [
                "node 1 is out of service: disk is full",
                "these nodes belong to 2 different clusters"
            ]
        );
    }
}
