//! `quorate member`: the nodes of the cluster.
//!
//! A command has its change recorded in group 0 as the members' goals ([`goals`]), and waits while the
//! cluster carries it out. With placement, it watches the moves ([`placed`]).

mod drain;
mod goals;
mod groups;
mod lead;
mod placed;
mod remove;
mod strays;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use quorate_client::{ErrorKind, Member};
use quorate_kit::{
    exit::Failure,
    options::Global,
    output::{Align, Cell, Output, Style, Table},
    sdk,
};
use quorate_proto::admin::v1::NewMember;
use serde::Serialize;

use self::goals::Wanted;
pub(super) use self::groups::{Group, Polled};
use super::nodes;
use crate::args::{AddArgs, MemberCommand, ReplaceArgs};

/// Runs the command.
///
/// # Errors
/// The cluster refuses it, or a group has no leader.
pub async fn run(command: &MemberCommand, global: &Global, output: Output) -> Result<(), Failure> {
    if matches!(command, MemberCommand::Add(_) | MemberCommand::Replace(_)) {
        let first = groups(global, output).await?.swap_remove(0);
        if first.leader().await?.placement.is_some() {
            return placed::run(command, &first, global, output).await;
        }
    }
    match command {
        MemberCommand::List(_) => list(global, output).await,
        MemberCommand::Add(args) => add(args, global, output).await,
        MemberCommand::Remove(args) => remove::run(args, global, output).await,
        MemberCommand::Replace(args) => replace(args, global, output).await,
        MemberCommand::Lead(args) => lead::run(args, global, output).await,
        MemberCommand::Drain(args) => drain::run(args, global, output).await,
    }
}

/// All groups of the cluster.
pub(super) async fn groups(global: &Global, output: Output) -> Result<Vec<Group>, Failure> {
    let client = sdk::client(global)?;
    let answers = nodes::ask_all(&client).await;
    let numbers = nodes::groups(&answers);
    if numbers.is_empty() {
        return Err(nodes::no_answer(&answers));
    }
    let timeout = global.timeout();
    Ok(numbers.into_iter().map(|n| Group::new(n, client.clone(), timeout, output)).collect())
}

#[derive(Serialize)]
struct Row {
    group: u32,
    node: u64,
    /// Empty if it has joined in another way.
    name: String,
    voter: bool,
    leader: bool,
    peer: String,
    client: String,
}

#[derive(Serialize)]
struct Document {
    /// Groups in which a change is not finished.
    changing: Vec<u32>,
    members: Vec<Row>,
}

async fn list(global: &Global, output: Output) -> Result<(), Failure> {
    let mut document = Document { changing: Vec::new(), members: Vec::new() };
    let mut names = BTreeMap::new();
    for group in groups(global, output).await? {
        let leader = group.leader().await?;
        if leader.members.changing {
            document.changing.push(group.number);
        }
        // Group 0 comes first, and only its list has the names.
        for member in leader.members.nodes.iter().filter(|member| !member.name.is_empty()) {
            names.insert(member.node_id, member.name.clone());
        }
        document.members.extend(leader.members.nodes.into_iter().map(|member| Row {
            group: group.number,
            node: member.node_id,
            name: names.get(&member.node_id).cloned().unwrap_or_default(),
            voter: member.voter,
            leader: member.node_id == leader.id,
            peer: member.peer_address,
            client: member.client_address,
        }));
        if leader.placement.is_some() {
            output.remark("every node is in group 0, and at most five vote there; quorate placement shows the other groups");
            break;
        }
        if group.number == 0 {
            goals::remark_on_open_goals(&leader.admin, output).await;
        }
    }
    output.answer(&document, || text(&document, output.color))
}

fn text(document: &Document, color: bool) -> String {
    let mut table = Table::new(&[
        ("GROUP", Align::Right),
        ("NODE", Align::Right),
        ("NAME", Align::Left),
        ("ROLE", Align::Left),
        ("PEER ADDRESS", Align::Left),
        ("CLIENT ADDRESS", Align::Left),
    ]);
    for row in &document.members {
        let role = match (row.leader, row.voter) {
            (true, _) => Cell::styled("leader", Style::Good),
            (false, true) => Cell::from("voter"),
            (false, false) => Cell::styled("learner", Style::Dim),
        };
        table.row(vec![
            row.group.into(),
            row.node.into(),
            if row.name.is_empty() { "-".into() } else { (&row.name).into() },
            role,
            (&row.peer).into(),
            (&row.client).into(),
        ]);
    }
    let mut text = table.render(color);
    for group in &document.changing {
        text += &format!("! group {group}: a change is not finished; run its command again\n");
    }
    text
}

fn voter(node_id: u64, peer: &str, client: &str) -> NewMember {
    let peer_address = peer.to_owned();
    let client_address = client.to_owned();
    NewMember { node_id, peer_address, client_address, ..NewMember::default() }
}

