//! The scripted server of the SDK's own tests decides appends like a real one: the same script has
//! the same outcomes on both.

use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_client::{AppendOptions, Batch, Consistency, ProducerId};
use quorate_proto::v1::{
    AppendConditions, AppendPart, AppendRequest, AppendResponse, ErrorDetail, Producer,
};

use crate::sdk::{client, cluster::Cluster, cluster::detail, scripted::State};

/// Appends that a log remembers for each producer.
const REMEMBERED: u64 = 64;

type Outcome = Result<AppendResponse, ErrorDetail>;

enum Step {
    /// An append to log "l", or to another one.
    Append { log: &'static str, value: String, conditions: AppendConditions },
    /// The log's writer epoch is raised.
    Fence,
}

fn append(value: &str, change: impl FnOnce(&mut AppendConditions)) -> Step {
    let mut conditions = AppendConditions::default();
    change(&mut conditions);
    Step::Append { log: "l", value: value.to_owned(), conditions }
}

fn by(id: u8, sequence: u64) -> impl FnOnce(&mut AppendConditions) {
    let id = Bytes::copy_from_slice(&[id; 16]);
    move |conditions| conditions.producer = Some(Producer { id, sequence, counts_records: None })
}

fn script() -> Vec<Step> {
    let conditions = AppendConditions::default;
    let mut script = vec![
        Step::Append { log: "nope", value: "a".to_owned(), conditions: conditions() },
        append("a", |c| c.incarnation = Some(u64::MAX)),
        append("a", |c| c.expected_offset = Some(7)),
        append("a", |c| c.expected_offset = Some(0)),
        append("a", |c| c.writer_epoch = Some(3)),
        // Unknown, new, repeated, repeated with other bytes, ahead.
        append("b", by(1, 5)),
        append("b", by(1, 0)),
        append("b", by(1, 0)),
        append("c", by(1, 0)),
        append("c", by(1, 2)),
        // Several violated conditions: the first one counts.
        append("c", |c| {
            by(2, 5)(c);
            c.expected_offset = Some(70);
        }),
        append("b", |c| {
            by(1, 0)(c);
            c.expected_offset = Some(70);
        }),
    ];
    script.extend((1..=REMEMBERED + 1).map(|n| append(&n.to_string(), by(1, n))));
    script.extend([
        // A forgotten append, and the oldest that is remembered.
        append("1", by(1, 1)),
        append("2", by(1, 2)),
        Step::Fence,
        append("d", |_| {}),
        append("d", |c| c.writer_epoch = Some(9)),
        append("d", |c| c.writer_epoch = Some(1)),
        append("d", by(3, 4)),
        append("2", by(1, 2)),
    ]);
    script
}

fn request(log: &str, value: &str, conditions: &AppendConditions) -> AppendRequest {
    let batch = Batch::of([value.to_owned()]).expect("a batch");
    let part = AppendPart {
        log: log.to_owned(),
        batch: batch.bytes().clone(),
        batch_crc32c: Some(batch.crc32c()),
        conditions: Some(conditions.clone()),
        ..Default::default()
    };
    AppendRequest { part: Some(part), ..Default::default() }
}

/// What matters to a client.
fn summary(outcome: &Outcome) -> String {
    match outcome {
        Ok(answer) => {
            let part = answer.part.as_ref().expect("a part");
            let (first, next, again) = (part.first_offset, part.next_offset, part.deduplicated);
            format!("{first}..{next}, repeated: {again}")
        }
        Err(error) => format!(
            "{:?}, retry: {}, effect: {:?}, next offset {:?}, sequence {:?}, epoch {:?}, stamped: {}",
            error.kind(),
            error.retryable,
            error.effect(),
            error.next_offset,
            error.next_sequence,
            error.writer_epoch,
            error.stamp.is_some(),
        ),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_scripted_server_decides_appends_like_a_real_one() {
    let cluster = Cluster::start(3, "").await;
    let client = client(&cluster);
    client.create_log("l", false).await.expect("a log");
    let leader = cluster.leader().await;
    let mut scripted = State::default();
    scripted.create("l");
    let mut differences = Vec::new();
    let mut refusals = std::collections::BTreeSet::new();
    for (n, step) in script().into_iter().enumerate() {
        match step {
            Step::Fence => {
                let epoch = client.fence("l", None, None).await.expect("an epoch").writer_epoch;
                scripted.logs.get_mut("l").expect("it was created").epoch = Some(epoch);
            }
            Step::Append { log, value, conditions } => {
                let request = request(log, &value, &conditions);
                let real = cluster.logs(leader).append(request.clone()).await;
                let real = real.map(|answer| answer.into_inner()).map_err(|e| detail(&e));
                let (real, scripted) = (summary(&real), summary(&scripted.append(&request)));
                if scripted != real {
                    let step = format!("step {n}: {value:?} to {log} under {conditions:?}");
                    differences.push(format!("{step}\n  real:     {real}\n  scripted: {scripted}"));
                }
                refusals.extend(real.split_once(", retry").map(|(kind, _)| kind.to_owned()));
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    assert_eq!(refusals.len(), 9, "every refusal of an append came up: {refusals:?}");
}

/// A cluster whose logs can forget producers at once.
async fn cluster_that_forgets() -> Cluster {
    let cluster = Cluster::start(3, "").await;
    for node in 0..3 {
        cluster.wait_for(node, "producers can be ended", |group| group.level >= 2).await;
    }
    client(&cluster).create_log("l", false).await.expect("a log");
    cluster
}

/// As after a day of silence, or when others pushed it out.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_producer_that_was_forgotten_goes_on() {
    let cluster = cluster_that_forgets().await;
    let (client, other) = (client(&cluster), client(&cluster));
    for n in 0..4_u64 {
        let appended = client.append("l", [n.to_string()]).await.expect("an append");
        assert_eq!((appended.first_offset, appended.deduplicated), (n, false));
        if n % 2 == 1 {
            let read = client.read("l").last(1).open().await.expect("a read").next_batch().await;
            let (id, sequence) = read.expect("a read").expect("a batch").producer().expect("one");
            assert_eq!(sequence, 1, "the second append of each producer");
            assert!(other.end_producer("l", id, None).await.expect("an answer"));
        }
    }
}

/// Each run of a program that appends a little is another producer.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn short_runs_leave_no_producer_behind() {
    let cluster = cluster_that_forgets().await;
    for n in 0..3_u64 {
        let client = client(&cluster);
        client.append("l", [n.to_string()]).await.expect("an append");
        client.append_once("l", ["once"], &AppendOptions::default()).await.expect("an append");
        let id = ProducerId::random();
        let producer = client.producer("l").resume(id, 0).open().await.expect("a producer");
        producer.append(["resumable"]).await.expect("admission");
        producer.close().await.expect("a delivery");
        client.close().await;
        // A busy machine may take longer than the timeout.
        let began = Instant::now();
        loop {
            let (log, _) =
                client.describe_log("l", &Consistency::linearizable()).await.expect("a log");
            if log.producers == 1 {
                break;
            }
            let left =
                format!("{} producers instead of the one that may be resumed", log.producers);
            assert!(began.elapsed() < Duration::from_secs(30), "{left}");
        }
        assert!(client.end_producer("l", id, None).await.expect("an answer"));
    }
}
