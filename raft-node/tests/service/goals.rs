//! A change of members that is recorded is completed without its caller.

use quorate_local::until;
use quorate_proto::admin::v1::{
    ChangeMembersRequest, GetMemberGoalsRequest, SetMemberGoalsRequest, StatusRequest,
    member_goal::Kind,
};

use crate::service::cluster::{Cluster, TIMEOUT};

/// Waits until the cluster can record goals, and records that these nodes leave.
async fn remove(cluster: &Cluster, nodes: &[u64]) {
    let record = async || {
        let request = SetMemberGoalsRequest { remove: nodes.to_vec(), ..Default::default() };
        cluster.admin(cluster.leader().await).set_member_goals(request).await
    };
    until(TIMEOUT, record).await.expect("the goals are recorded");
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

    let remove_from_group_1 = async || {
        let request = ChangeMembersRequest { group: 1, remove: vec![4], ..Default::default() };
        let answer = cluster.admin(0).change_members(request.clone()).await;
        answer.or(cluster.admin(1).change_members(request).await)
    };
    until(TIMEOUT, remove_from_group_1).await.expect("one of them leads group 1");
    assert_eq!(goals().await, [(4, Kind::Withdrawn)]);
}