fn addition(args: &AddArgs) -> Wanted {
    let new = NewMember {
        read_replica: args.learner,
        ..voter(args.id, &args.node.peer, &args.node.client)
    };
    Wanted { add: Some(new), remove: Vec::new(), within: args.node.catch_up_timeout }
}

async fn add(args: &AddArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let groups = groups(global, output).await?;
    let groups = addition(args).carry_out(&groups).await?;
    let what = if args.learner { "a learner" } else { "a voter" };
    done(output, args.id, &groups, &format!("is now {what} in"))
}

/// The nodes of each group, including learners.
async fn members(groups: &[Group]) -> Result<Vec<Vec<Member>>, Failure> {
    let mut members = Vec::new();
    for group in groups {
        members.push(group.leader().await?.members.nodes);
    }
    Ok(members)
}

fn is_in(node: u64) -> impl Fn(&Vec<Member>) -> bool {
    move |group| group.iter().any(|member| member.node_id == node)
}

/// The failure for a node that is in no group.
fn no_such_member(node: u64, members: &[Vec<Member>]) -> Failure {
    let ids: BTreeSet<u64> = members.iter().flatten().map(|member| member.node_id).collect();
    let ids: Vec<String> = ids.iter().map(u64::to_string).collect();
    Failure::refused(format!("the cluster has no node {node}; nothing was changed"))
        .advise(format!("its nodes are {} (quorate member list)", ids.join(", ")))
}

async fn replace(args: &ReplaceArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let (Some(new), Some(peer), Some(client)) = (args.new, &args.peer, &args.client) else {
        return give_place(args, global, output).await;
    };
    if args.old == new {
        return Err(Failure::usage("a node can't replace itself")
            .advise("use a new id for the new node, one that was never used"));
    }
    let groups = groups(global, output).await?;
    // If everything was done by an earlier run, this does nothing.
    let members = members(&groups).await?;
    if !members.iter().any(is_in(args.old)) && !members.iter().all(is_in(new)) {
        return Err(no_such_member(args.old, &members));
    }
    let add = Some(voter(new, peer, client));
    let wanted = Wanted { add, remove: vec![args.old], within: args.catch_up_timeout };
    let groups = wanted.carry_out(&groups).await?;
    done(output, new, &groups, &format!("replaced node {} in", args.old))
}

/// Replaces a lost node with the new node at the same address, which joins automatically once its
/// name is free.
async fn give_place(args: &ReplaceArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let (old, groups) = (args.old, groups(global, output).await?);
    let before = members(&groups).await?;
    let member = before.iter().flatten().find(|member| member.node_id == old);
    let address = &member.ok_or_else(|| no_such_member(old, &before))?.client_address;
    check_waiting(address, global).await?;
    let wanted = Wanted { add: None, remove: vec![old], within: args.catch_up_timeout };
    let groups = wanted.carry_out(&groups).await?;
    let end = Instant::now() + args.catch_up_timeout;
    loop {
        let now = members(&groups).await?;
        let new = now[0].iter().find(|member| member.client_address == *address);
        let votes = |id| move |member: &Member| member.node_id == id && member.voter;
        if let Some(new) = new.map(|member| member.node_id)
            && now.iter().all(|group| group.iter().any(votes(new)))
        {
            return done(output, new, &groups, &format!("replaced node {old} in"));
        }
        if Instant::now() >= end {
            return Err(Failure::refused(format!(
                "node {old} was removed, but the new node at {address} has no vote in all groups yet"
            ))
            .advise("it continues to join; its log says what it waits for"));
        }
        tokio::time::sleep(CHECK_EVERY).await;
    }
}

/// Fails unless a node at this address waits to join.
async fn check_waiting(address: &str, global: &Global) -> Result<(), Failure> {
    let client = sdk::client(global)?;
    let problem = match client.admin(&client.node_at(address)?).status().await {
        // It doesn't serve this API before it has joined.
        Err(error) if error.kind() == ErrorKind::Unsupported => return Ok(()),
        Err(error) => format!("no new node waits at {address}: {error}"),
        Ok(_) => format!("a node of the cluster runs at {address}"),
    };
    Err(Failure::refused(format!("{problem}; nothing was changed")).advise(
        "start the new node there first, with an empty data directory and the settings name and \
         join; or name another one: quorate member replace OLD NEW --peer ... --client ...",
    ))
}

fn done(output: Output, node: u64, groups: &[Group], what: &str) -> Result<(), Failure> {
    let numbers: Vec<u32> = groups.iter().map(|group| group.number).collect();
    output.answer(&serde_json::json!({ "node": node, "groups": numbers }), || {
        let list: Vec<String> = numbers.iter().map(u32::to_string).collect();
        let noun = if list.len() == 1 { "group" } else { "groups" };
        format!("node {node} {what} {noun} {}\n", list.join(", "))
    })
}

/// How often to check for progress.
const CHECK_EVERY: Duration = Duration::from_millis(200);
