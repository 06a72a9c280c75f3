//! No answer is older than it claims, whatever happens to the nodes. The test's own clock decides.
//!
//! A writer appends and records when each append was acknowledged. Readers continuously ask every
//! node at every level. An answer claims to show everything that was acknowledged more than
//! `age_ms` before the read was sent, and what its level promises. The test compares the log's end
//! in the answer with what had been acknowledged by then.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use quorate_client::{Client, Endpoint, TailEvent};
use quorate_proto::v1::{
    AppendConditions, AppendRequest, Consistency, Level, OnUnmet, ReadHeader, ReadRequest,
    ReadResponse, log_service_client::LogServiceClient, read_answer::Result as OnStream,
    read_from::From,
};
use quorate_raft_node::runtime;
use tonic::{Request, Status, transport::Channel};

use super::{
    Logs, append,
    cluster::{Cluster, detail},
    create, from,
    levels::{consistency, describe},
    many, part,
};

const LOG: &str = "a";

/// Between reads of each node.
const EVERY: Duration = Duration::from_millis(25);

/// Reads outlast every pause of a node.
const TIMEOUT: Duration = Duration::from_secs(40);

/// What was acknowledged, and when.
#[derive(Default)]
struct Acknowledged {
    /// When each acknowledgement arrived, and the end of the log in it.
    ends: Mutex<Vec<(Instant, u64)>>,
}

impl Acknowledged {
    fn note(&self, end: u64) {
        self.ends.lock().unwrap().push((Instant::now(), end));
    }

    /// The end of the log in a state that shows everything acknowledged before `moment`.
    fn before(&self, moment: Instant) -> u64 {
        let ends = self.ends.lock().unwrap();
        let upto = ends.partition_point(|(at, _)| *at < moment);
        // Ends rise: one writer, one append at a time.
        upto.checked_sub(1).map_or(0, |last| ends[last].1)
    }
}

/// Appends, one after the other, wherever the leader is.
async fn write(clients: Vec<Logs>, acknowledged: Arc<Acknowledged>, stop: Arc<AtomicBool>) {
    let mut at = 0;
    while !stop.load(Ordering::Relaxed) {
        let part = part(LOG, &["v"], AppendConditions::default());
        let mut request = Request::new(AppendRequest { part: Some(part), ..Default::default() });
        request.set_timeout(Duration::from_millis(700));
        match clients[at].clone().append(request).await {
            Ok(done) => {
                let part = done.into_inner().part.expect("where it went");
                acknowledged.note(part.next_offset);
                runtime::sleep(Duration::from_millis(2)).await;
            }
            // It may have been appended anyway, which is no problem for any claim.
            Err(status) => {
                let hint = (!status.details().is_empty()).then(|| detail(&status).leader).flatten();
                at = hint.map_or((at + 1) % clients.len(), |l| l.node_id as usize - 1);
                runtime::sleep(Duration::from_millis(10)).await;
            }
        }
    }
}

