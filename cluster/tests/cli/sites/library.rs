//! The library behind `quorate mirror`, between two clusters with different numbers of groups.

use std::{
    io,
    sync::{Arc, Mutex},
    time::Duration,
};

use quorate_client::{
    AppendOptions, Attributes, Client, Commit, Consistency, CursorMode, CursorPlace, ErrorKind,
    ProducerId, ReadBatch, attributes_of,
    copy::{Change, LinkKey, OpenLink},
};
use quorate_mirror::{Copies, Error, Event, Limits, Loss, LostLog, Mirror, Role, Sink};
use tokio::{sync::oneshot, task::JoinHandle, time::Instant};

use super::{Site, block_on};

const DEADLINE: Duration = Duration::from_secs(20);

/// `Site::pair`'s first cluster has the first in group 1, and the second in group 0.
const LOGS: [&str; 2] = ["wal", "orders"];

/// Clients of a source and its copy.
async fn linked(source: &Site, copy: &Site, limits: Limits) -> (Client, Client) {
    let (source, copy) = (source.client(), copy.client());
    for log in LOGS {
        source.create_log(log, false).await.unwrap();
        source.append(log, ["0", "1", "2"]).await.unwrap();
    }
    assert!(mirror(&copy, &source).create(&["*".to_owned()], limits).await.unwrap());
    (source, copy)
}

fn mirror(here: &Client, other: &Client) -> Mirror {
    Mirror::new("dr", here.clone(), other.clone())
}

struct Runner {
    events: Arc<Mutex<Vec<Event>>>,
    stop: oneshot::Sender<()>,
    task: JoinHandle<quorate_mirror::Result<()>>,
}

impl Runner {
    fn start(name: &'static str, here: &Client, other: &Client) -> Self {
        let (events, (stop, stopped)) = (Arc::new(Mutex::new(Vec::new())), oneshot::channel());
        let seen = events.clone();
        let mirror = mirror(here, other).on_event(move |event| {
            eprintln!("{name}: {event}");
            seen.lock().unwrap().push(event);
        });
        let stopped = async { stopped.await.unwrap_or_default() };
        Self { events, stop, task: tokio::spawn(async move { mirror.run(name, stopped).await }) }
    }

