//! Programs whose token files are renewed outlive their tokens.

use std::{
    fs,
    path::Path,
    sync::mpsc::{self, RecvTimeoutError},
    thread,
    time::{Duration, UNIX_EPOCH},
};

use quorate_client::{Client, ClientBuilder, ErrorReason, TailEvent, Tailer};
use quorate_local::{Process, issuer::Issuer};
use tokio::{runtime::Runtime, time::timeout};

use super::{LOG, assert_hidden, cluster_for, longest_token};
use crate::{
    cluster::{Cluster, TIMEOUT},
    gateway::client::Gateway as HttpGateway,
    kafka::{harness::Gateway as KafkaGateway, produce::NO_ID},
    sites::Site,
};

/// Nodes refuse a token three to four seconds after it was issued.
const LIFETIME: Duration = Duration::from_secs(1);
const CLOCK_SKEW_S: u64 = 2;

const RENEW_EVERY: Duration = Duration::from_millis(250);

/// Keeps a fresh token of the subject `own` in the file while `test` runs. Its principal may do everything.
fn with_renewals(cluster: &Cluster, issuer: &Issuer, file: &Path, test: impl FnOnce()) {
    cluster.ok(&["access", "add", "own", "--allow", "admin", "--login", "test:sub=own"]);
    let renew = || issuer.write_token(file, "own", LIFETIME).unwrap();
    renew();
    thread::scope(|scope| {
        let (_running, ended) = mpsc::channel::<()>();
        scope.spawn(move || {
            while ended.recv_timeout(RENEW_EVERY) == Err(RecvTimeoutError::Timeout) {
                renew();
            }
        });
        test();
    });
}

fn builder(cluster: &Cluster) -> ClientBuilder {
    Client::builder().endpoints([cluster.address(1)]).ca_file(cluster.path("certs/ca.pem"))
}

/// Repeats `step` until three tokens in a row have been in the file and have expired. Returns these.
fn outlive_three_tokens(cluster: &Cluster, file: &Path, mut step: impl FnMut()) -> [String; 3] {
    let runtime = Runtime::new().unwrap();
    let tokens = [(); 3].map(|()| {
        let token = fs::read_to_string(file).unwrap();
        let client = builder(cluster).token(&token).build().unwrap();
        cluster.wait("the token to expire", |_| {
            step();
            let refusal = runtime.block_on(client.who_am_i()).err();
            refusal.is_some_and(|refusal| refusal.reason() == Some(&ErrorReason::ExpiredToken))
        });
        token
    });
    step();
    tokens
}

async fn next_batch_offset(tailer: &mut Tailer) -> u64 {
    loop {
        if let TailEvent::Batch(batch) = tailer.next().await.unwrap() {
            return batch.offsets().start;
        }
    }
}

#[test]
fn the_streams_of_the_sdk_continue_with_each_new_token() {
    let issuer = Issuer::start().unwrap();
    let cluster = cluster_for(&issuer, CLOCK_SKEW_S);
    let file = cluster.path("token");
    let runtime = Runtime::new().unwrap();
    let longest = builder(&cluster).token(longest_token(&issuer)).build().unwrap();
    assert_eq!(runtime.block_on(longest.who_am_i()).unwrap().name, "app");

    with_renewals(&cluster, &issuer, &file, || {
        let client = builder(&cluster).token_file(&file).build().unwrap();
        let producer = runtime.block_on(client.producer(LOG).open()).unwrap();
        let tail = || client.tail(LOG).from_offset(0);
        let mut alone = runtime.block_on(tail().open()).unwrap();
        let mut shared = runtime.block_on(tail().shared_with_proofs().open()).unwrap();
        let mut worker = runtime.block_on(client.consume(LOG, "worker").open()).unwrap();
        let mut request = client.lock("leader").lease(Duration::from_secs(6));
        let lock = runtime.block_on(request.acquire()).unwrap();
        let mut offset = 0;
        outlive_three_tokens(&cluster, &file, || {
            let step = async {
                let appended = producer.append(["a"]).await.unwrap().await.unwrap();
                assert_eq!(appended.first_offset, offset);
                assert_eq!(next_batch_offset(&mut alone).await, offset);
                assert_eq!(next_batch_offset(&mut shared).await, offset);
                let delivery = worker.next().await.unwrap();
                assert_eq!(delivery.records().next().unwrap().unwrap().offset, offset);
                worker.done(&delivery);
                let small_read = client.read(LOG).from_offset(offset).max_records(1);
                assert!(small_read.open().await.unwrap().next_batch().await.unwrap().is_some());
                lock.check().unwrap();
            };
            runtime.block_on(async { timeout(TIMEOUT, step).await }).unwrap();
            offset += 1;
        });
        runtime.block_on(worker.close()).unwrap();
        runtime.block_on(lock.release()).unwrap();
    });
}

#[test]
fn commands_and_services_continue_with_each_new_token_of_their_own() {
    let issuer = Issuer::start().unwrap();
    let credentials = "ca = \"certs/ca.pem\"\ntoken_file = \"token\"\n";
    let eu = Site::of(cluster_for(&issuer, CLOCK_SKEW_S), credentials);
    let us = Site::with_groups(1);
    let file = eu.path("token");
    with_renewals(&eu, &issuer, &file, || {
        // A token takes precedence over the administrator's certificate.
        let own = ["--token-file", file.to_str().unwrap()];
        let start = |name: &str, words: &[&str]| {
            let mut process = Process::new(eu.path(&format!("{name}.log")));
            process.start(eu.command(&[words, &own[..]].concat())).unwrap();
            process
        };
        let archive = eu.path("archive").display().to_string();
        let archiver = start("archiver", &["archive", "run", "--to", &archive, "--every", "500ms"]);
        let tail = start("tail", &["tail", LOG, "--from", "0"]);
        let runner = us.mirror("dr", &eu, LOG);
        let shared = [&own[..], &["--share-credentials"]].concat();
        let http = HttpGateway::start(&eu, &shared);
        let mut events = http.tail(&format!("/v1/logs/{LOG}/tail?from=0"), None);
        let kafka = KafkaGateway::start(&eu, &shared);
        let mut producer = kafka.connect();

        let mut count = 0;
        let tokens = outlive_three_tokens(&eu, &file, || {
            let value = format!("record {count}");
            assert_eq!(producer.append(LOG, NO_ID, &[&value]), Ok(count));
            assert_eq!(events.record().0, value);
            count += 1;
        });
        let appended_ms = UNIX_EPOCH.elapsed().unwrap().as_millis() as u64;
        let last = format!("record {}", count - 1);
        eu.wait("the tail", |_| tail.output().unwrap().contains(&last));
        us.wait("the copy", |us| us.next_offset(LOG) == count.cast_unsigned());
        eu.wait("the archive", |eu| {
            // The archiver stores a round only if something has changed.
            producer.append(LOG, NO_ID, &["later"]).unwrap();
            eu.json(&["archive", "status", &archive])["complete_until_ms"].as_u64()
                >= Some(appended_ms)
        });
        for process in [&archiver, &tail, &runner.0, &kafka.process] {
            let output = process.output().unwrap();
            assert!(process.is_running() && !output.contains("expired"), "{output}");
            tokens.iter().for_each(|token| assert_hidden(token, &output));
        }
    });
}