/// One answer, or one header of a tail.
struct Answer {
    node: usize,
    /// The request, for messages.
    what: String,
    header: ReadHeader,
    /// Moments before which everything acknowledged must be visible, and what claims that.
    claims: Vec<(&'static str, Instant)>,
}

impl Answer {
    /// The answer to a read that was sent at `sent`.
    fn of_read(node: usize, what: String, sent: Instant, header: ReadHeader) -> Self {
        let ago = |ms| sent.checked_sub(Duration::from_millis(ms));
        let given = header.given.as_ref().expect("an answer states its level");
        let by_level = match given.level() {
            Level::Linearizable => Some(sent),
            Level::Bounded => ago(given.max_staleness_ms.expect("its bound")),
            Level::Eventual | Level::Unspecified => None,
        };
        let by_age = header.age_ms.and_then(ago);
        let claims = by_level
            .map(|m| ("its level", m))
            .into_iter()
            .chain(by_age.map(|m| ("its age", m)))
            .collect();
        Self { node, what, header, claims }
    }
}

/// The results of all reads of a test.
#[derive(Default)]
struct Answers {
    answers: Mutex<Vec<Answer>>,
    refused: AtomicU64,
}

const LEVELS: [(Level, Option<u64>); 5] = [
    (Level::Eventual, None),
    (Level::Bounded, Some(20)),
    (Level::Bounded, Some(500)),
    (Level::Bounded, Some(5_000)),
    (Level::Linearizable, None),
];

const UNMET: [OnUnmet; 5] =
    [OnUnmet::ServeAndMark, OnUnmet::Wait, OnUnmet::Fail, OnUnmet::Redirect, OnUnmet::Forward];

/// Regularly sends a read to every node, without waiting for earlier ones.
async fn read(clients: Vec<Logs>, answers: Arc<Answers>, stop: Arc<AtomicBool>) {
    let mut reads = tokio::task::JoinSet::new();
    let mut round = 0;
    while !stop.load(Ordering::Relaxed) {
        let (level, ms) = LEVELS[round % LEVELS.len()];
        let on_unmet = UNMET[round / LEVELS.len() % UNMET.len()];
        round += 1;
        for (node, client) in clients.iter().enumerate() {
            let (mut client, answers) = (client.clone(), answers.clone());
            reads.spawn(async move {
                let asked = consistency(level, ms, on_unmet);
                let what = format!("{level:?}, {on_unmet:?}, round {round}");
                let sent = Instant::now();
                // In turn: the log's description, and its last record by a call and on a stream.
                let header = match round % 4 {
                    0 | 2 => describe(&mut client, LOG, asked, TIMEOUT).await.map(|a| a.header),
                    1 => last_record(&mut client, asked).await,
                    _ => last_record_on_a_stream(&mut client, asked).await,
                };
                match header {
                    Ok(header) => {
                        let header = header.expect("a header");
                        let answer = Answer::of_read(node, what, sent, header);
                        answers.answers.lock().unwrap().push(answer);
                    }
                    Err(_) => drop(answers.refused.fetch_add(1, Ordering::Relaxed)),
                }
            });
        }
        runtime::sleep(EVERY).await;
    }
    while reads.join_next().await.is_some() {}
}

fn of_last_record(asked: Consistency) -> ReadRequest {
    ReadRequest { consistency: Some(asked), ..from(LOG, From::Last(1)) }
}

/// The header of a read of the last record.
async fn last_record(client: &mut Logs, asked: Consistency) -> Result<Option<ReadHeader>, Status> {
    let mut request = Request::new(of_last_record(asked));
    request.set_timeout(TIMEOUT);
    let mut stream = client.read(request).await?.into_inner();
    let first = stream.message().await?.expect("a first message");
    while stream.message().await?.is_some() {}
    Ok(checked_header(first))
}

/// The same as one of the reads of a stream.
async fn last_record_on_a_stream(
    client: &mut Logs,
    asked: Consistency,
) -> Result<Option<ReadHeader>, Status> {
    match many::alone(client, of_last_record(asked)).await? {
        OnStream::Ok(whole) => Ok(checked_header(whole)),
        refused => Err(Status::unavailable(format!("{refused:?}"))),
    }
}

fn checked_header(first: ReadResponse) -> Option<ReadHeader> {
    let header = first.header.expect("a header");
    let end = first.batches.last().map_or(0, |b| b.first_offset + u64::from(b.count));
    assert!(end == header.next_offset || first.batches.is_empty() && header.next_offset == 0);
    Some(header)
}

/// How long a tail's header may take from the node to the reader on a busy machine. This is much
/// less than a busy reader or a stopped node adds to an age.
const TRANSIT: Duration = Duration::from_millis(400);

/// Follows the log at one node, and checks the age that the SDK reports for each header. The reader
/// fetches the next one only after `busy`.
async fn tail(
    node: usize,
    endpoint: String,
    busy: Duration,
    answers: Arc<Answers>,
    stop: Arc<AtomicBool>,
) {
    let endpoint = Endpoint::new(&endpoint).expect("an address");
    let client = Client::builder().endpoints([endpoint.as_str()]).build().expect("a client");
    while !stop.load(Ordering::Relaxed) {
        let tail = client.tail(LOG).consistency(quorate_client::Consistency::eventual());
        let tail = tail.header_interval(Duration::from_millis(20)).at(&endpoint);
        let Ok(mut tailer) = tail.timeout(Duration::from_secs(5)).open().await else {
            answers.refused.fetch_add(1, Ordering::Relaxed);
            runtime::sleep(EVERY).await;
            continue;
        };
        let mut waiting_since = Instant::now();
        while !stop.load(Ordering::Relaxed) {
            let event = match runtime::timeout(EVERY * 4, tailer.next()).await {
                Ok(Ok(event)) => event,
                Ok(Err(_)) => break,
                Err(_) => continue,
            };
            let TailEvent::Header(header) = event else { continue };
            // The clock is read first, so that a delay in between only makes the claim weaker.
            let now = Instant::now();
            // The age does not include the time in transit, as with any network delay. A node may be
            // stopped between writing a header and sending it, so the first header after a silence
            // may have been in transit all that time.
            let transit = TRANSIT + (now - waiting_since);
            let moment = tailer.age().and_then(|age| now.checked_sub(age + transit));
            let claims = moment.map(|moment| ("the age of the tail", moment)).into_iter().collect();
            let what = format!("a tail whose reader is busy for {busy:?}");
            answers.answers.lock().unwrap().push(Answer { node, what, header, claims });
            runtime::sleep(busy).await;
            waiting_since = Instant::now();
        }
    }
}

/// A cluster under load, and the answers of its readers.
struct Load {
    cluster: Cluster,
    acknowledged: Arc<Acknowledged>,
    answers: Arc<Answers>,
    stop: Arc<AtomicBool>,
    tasks: Vec<runtime::Task<()>>,
}

impl Load {
    async fn start(extra: &str) -> Self {
        let cluster = Cluster::start(3, extra).await;
        let leader = cluster.leader().await;
        create(&mut cluster.logs(leader), LOG).await;
        let done = append(&mut cluster.logs(leader), LOG, &["first"]).await;
        let (acknowledged, answers) = (Arc::<Acknowledged>::default(), Arc::<Answers>::default());
        acknowledged.note(done.part.expect("where it went").next_offset);
        let stop = Arc::<AtomicBool>::default();
        // Separate connections, so that calls to a paused node don't delay others.
        let clients =
            || -> Vec<LogServiceClient<Channel>> { (0..3).map(|n| cluster.logs(n)).collect() };
        let mut tasks = vec![
            runtime::spawn(write(clients(), acknowledged.clone(), stop.clone())),
            runtime::spawn(read(clients(), answers.clone(), stop.clone())),
        ];
        for node in 0..3 {
            for busy in [Duration::ZERO, Duration::from_millis(700)] {
                let (answers, stop) = (answers.clone(), stop.clone());
                tasks.push(runtime::spawn(tail(node, cluster.url(node), busy, answers, stop)));
            }
        }
        Self { cluster, acknowledged, answers, stop, tasks }
    }

