//! A change of members that is recorded is completed without its caller.

use quorate_local::until;
use quorate_proto::admin::v1::{
    ChangeMembersRequest, GetMemberGoalsRequest, NewMember, SetMemberGoalsRequest, StatusRequest,
    member_goal::Kind,
};

use crate::service::{
    cluster::{Cluster, TIMEOUT},
    rebuild::make_leader,
};

/// Records that these nodes leave.
async fn remove(cluster: &Cluster, nodes: &[u64]) {
    let record = async || {
        let request = SetMemberGoalsRequest { remove: nodes.to_vec(), ..Default::default() };
        cluster.admin(cluster.leader().await).set_member_goals(request).await
    };
    until(TIMEOUT, record).await.expect("the goals are recorded");
}

/// Removes a node from one group. Returns its leader, which must be one of the first two nodes.
async fn remove_from_group(cluster: &Cluster, group: u32, node: u64) -> usize {
    let ask = async |n: usize| {
        let request = ChangeMembersRequest { group, remove: vec![node], ..Default::default() };
        cluster.admin(n).change_members(request).await.map(|_| n)
    };
    let ask_both = async || ask(0).await.or(ask(1).await);
    until(TIMEOUT, ask_both).await.expect("one of them leads the group")
}

/// Waits until the first node knows these voters of both groups.
async fn have_voters(cluster: &Cluster, expected: &[u64]) {
    let check = async || {
        let status = cluster.admin(0).status(StatusRequest {}).await;
        let groups = status.map_err(|why| why.to_string())?.into_inner().groups;
        let voters: Vec<_> = groups.into_iter().map(|group| group.voters).collect();
        if voters == [expected; 2] { Ok(()) } else { Err(format!("{voters:?}")) }
    };
    until(TIMEOUT, check).await.expect("the voters");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_survives_a_crash_of_all_nodes() {
    let mut cluster = Cluster::start(3, "groups = 2").await;
    remove(&cluster, &[3]).await;
    (0..3).for_each(|n| cluster.kill(n));
    (0..3).for_each(|n| cluster.run(n));
    have_voters(&cluster, &[1, 2]).await;
    let (code, last) = cluster.ended(2).await;
    assert!(code == Some(78) && last.contains("was removed"), "{code:?} {last}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_for_one_group_withdraws_the_goal_that_it_contradicts() {
    let mut cluster = Cluster::start(3, "groups = 2").await;
    cluster.stop(2).await;
    // The new node is not started, so its goal stays open.
    let rebuilt = cluster.rebuild(2, &[]);
    assert!(rebuilt.status.success(), "{rebuilt:?}");
    have_voters(&cluster, &[1, 2]).await;
    let goals = async || {
        let ask = async || {
            cluster.admin(cluster.leader().await).get_member_goals(GetMemberGoalsRequest {}).await
        };
        let goals = until(TIMEOUT, ask).await.expect("the goals").into_inner().goals;
        Vec::from_iter(goals.iter().map(|goal| (goal.node_id, goal.kind())))
    };
    assert_eq!(goals().await, [(4, Kind::Vote)]);

    remove_from_group(&cluster, 1, 4).await;
    assert_eq!(goals().await, [(4, Kind::Withdrawn)]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeating_a_removal_finishes_one_that_has_no_goal() {
    let cluster = Cluster::start(3, "groups = 2").await;
    for group in 0..2 {
        make_leader(&cluster, group, 0, 1).await;
    }
    // Old releases changed one group after the other, and recorded nothing.
    remove_from_group(&cluster, 1, 3).await;
    remove(&cluster, &[3]).await;
    have_voters(&cluster, &[1, 2]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn repeating_an_addition_finishes_one_that_has_reached_only_group_0() {
    let mut cluster = Cluster::start(3, "groups = 2").await;
    cluster.stop(2).await;
    let rebuilt = cluster.rebuild(2, &[]);
    assert!(rebuilt.status.success(), "{rebuilt:?}");
    have_voters(&cluster, &[1, 2]).await;
    remove_from_group(&cluster, 1, 4).await;

    cluster.run(2);
    let (peer_address, client_address) = cluster.addresses(2);
    let add = Some(NewMember { node_id: 4, peer_address, client_address, ..Default::default() });
    let request = SetMemberGoalsRequest { add, ..Default::default() };
    let ask = async |n: usize| cluster.admin(n).set_member_goals(request.clone()).await;
    until(TIMEOUT, async || ask(0).await.or(ask(1).await)).await.expect("the goal is recorded");
    have_voters(&cluster, &[1, 2, 4]).await;
}
