//! How the server was linked decides whose CRC-32C RocksDB uses (`state-machine/build.rs`).
#![cfg(target_arch = "x86_64")]

use std::fs;

use super::cluster::Cluster;

#[tokio::test]
async fn rocksdb_computes_checksums_in_hardware() {
    let mut cluster = Cluster::start(1, "").await;
    cluster.stop(0).await;
    let group = fs::read_dir(cluster.data_dir(0).join("groups/0")).expect("the group's folder");
    let mut candidates = group.map(|entry| entry.expect("readable").path().join("LOG"));
    let file = candidates.find(|path| path.exists()).expect("the log of RocksDB");
    let log = fs::read_to_string(file).expect("readable");
    assert!(log.contains("Fast CRC32 supported: Supported on x86"), "{log}");
}