    /// Waits for such an event, and forgets it and all before it.
    async fn reports(&self, wanted: impl Fn(&Event) -> bool) -> Event {
        let began = Instant::now();
        loop {
            {
                let mut events = self.events.lock().unwrap();
                if let Some(place) = events.iter().position(&wanted) {
                    return events.drain(..=place).next_back().unwrap();
                }
            }
            assert!(began.elapsed() < DEADLINE && !self.task.is_finished(), "no such event");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    async fn caught_up(&self) {
        self.reports(|event| *event == Event::CaughtUp).await;
    }

    async fn stop(self) {
        self.stop.send(()).unwrap();
        self.task.await.unwrap().unwrap();
    }
}

/// The incarnation, offsets and batches of a log. At a copy, the read waits for a proof.
async fn contents(site: &Client, log: &str) -> (u64, u64, u64, Vec<ReadBatch>) {
    let (info, _) = site.describe_log(log, &Consistency::linearizable()).await.unwrap();
    assert!(!info.partial, "{info:?}");
    let (mut reader, mut batches) = (site.read(log).open().await.unwrap(), Vec::new());
    while let Some(batch) = reader.next_batch().await.unwrap() {
        batches.push(batch);
    }
    (info.incarnation, info.start_offset, info.next_offset, batches)
}

async fn assert_same(a: &Client, b: &Client, logs: &[&str]) {
    for log in logs {
        let (a, b) = (contents(a, log).await, contents(b, log).await);
        assert_eq!((a.0, a.1, a.2), (b.0, b.1, b.2), "{log}");
        assert!(a.3 == b.3, "the batches of {log} differ");
    }
}

async fn refusal(site: &Client, log: &str) -> ErrorKind {
    site.append_with(log, ["refused"], &AppendOptions::default()).await.unwrap_err().kind()
}

async fn role(site: &Client) -> (Role, u64) {
    let link = quorate_mirror::status(site).await.unwrap().links.remove(0);
    (link.role, link.term)
}

#[test]
fn a_copy_follows_every_change_and_a_switch_and_the_switch_back() {
    let (eu, us) = Site::pair();
    block_on(async {
        let (eu, us) = linked(&eu, &us, Limits { max_loss_ms: 30_000, max_age_ms: 0 }).await;
        let runner = Runner::start("first", &us, &eu);
        runner.caught_up().await;
        let standby = Runner::start("second", &eu, &us);
        standby.reports(|event| *event == Event::Standby { runner: "first".into() }).await;
        assert_same(&eu, &us, &LOGS).await;
        assert_eq!(refusal(&us, "wal").await, ErrorKind::ReadOnly);

        runner.stop().await;
        eu.delete_log("orders", None).await.unwrap();
        eu.create_log("orders", false).await.unwrap();
        eu.create_log("brief", false).await.unwrap();
        standby.caught_up().await;
        assert_same(&eu, &us, &["orders", "brief"]).await;
        eu.delete_log("brief", None).await.unwrap();
        eu.trim_log("wal", 1, None).await.unwrap();
        let place = Some(CursorPlace::Offset(2));
        eu.set_cursor("wal", "c", CursorMode::Ordered, place, None).await.unwrap();
        let once =
            AppendOptions { producer: Some((ProducerId::random(), 0)), ..Default::default() };
        eu.append_with("wal", ["3"], &once).await.unwrap();
        assert_same(&eu, &us, &LOGS).await;
        let gone = us.describe_log("brief", &Consistency::linearizable()).await.unwrap_err();
        assert_eq!(gone.kind(), ErrorKind::LogNotFound);
        for version in 1..=2 {
            let attributes = Attributes::from([("version".to_owned(), version.to_string())]);
            eu.set_attributes("wal", &attributes, None, None).await.unwrap();
            let (copy, _) = us.describe_log("wal", &Consistency::linearizable()).await.unwrap();
            assert_eq!(attributes_of(&copy), (attributes, version));
        }
        let commit = |offset, epoch| Commit { offset, epoch, ..Commit::default() };
        eu.commit_cursor("wal", "kafka:g", &commit(99, 50)).await.unwrap();

        assert_eq!(mirror(&us, &eu).switch().await.unwrap().term, 2);
        assert_eq!(us.cursor("wal", "kafka:g").await.unwrap().commit.unwrap().offset, 99);
        us.commit_cursor("wal", "kafka:g", &commit(3, 7)).await.unwrap();
        assert_eq!(mirror(&us, &eu).switch().await.unwrap().paused, None);
        assert_eq!(refusal(&eu, "wal").await, ErrorKind::ReadOnly);
        us.append_with("wal", ["3"], &once).await.unwrap();
        assert_eq!(contents(&us, "wal").await.2, 4, "the retry is recognised");
        let cursor = us.set_cursor("wal", "c", CursorMode::Ordered, None, None).await.unwrap();
        assert_eq!(cursor.offset, 2);
        us.append("orders", ["at us"]).await.unwrap();
        standby.reports(|event| *event == Event::Copying { term: 2, reversed: false }).await;
        assert_same(&eu, &us, &LOGS).await;

        standby.stop().await;
        us.append("orders", ["without a runner"]).await.unwrap();
        assert_eq!(mirror(&eu, &us).switch().await.unwrap().term, 3);
        assert_eq!(contents(&eu, "orders").await.2, 2);
        assert_eq!(eu.cursor("wal", "kafka:g").await.unwrap().commit.unwrap().offset, 3);
        eu.commit_cursor("wal", "kafka:g", &commit(4, 1)).await.unwrap();
        assert!(matches!(mirror(&eu, &us).delete(Copies::Refuse).await, Err(Error::Copies(_))));
        assert_eq!(mirror(&eu, &us).delete(Copies::Delete).await.unwrap().logs, 2);
        assert!(!mirror(&eu, &us).delete(Copies::Delete).await.unwrap().existed);
        assert_eq!(contents(&eu, "wal").await.2, 4, "the source keeps its logs");
    });
}

#[derive(Default)]
struct Saved {
    records: Vec<(String, u64)>,
    full: bool,
}

impl Sink for Saved {
    fn save(&mut self, log: &LostLog, batch: &ReadBatch) -> io::Result<()> {
        self.records.extend(batch.offsets().map(|offset| (log.name.clone(), offset)));
        Ok(())
    }

    fn flush(&mut self, _: &Loss) -> io::Result<()> {
        if self.full { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }
}

#[test]
fn a_promotion_loses_exactly_what_is_reported_and_saved() {
    let (eu, us) = Site::pair();
    block_on(async {
        let (eu, us) = linked(&eu, &us, Limits::default()).await;
        eu.create_log("deleted", false).await.unwrap();
        let runner = Runner::start("before", &us, &eu);
        runner.caught_up().await;
        assert_same(&eu, &us, &LOGS).await;
        runner.stop().await;
        eu.append("wal", ["3", "4"]).await.unwrap();
        eu.delete_log("deleted", None).await.unwrap();
        eu.create_log("new", false).await.unwrap();
        eu.append("new", ["0"]).await.unwrap();

        assert!(matches!(quorate_mirror::promote(&eu, "dr").await, Err(Error::State(_))));
        let preview = quorate_mirror::preview(&us, "dr").await.unwrap();
        assert!(preview.link.age_ms.is_some(), "{preview:?}");
        assert_eq!(preview.logs.iter().map(|log| log.next_offset).collect::<Vec<_>>(), [0, 3, 3]);
        for _ in 0..2 {
            assert_eq!(quorate_mirror::promote(&us, "dr").await.unwrap(), 2);
        }
        us.append_with("wal", ["another 3"], &AppendOptions::default()).await.unwrap();

        let runner = Runner::start("after", &us, &eu);
        let Event::Lost(loss) = runner.reports(|event| matches!(event, Event::Lost(_))).await
        else {
            unreachable!()
        };
        let lost: Vec<_> = loss.logs.iter().map(|log| (&*log.name, log.offsets.clone())).collect();
        assert_eq!(lost, [("new", 0..1), ("wal", 3..5)]);
        assert_eq!((loss.sealed, &loss.deletions), (true, &vec!["deleted".to_owned()]));
        assert_eq!(refusal(&eu, "wal").await, ErrorKind::ReadOnly);

        let failed = mirror(&us, &eu).rejoin(&mut Saved { full: true, ..Saved::default() }).await;
        assert!(matches!(failed, Err(Error::Save(_))), "{failed:?}");
        assert_eq!(role(&us).await, (Role::Forced, 2));
        let mut saved = Saved::default();
        assert_eq!(mirror(&eu, &us).rejoin(&mut saved).await.unwrap(), Some(loss));
        assert_eq!(mirror(&eu, &us).rejoin(&mut saved).await.unwrap(), None);
        saved.records.sort();
        assert_eq!(saved.records, [("new".into(), 0), ("wal".into(), 3), ("wal".into(), 4)]);
        runner.caught_up().await;
        assert_same(&eu, &us, &["wal", "orders", "deleted"]).await;
        let gone = eu.describe_log("new", &Consistency::linearizable()).await.unwrap_err();
        assert_eq!(gone.kind(), ErrorKind::LogNotFound);
    });
}

#[test]
fn an_interrupted_switch_catches_up_on_a_large_backlog_and_ends() {
    let (eu, us) = Site::pair();
    block_on(async {
        let (eu, us) = linked(&eu, &us, Limits::default()).await;
        for n in 0..24 {
            eu.append("wal", [quorate_local::noise(n, 512 << 10)]).await.unwrap();
        }
        let link = quorate_mirror::status(&eu).await.unwrap().links.remove(0);
        let key = LinkKey { name: link.name, id: link.id, patterns: link.patterns, splits: 0 };
        let before = contents(&eu, "wal").await;

        // It was interrupted while it sealed the source.
        eu.change_link(0, &key, Change::Seal(2)).await.unwrap();
        assert_eq!(role(&eu).await, (Role::Mixed, 2));
        assert!(matches!(mirror(&eu, &us).switch().await, Err(Error::State(_))));
        assert!(matches!(mirror(&eu, &us).delete(Copies::Delete).await, Err(Error::Copies(_))));
        assert_eq!(mirror(&us, &eu).switch().await.unwrap().term, 2);
        assert!(contents(&us, "wal").await == before);

        // The switch back was interrupted while it opened the groups.
        us.change_link(0, &key, Change::Seal(3)).await.unwrap();
        eu.change_link(1, &key, Change::Open(OpenLink { term: 3, epoch_floor: 0 })).await.unwrap();
        assert_eq!(mirror(&eu, &us).switch().await.unwrap().term, 3);
        assert_eq!((role(&eu).await, role(&us).await), ((Role::Source, 3), (Role::Copy, 3)));
        eu.append("orders", ["3"]).await.unwrap();
    });
}

#[test]
fn a_runner_outlasts_a_restart_of_either_site_and_idles_without_entries() {
    let (mut eu, mut us) = Site::pair();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let (source, copy) = runtime.block_on(linked(&eu, &us, Limits::default()));
    let runner = runtime.block_on(async { Runner::start("only", &copy, &source) });
    runtime.block_on(runner.caught_up());
    for site in [&mut eu, &mut us] {
        site.cluster.kill_node(1);
        site.cluster.start_node(1);
        runtime.block_on(async {
            source.append("wal", ["more"]).await.unwrap();
            assert_same(&source, &copy, &LOGS).await;
        });
    }
    runtime.block_on(async {
        // Each read waits for a new cut of every group.
        let level = Consistency::linearizable();
        let index = async || copy.describe_log("wal", &level).await.unwrap().1.applied_index;
        let before = index().await;
        assert_eq!([index().await, index().await], [before; 2]);
        runner.stop().await;
    });
}
