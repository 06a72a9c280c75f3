//! A read that waits for the disk delays nobody else, although the node has one thread of each kind.

use std::{fs, process::Command};

use quorate_local::{noise, until};
use quorate_proto::v1::{CreateLogRequest, GetKeysRequest, Level};
use quorate_raft_node::runtime;
use tempfile::TempDir;

use super::{
    all, append,
    cluster::{Cluster, TIMEOUT},
    read,
    tables::put,
};

const SETTINGS: &str = "groups = 2\nthreads = 1\n[raft]\nthreads = 1\n[scrub]\nmb_per_s = 0\n";
const ROWS: u64 = 200;

/// A node whose table `t` is in blob files, and a log of the other group.
struct Scene {
    cluster: Cluster,
    other: String,
    disk: TempDir,
}

impl Scene {
    async fn start() -> Self {
        let mut cluster = Cluster::start(1, SETTINGS).await;
        let mut logs = cluster.logs(0);
        let mut create = async |name: &str, table| {
            let request = CreateLogRequest { name: name.into(), table, ..Default::default() };
            logs.create_log(request).await.unwrap().into_inner().log.unwrap().group
        };
        let group = create("t", Some(Default::default())).await;
        let mut other = "other".to_owned();
        while create(&other, None).await == group {
            other.push('x');
        }
        for key in 0..ROWS {
            let row = (key.to_string(), noise(key, 3000).into_bytes());
            cluster.logs(0).append(put([row], Vec::new())).await.unwrap();
        }
        cluster.stop(0).await;

        // The nodes' folder may not allow executable files.
        let disk = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        fs::write(disk.path().join("disk.c"), include_str!("cold_reads.c")).unwrap();
        let mut compiler = Command::new("cc");
        compiler.args(["-shared", "-fPIC", "-o", "disk.so", "disk.c", "-ldl"]);
        assert!(compiler.current_dir(&disk).status().expect("a C compiler").success());
        let path = |name| disk.path().join(name).to_str().unwrap().to_owned();
        let [library, reads, hold] = ["disk.so", "reads", "hold"].map(path);
        let variables =
            [("LD_PRELOAD", &*library), ("READS", &reads), ("HOLD", &hold), ("DELAY_US", "5000")];
        cluster.run_with(0, &variables);
        cluster.leader().await;
        fs::write(reads, "").unwrap();
        Self { cluster, other, disk }
    }

    /// The most reads that were in progress at once.
    fn most_reads(&self) -> Option<u32> {
        let lines = fs::read_to_string(self.disk.path().join("reads")).unwrap();
        lines.lines().filter_map(|line| line.parse().ok()).max()
    }

    /// Uses the other log while `cold` waits for the disk.
    async fn serves_others_during<T>(&self, cold: impl Future<Output = T>) -> T {
        let hold = self.disk.path().join("hold");
        fs::write(&hold, "").unwrap();
        fs::write(self.disk.path().join("reads"), "").unwrap();
        let others = async {
            until(TIMEOUT, async || self.most_reads().ok_or("no read waits")).await.unwrap();
            let mut logs = self.cluster.logs(0);
            append(&mut logs, &self.other, &["served"]).await;
            read(&mut logs, all(&self.other, Level::Linearizable)).await.unwrap();
            fs::remove_file(&hold).unwrap();
        };
        let both = async { tokio::join!(cold, others).0 };
        runtime::timeout(TIMEOUT, both).await.expect("the other log is served")
    }

    /// Gives these rows short values.
    async fn overwrite(&self, keys: std::ops::Range<u64>) {
        let rows = keys.map(|key| (key.to_string(), b"new".to_vec()));
        self.cluster.logs(0).append(put(rows, Vec::new())).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cold_reader_delays_no_other_client() {
    let scene = Scene::start().await;
    let mut logs = scene.cluster.logs(0);
    let replay = read(&mut logs, all("t", Level::Linearizable));
    let (values, _) = scene.serves_others_during(replay).await.unwrap();
    assert_eq!(values, Vec::from_iter((0..ROWS).map(|key| noise(key, 3000))));

    let request = GetKeysRequest { log: "t".into(), keys: vec!["7".into()], ..Default::default() };
    let found = scene.serves_others_during(logs.get_keys(request)).await.unwrap();
    assert_eq!(found.get_ref().rows.len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_of_a_cold_row_delays_no_other_group() {
    let scene = Scene::start().await;
    scene.serves_others_during(scene.overwrite(0..1)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cold_rows_of_a_batch_are_fetched_together() {
    let scene = Scene::start().await;
    scene.overwrite(0..ROWS).await;
    assert!(scene.most_reads() > Some(4), "{:?}", scene.most_reads());
}
