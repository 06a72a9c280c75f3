//! Format levels. A group below the floor raises its level before it serves. A node that can't read
//! newer data names the release to install.

use std::time::Duration;

use quorate_local::until;
use quorate_proto::{
    admin::v1::{GroupStatus, RaiseLevelRequest, WhoAmIRequest},
    v1::{Effect, ErrorKind, Level, OnUnmet},
};
use quorate_state_machine::{level::FormatLevel, values::GroupMeta};

use crate::service::{
    all, append, append_if,
    cluster::{Cluster, TIMEOUT, detail},
    create,
    different::rewrite_group,
    levels::{consistency, describe},
    read, refused,
};

const FLOOR: u32 = FormatLevel::FLOOR.0;
const HIGHEST: u32 = FormatLevel::HIGHEST.0;

/// Without comparisons, an idle group writes no entry.
const HELD: &str = "state.compare_interval_s = 0\nupgrade.hold = true";

fn is_at_floor(group: &GroupStatus) -> bool {
    group.level == FLOOR
}

async fn reported_level(cluster: &Cluster, n: usize) -> u32 {
    let me = cluster.admin(n).who_am_i(WhoAmIRequest::default()).await.expect("it answers");
    me.into_inner().format_level
}

/// Three stopped nodes at the level of 0.9.0. Their log `a` has one record.
async fn old_cluster() -> Cluster {
    let mut cluster = Cluster::start(3, HELD).await;
    let logs = &mut cluster.logs(cluster.leader().await);
    create(logs, "a").await;
    append(logs, "a", &["old"]).await;
    for n in 0..3 {
        read(&mut cluster.logs(n), all("a", Level::Linearizable)).await.expect("it is applied");
    }
    for n in 0..3 {
        cluster.stop(n).await;
        rewrite_group(&cluster, n, |row| {
            let mut meta = GroupMeta::decode(row).expect("a sound row");
            (meta.level, meta.version) = (FormatLevel::V0_9, "0.9.0".to_owned());
            meta.encode()
        });
    }
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_group_refuses_calls_until_a_majority_has_raised_it_despite_a_hold() {
    let mut cluster = old_cluster().await;
    cluster.run(0);
    cluster.wait_for(0, "shows its old level", |group| group.level == FormatLevel::V0_9.0).await;
    let logs = &mut cluster.logs(0);
    let any = consistency(Level::Eventual, None, OnUnmet::ServeAndMark);
    let early_read = describe(logs, "a", any, Duration::from_secs(4)).await;
    let early_write = append_if(logs, "a", &["early"], Default::default()).await;
    for refusal in [
        refused(early_read, ErrorKind::Unavailable),
        // It may name the last leader instead.
        detail(&early_write.expect_err("there is no majority")),
    ] {
        assert_eq!((refusal.retryable, refusal.effect()), (true, Effect::None), "{refusal:?}");
    }
    assert_eq!(cluster.get(0, "/readyz").await.0, 503);
    assert_eq!(reported_level(&cluster, 0).await, FLOOR);

    cluster.run(1);
    let leader = cluster.leader().await;
    append(&mut cluster.logs(leader), "a", &["new"]).await;
    cluster.run(2);
    for n in 0..3 {
        let whole = async || read(&mut cluster.logs(n), all("a", Level::Linearizable)).await;
        assert_eq!(until(TIMEOUT, whole).await.expect("a read").0, ["old", "new"]);
        cluster.wait_for(n, "has reached the floor", is_at_floor).await;
    }

    let leader = cluster.leader().await;
    let by_hand = cluster.admin(leader).raise_level(RaiseLevelRequest { group: 0 }).await;
    assert_eq!(by_hand.expect("it overrides the hold").into_inner().level, HIGHEST);
    assert_eq!(reported_level(&cluster, leader).await, HIGHEST);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_has_nothing_to_hold() {
    let cluster = Cluster::start(3, HELD).await;
    let leader = cluster.leader().await;
    create(&mut cluster.logs(leader), "a").await;
    assert_eq!(reported_level(&cluster, leader).await, HIGHEST);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_reports_no_level_but_the_highest() {
    let mut cluster = Cluster::begin(3, &[0, 1]);
    cluster.wait_for(0, "answers", |_| true).await;
    assert_eq!(reported_level(&cluster, 0).await, HIGHEST);
    cluster.run(2);
    for n in 0..3 {
        cluster.wait_for(n, "has its level", |group| group.level == HIGHEST).await;
    }
    let at_floor = format!("the format level was raised group=0 level={FLOOR}");
    assert!((0..3).all(|n| !cluster.log(n).contains(&at_floor)), "an SDK would refuse that level");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_upgrade_finishes_only_when_every_member_has_answered() {
    let mut cluster = old_cluster().await;
    (0..3).for_each(|n| cluster.write_config(n, ""));
    cluster.run(0);
    cluster.run(1);
    let leader = cluster.leader().await;
    append(&mut cluster.logs(leader), "a", &["new"]).await;
    let waits = |group: &GroupStatus| is_at_floor(group) && group.held_back_by.len() == 1;
    cluster.wait_for(leader, "waits for the third node", waits).await;
    assert_eq!(reported_level(&cluster, leader).await, FLOOR);

    cluster.run(2);
    for n in 0..3 {
        cluster.wait_for(n, "has its level", |group| group.level == HIGHEST).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_of_a_later_release_is_not_reported_as_damage() {
    let mut cluster = Cluster::begin(3, &[0, 1, 2]);
    for n in 0..3 {
        cluster.wait_for(n, "has its level", |group| group.level == HIGHEST).await;
    }
    cluster.stop(2).await;
    rewrite_group(&cluster, 2, |_| {
        [&[2, 99, 5][..], b"9.8.7", b"whatever that version has"].concat()
    });
    cluster.run(2);
    let (code, last) = cluster.ended(2).await;
    assert_eq!(code, Some(78), "{last}");
    assert!(last.contains("written by a newer version; install at least 9.8.7"), "{last}");
}
