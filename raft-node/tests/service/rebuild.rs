//! `quorate-node rebuild`: one command makes a damaged replica whole again, and never endangers the last good copies.

use std::{
    fs,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    process::Output,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use quorate_client::Client;
use quorate_local::until;
use quorate_proto::{
    admin::v1::{
        ChangeMembersRequest, DigestAtRequest, MarkDigestRequest, StatusRequest,
        TransferLeaderRequest,
    },
    v1::{Level, Role},
};
use quorate_raft_node::runtime::{self, Task};

use crate::service::{
    all, append,
    cluster::{Cluster, TIMEOUT},
    create,
    different::change_the_digest,
    read,
};

/// The exit code and the output of the command.
fn said(output: &Output) -> (Option<i32>, String) {
    let text = [&output.stdout[..], &output.stderr].concat();
    (output.status.code(), String::from_utf8(text).expect("text"))
}

/// The old data of a node.
fn kept(data: &Path) -> Vec<PathBuf> {
    let name = format!("{}.old-", data.file_name().expect("a name").to_string_lossy());
    let entries = fs::read_dir(data.parent().expect("a directory")).expect("a directory");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    let is_old =
        |path: &PathBuf| path.file_name().is_some_and(|n| n.to_string_lossy().starts_with(&name));
    paths.filter(is_old).collect()
}

/// Appends one number after the other to the log `l`, until it is stopped.
struct Writer {
    stop: Arc<AtomicBool>,
    task: Task<Vec<String>>,
}

impl Writer {
    fn start(cluster: &Cluster) -> Self {
        let endpoints = (0..3).map(|n| cluster.addresses(n).1);
        let client = Client::builder().endpoints(endpoints).build().expect("a client");
        let stop = Arc::new(AtomicBool::new(false));
        let told = stop.clone();
        let task = runtime::spawn(async move {
            let mut written = Vec::new();
            while !told.load(Ordering::Relaxed) {
                let value = written.len().to_string();
                client.append("l", [value.clone()]).await.expect("the others take it");
                written.push(value);
            }
            written
        });
        Self { stop, task }
    }

    /// What was acknowledged.
    async fn stop(self) -> Vec<String> {
        self.stop.store(true, Ordering::Relaxed);
        self.task.await.expect("every append has succeeded")
    }
}

/// Waits until a node has its new id, a vote and everything, and is identical with the others.
async fn is_whole(cluster: &Cluster, n: usize, id: u64) {
    let is_voter = |voters: &[u64]| voters.contains(&id) && voters.len() == 3;
    cluster.wait_for(n, "has a vote", |group| is_voter(&group.voters)).await;
    let leader = cluster.leader().await;
    let marked = cluster.admin(leader).mark_digest(MarkDigestRequest { group: 0 }).await;
    let log_index = marked.expect("a marker").into_inner().log_index;
    let mut digests = Vec::new();
    for n in 0..3 {
        let digest = cluster.admin(n).digest_at(DigestAtRequest { group: 0, log_index }).await;
        digests.push(digest.expect("a digest").into_inner().digest);
    }
    assert!(digests.iter().all(|digest| *digest == digests[0]), "{digests:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_differs_is_made_whole_by_one_command() {
    let mut cluster = Cluster::start(3, "state.compare_interval_s = 2").await;
    let leader = cluster.leader().await;
    let odd = (leader + 1) % 3;
    create(&mut cluster.logs(leader), "l").await;
    let writer = Writer::start(&cluster);
    let (code, text) = said(&cluster.rebuild(odd, &[]));
    assert!(code == Some(75) && text.contains("is this node running already?"), "{code:?} {text}");

    cluster.stop(odd).await;
    change_the_digest(&cluster, odd);
    cluster.run(odd);
    let (code, last) = cluster.ended(odd).await;
    assert!(code == Some(74) && last.contains("`quorate-node rebuild`"), "{code:?} {last}");

    let (code, text) = said(&cluster.rebuild(odd, &[]));
    let expected = format!("node 4 takes the place of node {}", odd + 1);
    assert!(code == Some(0) && text.contains(&expected), "{code:?} {text}");
    let old = kept(&cluster.data_dir(odd));
    assert!(old.len() == 1 && old[0].join("DIFFERS").exists(), "{old:?}");
    assert!(text.contains(&format!("rm -r {}", old[0].display())), "{text}");

    cluster.run(odd);
    is_whole(&cluster, odd, 4).await;
    let written = writer.stop().await;
    is_whole(&cluster, odd, 4).await;
    let found = read(&mut cluster.logs(odd), all("l", Level::Linearizable)).await;
    assert_eq!(found.expect("a read").0, written);

    // After a restart it still has its new id, with the old one in its configuration.
    cluster.stop(odd).await;
    cluster.run(odd);
    is_whole(&cluster, odd, 4).await;
}

/// Transfers a group to the node `n`, which has this id, and waits until it leads.
pub(super) async fn make_leader(cluster: &Cluster, group: u32, n: usize, id: u64) {
    let leads = async || {
        let status = cluster.admin(n).status(StatusRequest {}).await;
        let groups = status.map_err(|why| why.to_string())?.into_inner().groups;
        if groups.iter().any(|status| status.group == group && status.role() == Role::Leader) {
            return Ok(());
        }
        let mut answers = Vec::new();
        for other in 0..3 {
            let request = TransferLeaderRequest { group, to: id };
            answers.push(cluster.admin(other).transfer_leader(request).await);
        }
        Err(format!("{answers:?}"))
    };
    until(TIMEOUT, leads).await.expect("the node leads the group");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rebuilt_node_that_already_leads_group_0_still_joins_the_other_groups() {
    let (mut cluster, proxies) = Cluster::start_with_client_proxies(3, "groups = 2").await;
    make_leader(&cluster, 0, 0, 1).await;
    make_leader(&cluster, 1, 1, 2).await;
    cluster.stop(2).await;
    let (code, text) = said(&cluster.rebuild(2, &[]));
    assert_eq!(code, Some(0), "{text}");

    // The steps must not depend on the client port of the leader of group 1.
    proxies[1].cut().await;
    cluster.run(2);
    cluster.wait_for(2, "has a vote", |group| group.voters.contains(&4)).await;
    make_leader(&cluster, 0, 2, 4).await;
    proxies[1].reconnect();

    votes_in_both_groups(&cluster).await;
}

/// Waits until the third node, whose new id is 4, knows that it has a vote in groups 0 and 1.
async fn votes_in_both_groups(cluster: &Cluster) {
    let votes_everywhere = async || {
        let status = cluster.admin(2).status(StatusRequest {}).await;
        let groups = status.map_err(|why| why.to_string())?.into_inner().groups;
        let voters: Vec<_> = groups.into_iter().map(|group| group.voters).collect();
        if voters == [[1, 2, 4], [1, 2, 4]] { Ok(()) } else { Err(format!("{voters:?}")) }
    };
    until(TIMEOUT, votes_everywhere).await.expect("the new node is a voter in both groups");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rebuilt_node_that_is_being_removed_is_not_added_again() {
    /// Long enough for several rounds of the controller.
    const SEVERAL_CHECKS: Duration = Duration::from_secs(2);
    let mut cluster = Cluster::start(3, "groups = 2").await;
    cluster.leader().await;
    cluster.stop(2).await;
    make_leader(&cluster, 0, 0, 1).await;
    make_leader(&cluster, 1, 0, 1).await;
    let (code, text) = said(&cluster.rebuild(2, &[]));
    assert_eq!(code, Some(0), "{text}");
    cluster.run(2);
    votes_in_both_groups(&cluster).await;

    // A removal begins with the highest group.
    let remove = async || {
        let request = ChangeMembersRequest { group: 1, remove: vec![4], ..Default::default() };
        let leader = cluster.leader().await;
        cluster.admin(leader).change_members(request).await
    };
    until(TIMEOUT, remove).await.expect("it leaves group 1");
    runtime::sleep(SEVERAL_CHECKS).await;
    let status = cluster.admin(0).status(StatusRequest {}).await.expect("a status").into_inner();
    let members = status.groups[1].members.as_ref().expect("a members list");
    let ids: Vec<u64> = members.nodes.iter().map(|member| member.node_id).collect();
    assert_eq!(ids, [1, 2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_not_rebuilt_while_the_others_are_no_majority() {
    let mut cluster = Cluster::start(3, "").await;
    let leader = cluster.leader().await;
    let (lost, other) = ((leader + 1) % 3, (leader + 2) % 3);
    create(&mut cluster.logs(leader), "l").await;
    append(&mut cluster.logs(leader), "l", &["a"]).await;
    let data = cluster.data_dir(lost);
    cluster.stop(lost).await;
    cluster.stop(other).await;
    for flags in [&[][..], &["--delete-old-data"]] {
        let (code, text) = said(&cluster.rebuild(lost, flags));
        assert!(code == Some(75) && text.contains("its data was not touched"), "{code:?} {text}");
        assert!(text.contains("a majority of its nodes has to run"), "{text}");
        assert!(data.join("identity.json").exists() && kept(&data).is_empty());
    }
    // What it has is as good as before.
    cluster.run(lost);
    let leader = cluster.leader().await;
    append(&mut cluster.logs(leader), "l", &["b"]).await;

    // Its disk is lost, and the other node is up again.
    cluster.run(other);
    cluster.leader().await;
    cluster.kill(lost);
    fs::remove_dir_all(&data).expect("its data");
    let (code, text) = said(&cluster.rebuild(lost, &[]));
    assert!(code == Some(0) && text.contains("node 4 takes the place of"), "{code:?} {text}");
    assert!(kept(&data).is_empty(), "there was nothing to keep");
    cluster.run(lost);
    is_whole(&cluster, lost, 4).await;
    let found = read(&mut cluster.logs(lost), all("l", Level::Linearizable)).await;
    assert_eq!(found.expect("a read").0, ["a", "b"]);
}

/// Erases a batch in the Raft log of a node that was killed, before batches that are sound.
fn damage_the_log(data: &Path) {
    let entries = fs::read_dir(data.join("log")).expect("the log");
    let paths = entries.map(|entry| entry.expect("an entry").path());
    let segment = paths.filter(|path| path.extension().is_some_and(|end| end == "seg")).min();
    let segment = fs::File::options().read(true).write(true).open(segment.expect("a segment"));
    // The first batch is in the second block.
    segment.expect("it can be opened").write_all_at(&[0; 4096], 4096).expect("a write");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_damaged_data_is_rebuilt_automatically_once_a_day() {
    let settings = "state.compare_interval_s = 2\nmembership.auto_replace = true";
    let mut cluster = Cluster::start(3, settings).await;
    let leader = cluster.leader().await;
    let (odd, other) = ((leader + 1) % 3, (leader + 2) % 3);
    create(&mut cluster.logs(leader), "l").await;
    append(&mut cluster.logs(leader), "l", &["a"]).await;
    cluster.kill(odd);
    damage_the_log(&cluster.data_dir(odd));
    cluster.run(odd);
    is_whole(&cluster, odd, 4).await;
    let found = read(&mut cluster.logs(odd), all("l", Level::Linearizable)).await;
    assert_eq!(found.expect("a read").0, ["a"]);
    assert_eq!(kept(&cluster.data_dir(odd)).len(), 1);
    let status =
        cluster.admin(odd).status(StatusRequest {}).await.expect("its status").into_inner();
    assert!(status.alarms.iter().any(|alarm| alarm.name == "rebuilt"), "{:?}", status.alarms);

    // Another one, which differs.
    cluster.stop(other).await;
    change_the_digest(&cluster, other);
    cluster.run(other);
    is_whole(&cluster, other, 5).await;

    // The first one again: its machine is not sound.
    cluster.kill(odd);
    damage_the_log(&cluster.data_dir(odd));
    cluster.run(odd);
    let (code, last) = cluster.ended(odd).await;
    assert!(code == Some(78) && last.contains("less than a day after"), "{code:?} {last}");
    assert_eq!(kept(&cluster.data_dir(odd)).len(), 1);
}
