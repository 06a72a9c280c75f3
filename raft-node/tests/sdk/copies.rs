//! `Export` and `Copy` on real nodes.

use std::collections::BTreeMap;

use quorate_client::{
    AppendOptions, AppendPart, Batch, Client, CursorMode, CursorPlace, ErrorKind,
    copy::{
        BeginCopy, CopyRequest, CursorState, Cut, Export, FinishCopy, KnownLog, LogChange, LogCopy,
        LogState, Open,
    },
};
use quorate_proto::v1::StoredBatch;
use rand::{Rng, SeedableRng, rngs::StdRng};

use super::{Cluster, client};

#[derive(Clone, Debug, Default, PartialEq)]
struct Log {
    state: LogState,
    batches: Vec<StoredBatch>,
    cursors: BTreeMap<String, CursorState>,
}

/// What the cuts of an export add up to.
#[derive(Debug, Default, PartialEq)]
struct Replica(BTreeMap<String, Log>);

impl Replica {
    async fn open(&self, client: &Client, pattern: &str) -> Export {
        let known = self.0.iter().map(|(name, log)| {
            let info = log.state.info.as_ref().unwrap();
            let (incarnation, next_offset) = (info.incarnation, info.next_offset);
            KnownLog {
                name: name.clone(),
                incarnation,
                next_offset,
                fingerprint: log.state.fingerprint,
                start_offset: info.start_offset,
                lacks_rows: Default::default(),
                ..Default::default()
            }
        });
        let open = Open { patterns: vec![pattern.to_owned()], ..Open::default() };
        client.export(open, known.collect()).await.expect("an export")
    }

    async fn of(client: &Client, pattern: &str) -> Self {
        let mut this = Self::default();
        let mut export = this.open(client, pattern).await;
        this.cut(&mut export).await;
        this
    }

    /// Returns the number of changes.
    async fn cut(&mut self, export: &mut Export) -> usize {
        export.request(Cut::default());
        let mut changes = 0;
        loop {
            let response = export.next().await.expect("a cut");
            changes += response.changes.len();
            response.changes.into_iter().for_each(|change| self.apply(change));
            if response.end.is_some() {
                return changes;
            }
        }
    }

    fn apply(&mut self, change: LogChange) {
        if change.deleted {
            self.0.remove(&change.name).expect("only a known log is deleted");
            return;
        }
        let log = self.0.entry(change.name).or_default();
        log.state = change.state.unwrap_or_else(|| log.state.clone());
        log.batches.extend(change.batches);
        let start = log.state.info.as_ref().expect("the state comes first").start_offset;
        log.batches.retain(|batch| batch.first_offset + u64::from(batch.count) > start);
        log.cursors
            .retain(|name, _| !change.reset_cursors && !change.deleted_cursors.contains(name));
        log.cursors.extend(change.cursors.into_iter().map(|cursor| (cursor.name.clone(), cursor)));
    }
}

