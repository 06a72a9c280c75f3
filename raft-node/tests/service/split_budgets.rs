//! Splits multiply neither a principal's storage quota nor a node's memory.

use std::{fs, path::Path};

use quorate_client::{AccessToken, Client, ErrorKind};
use quorate_local::until;
use quorate_proto::admin::v1::{
    ChangeAccessRequest, GetPlacementResponse, MoveReplica, Principal,
    change_placement_request::Change,
};

use super::{
    cluster::{Cluster, TIMEOUT},
    placement::{ask, change, placed, principal, wait},
    splits::{log_of, split},
};

/// Has a principal fill its quota in one group, and expects the other group to notice.
async fn check_quota(cluster: &Cluster, filled: &str, other: &str) {
    let root_token = AccessToken::generate();
    let maker_token = AccessToken::generate();
    let client_of = |token: &AccessToken| {
        let builder = Client::builder().endpoints((0..4).map(|n| cluster.url(n)));
        builder.token(token.secret()).build().unwrap().with_timeout(TIMEOUT)
    };
    let mut maker = principal("maker", "create", "*", &maker_token);
    maker.rules[0].actions.push("append".to_owned());
    let maker = Principal { stored_bytes: Some(1_000_000), ..maker };
    let set = vec![principal("root", "admin", "*", &root_token), maker];
    let request = ChangeAccessRequest { set, ..Default::default() };
    let root = client_of(&root_token);
    ask(cluster, &root, async |admin| admin.change_access(request.clone()).await).await;
    let maker = client_of(&maker_token);
    for log in [filled, other] {
        until(TIMEOUT, async || maker.create_log(log, true).await).await.unwrap();
    }
    // The producer counts 100 bytes.
    maker.append(filled, ["x".repeat(999_850)]).await.unwrap();
    let append = async || maker.append(other, ["x".repeat(100)]).await;
    let refusal = until(TIMEOUT, async || append().await.err().ok_or("it is accepted")).await;
    assert_eq!(refusal.unwrap().kind(), ErrorKind::QuotaExceeded);
    root.delete_log(filled, None).await.unwrap();
    until(TIMEOUT, append).await.expect("a deletion in one group makes space in the other");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_storage_quota_covers_both_halves_of_a_split() {
    let cluster = Cluster::start(4, "").await;
    split(&cluster, 4, 1).await;
    check_quota(&cluster, &log_of(0, 2), &log_of(1, 2)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_storage_quota_covers_a_group_that_the_leader_does_not_have() {
    let (cluster, _) = placed("").await;
    wait(&cluster, GetPlacementResponse::is_settled).await;
    change(&cluster, Change::Paused(true)).await;
    split(&cluster, 4, 2).await;
    let groups =
        wait(&cluster, |now| now.groups.get(2).is_some_and(|g| g.leader != 0)).await.groups;
    let from = groups[2].leader;
    let to = (1..=4).find(|node| !groups[1].voters.contains(node)).unwrap();
    change(&cluster, Change::MoveReplica(MoveReplica { group: 1, from, to })).await;
    wait(&cluster, |now| {
        now.map.as_ref().is_some_and(|map| map.groups[0].replica_on(from).is_none())
    })
    .await;
    check_quota(&cluster, &log_of(0, 2), &log_of(1, 2)).await;
}

/// The memtable sizes in the newest file of options of each RocksDB in a directory.
fn memtable_sizes(dir: &Path) -> std::io::Result<Vec<u64>> {
    let mut sizes = Vec::new();
    let mut newest = None;
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let name = path.file_name().unwrap().to_string_lossy();
        if name.starts_with("OPTIONS-") {
            newest = newest.max(Some(path.clone()));
        } else if path.is_dir() && !name.contains("snapshot") {
            sizes.extend(memtable_sizes(&path)?);
        }
    }
    let text = newest.map(fs::read_to_string).transpose()?.unwrap_or_default();
    let size = text.lines().find_map(|line| line.trim().strip_prefix("write_buffer_size="));
    sizes.extend(size.and_then(|size| size.parse::<u64>().ok()));
    Ok(sizes)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_seventeenth_group_shrinks_the_memtables_of_all_without_a_restart() {
    let cluster = Cluster::start(1, "groups = 16\n[state]\nmemtable_mb = 1").await;
    split(&cluster, 1, 16).await;
    let fits = async || match memtable_sizes(&cluster.data_dir(0)) {
        Ok(sizes) if sizes == [(16 << 20) / 17; 17] => Ok(()),
        other => Err(format!("{other:?}")),
    };
    until(TIMEOUT, fits).await.unwrap();
}
