//! A change of members that is recorded is completed without its caller.

use quorate_local::until;
use quorate_proto::admin::v1::{
    ChangeMembersRequest, GetMemberGoalsRequest, SetMemberGoalsRequest, StatusRequest,
    member_goal::Kind,
};
use quorate_state_machine::level::FormatLevel;

use crate::service::cluster::{Cluster, TIMEOUT};

/// Waits until the cluster can record goals, and records that these nodes leave.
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
    remove(&cluster, &[]).await;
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
async fn a_node_holds_every_group_back_until_it_has_left_group_0() {
    let mut cluster = Cluster::prepared(3);
    for n in 0..3 {
        cluster.write_config(n, &format!("groups = 2\nupgrade.hold = {}", n == 2));
        cluster.run(n);
    }
    have_voters(&cluster, &[1, 2, 3]).await;
    cluster.leader().await;
    cluster.kill(2);
    let groups = async |n: usize| {
        cluster.admin(n).status(StatusRequest {}).await.unwrap().into_inner().groups
    };

    let leader = remove_from_group(&cluster, 1, 3).await;
    let second = groups(leader).await.remove(1);
    assert!(second.level < FormatLevel::HIGHEST.0, "{second:?}");
    assert!(second.held_back_by.iter().any(|by| by.node_id == 3), "{second:?}");

    remove_from_group(&cluster, 0, 3).await;
    let raised = async || {
        let levels: Vec<u32> = groups(0).await.iter().map(|group| group.level).collect();
        if levels == [FormatLevel::HIGHEST.0; 2] { Ok(()) } else { Err(format!("{levels:?}")) }
    };
    until(TIMEOUT, raised).await.expect("the newest level");
}