async fn append(client: &Client, log: &str, bytes: usize) {
    let values = [vec![1; bytes], vec![2; 3]];
    client.append_once(log, values, &AppendOptions::default()).await.expect("an append");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cut_has_whole_atomic_appends_and_all_that_were_acknowledged() {
    let cluster = Cluster::start(3, "").await;
    let client = client(&cluster);
    let names = ["{t}a", "{t}b"];
    for name in names {
        client.create_log(name, false).await.unwrap();
    }
    let write = || async {
        let part = |log: &str| AppendPart {
            log: log.to_owned(),
            batch: Batch::of(["x"]).unwrap(),
            options: AppendOptions::default(),
        };
        client.append_multi(names.map(part).to_vec()).await.unwrap()[0].next_offset
    };
    let mut replica = Replica::default();
    let mut exports = Vec::new();
    for node in client.endpoints() {
        exports.push(replica.open(&client.pinned_to(&node), "*").await);
    }
    let mut replicas: [Replica; 3] = Default::default();
    for _ in 0..40 {
        for (replica, export) in replicas.iter_mut().zip(&mut exports) {
            let acknowledged = write().await;
            tokio::join!(replica.cut(export), write());
            let [a, b] = names.map(|name| replica.0[name].batches.len() as u64);
            assert!(a == b && a >= acknowledged, "{a} and {b}, after {acknowledged}");
        }
    }
    // A caller that has more than the cluster is told so.
    replica.0 = std::mem::take(&mut replicas[0].0);
    replica.0.get_mut("{t}a").unwrap().state.info.as_mut().unwrap().next_offset += 100;
    let mut export = replica.open(&client, "*").await;
    export.request(Cut::default());
    assert_eq!(export.next().await.unwrap_err().kind(), ErrorKind::BadPosition);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_equals_its_original_although_the_leader_dies() {
    let mut cluster = Cluster::start(3, "").await;
    let client = client(&cluster);
    client.create_log("original", false).await.unwrap();
    for n in 0..60 {
        append(&client, "original", if n % 2 == 0 { 40_000 } else { 10 }).await;
    }
    client.trim_log("original", 3, None).await.unwrap();
    let at = Some(CursorPlace::Offset(7));
    client.set_cursor("original", "c", CursorMode::Shared, at, None).await.unwrap();
    let original = Replica::of(&client, "original").await.0.remove("original").unwrap();

    let step = || LogCopy { name: "copy".to_owned(), incarnation: 1 << 52, ..LogCopy::default() };
    let request = |log| CopyRequest { logs: vec![log], mirror: None };
    let begin = BeginCopy { label: "test".to_owned(), start_offset: 3, ..BeginCopy::default() };
    let mut copier = client.copier();
    copier.send(request(LogCopy { begin: Some(begin), ..step() })).await.unwrap();
    for (n, batch) in original.batches.iter().enumerate() {
        copier.send(request(LogCopy { batches: vec![batch.clone()], ..step() })).await.unwrap();
        if n == 30 {
            let leader = cluster.leader().await;
            cluster.kill(leader);
        }
    }
    let cursors = original.cursors.values().cloned().collect();
    copier.send(request(LogCopy { cursors, ..step() })).await.unwrap();
    copier.flush().await.unwrap();
    let early = client.append_once("copy", ["x"], &AppendOptions::default()).await;
    assert_eq!(early.unwrap_err().kind(), ErrorKind::ReadOnly);
    assert!(Replica::of(&client, "copy").await.0.is_empty(), "it is not complete");

    let finish = Some(FinishCopy { next_offset: 120, ..FinishCopy::default() });
    copier.send(request(LogCopy { finish, ..step() })).await.unwrap();
    copier.flush().await.unwrap();
    let copy = Replica::of(&client, "copy").await.0.remove("copy").unwrap();
    assert!(copy.batches == original.batches && copy.batches.len() == 59);
    assert_eq!(
        (copy.cursors["c"].offset, copy.cursors["c"].mode()),
        (7, original.cursors["c"].mode())
    );
    append(&client, "copy", 1).await;
}

mod long_running {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn cuts_add_up_to_the_present_state_also_across_streams() {
        let cluster = Cluster::start(3, "").await;
        let (client, mut dice) = (client(&cluster), StdRng::seed_from_u64(1));
        let mut replica = Replica::default();
        let mut export = replica.open(&client, "in/*").await;
        for step in 0..200 {
            let log = ["in/a", "in/b", "in/c", "out"][dice.random_range(0..4)];
            let info = client.create_log(log, true).await.unwrap().log;
            let (offset, cursor) = (dice.random_range(0..=info.next_offset), ["x", "y"][step % 2]);
            match dice.random_range(0..12) {
                0 => drop(client.delete_log(log, None).await.unwrap()),
                1 => drop(client.trim_log(log, offset, None).await.unwrap()),
                2 => drop(client.delete_cursor(log, cursor).await.unwrap()),
                3..=5 => {
                    let to = Some(CursorPlace::Offset(offset));
                    client.set_cursor(log, cursor, CursorMode::Ordered, to, None).await.unwrap();
                }
                6 => append(&client, log, 600_000).await,
                _ => append(&client, log, 10).await,
            }
            if dice.random_bool(0.15) {
                if dice.random_bool(0.3) {
                    export = replica.open(&client, "in/*").await;
                }
                replica.cut(&mut export).await;
                assert!(replica == Replica::of(&client, "in/*").await, "after step {step}");
                assert!(!replica.0.contains_key("out"));
                let mut again = replica.open(&client, "in/*").await;
                assert_eq!((replica.cut(&mut export).await, replica.cut(&mut again).await), (0, 0));
            }
        }
    }
}