    /// Waits until this many further appends were acknowledged.
    async fn appends(&self, count: usize) {
        let acknowledged = || self.acknowledged.ends.lock().unwrap().len();
        let (began, enough) = (Instant::now(), acknowledged() + count);
        while acknowledged() < enough {
            assert!(began.elapsed() < Duration::from_secs(60), "appends have stopped");
            runtime::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Ends the load and checks every answer.
    async fn check(self, what: &str) {
        self.stop.store(true, Ordering::Relaxed);
        for task in self.tasks {
            task.await.expect("no task of the load panics");
        }
        let answers = std::mem::take(&mut *self.answers.answers.lock().unwrap());
        let mut proven: BTreeMap<usize, usize> = BTreeMap::new();
        let mut by_claim: BTreeMap<&str, usize> = BTreeMap::new();
        let mut oldest = 0;
        for answer in &answers {
            for (claim, moment) in &answer.claims {
                let must_show = self.acknowledged.before(*moment);
                assert!(
                    answer.header.next_offset >= must_show,
                    "{what}: node {} answered a read ({}) with the first {} records, but by \
                     {claim} it had to show {must_show}: {:?}",
                    answer.node + 1,
                    answer.what,
                    answer.header.next_offset,
                    answer.header,
                );
                *proven.entry(answer.node).or_default() += 1;
                *by_claim.entry(claim).or_default() += 1;
            }
            oldest = oldest.max(answer.header.age_ms.unwrap_or(0));
        }
        println!(
            "{what}: {} answers, {} refusals, claims by node {proven:?}, {by_claim:?}, oldest age stated \
             {oldest} ms, {} appends",
            answers.len(),
            self.answers.refused.load(Ordering::Relaxed),
            self.acknowledged.ends.lock().unwrap().len()
        );
        assert!(
            proven.len() == 3 && proven.values().all(|n| *n > 20),
            "too few claims: {proven:?}"
        );
        assert!(by_claim.len() == 3 && by_claim.values().all(|n| *n > 20), "{by_claim:?}");
    }
}

/// The process is stopped between its probes and its answers, and the others continue.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_answer_is_older_than_it_claims_after_a_follower_was_stopped() {
    let load = Load::start("").await;
    load.appends(100).await;
    let follower = (load.cluster.leader().await + 1) % 3;
    load.cluster.pause(follower);
    runtime::sleep(Duration::from_secs(10)).await;
    load.appends(50).await;
    load.cluster.resume(follower);
    load.appends(200).await;
    load.check("follower stopped for 10 s").await;
}

/// An old leader that wakes up still believes that it leads, but gets no proof.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_answer_is_older_than_it_claims_after_a_stopped_leader_was_replaced() {
    let load = Load::start("").await;
    for _ in 0..3 {
        load.appends(50).await;
        let leader = load.cluster.leader().await;
        load.cluster.pause(leader);
        // The others elect, and acknowledge more.
        load.appends(100).await;
        load.cluster.resume(leader);
    }
    load.appends(100).await;
    load.check("leader stopped").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_answer_is_older_than_it_claims_while_nodes_are_killed_and_restarted() {
    let mut load = Load::start("").await;
    for round in 0..4 {
        load.appends(50).await;
        let leader = load.cluster.leader().await;
        let victim = (leader + round) % 3;
        load.cluster.kill(victim);
        load.appends(50).await;
        load.cluster.run(victim);
    }
    load.appends(100).await;
    load.check("kill -9").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_answer_is_older_than_it_claims_while_a_replica_installs_snapshots() {
    let extra = "[log]\nsegment_mb = 16\nretain_mb = 1\n[state]\nflush_interval_s = 1";
    let load = Load::start(extra).await;
    let cluster = &load.cluster;
    let bulk = quorate_local::noise(0, 1 << 20);
    create(&mut cluster.logs(cluster.leader().await), "bulk").await;
    for _ in 0..2 {
        let mut leader = cluster.leader().await;
        let away = (leader + 1) % 3;
        cluster.pause(away);
        let at = cluster.applied(leader).await;
        let mut left = 400;
        while cluster.purged(leader).await <= at {
            assert!(left > 0, "the log is never purged");
            left -= 1;
            let part = part("bulk", &[&bulk, &bulk, &bulk], AppendConditions::default());
            let append = AppendRequest { part: Some(part), ..Default::default() };
            // A busy machine may have made another node the leader.
            if cluster.logs(leader).append(append).await.is_err() {
                leader = cluster.leader().await;
            }
        }
        cluster.resume(away);
        let reached = cluster.applied(leader).await;
        let began = Instant::now();
        while cluster.applied(away).await < reached {
            assert!(began.elapsed() < Duration::from_secs(60), "it does not catch up");
            runtime::sleep(Duration::from_millis(10)).await;
        }
        let installed = "quorate_snapshot_duration_seconds_count{group=\"0\",action=\"installed\"}";
        assert!(cluster.metric(away, installed).await >= 1.0, "it came by a snapshot");
        load.appends(20).await;
    }
    load.check("snapshot installs").await;
}
