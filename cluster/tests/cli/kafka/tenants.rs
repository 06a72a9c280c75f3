//! A tenant's quotas slow and refuse only that tenant, and cover what the gateway stores for it.

use std::{
    collections::HashMap,
    thread,
    time::{Duration, Instant},
};

use kafka_protocol::{ResponseError::*, messages::ProduceRequest};
use quorate_local::{noise, usage::peak_resident_bytes};

use super::{
    harness::{Connection, Gateway},
    produce::{self, NO_ID},
    security::log_in,
    transactions::client::{LONG_MS, Producer},
};
use crate::cluster::Cluster;

/// A secured node, and a gateway with its usual permissions.
pub struct Tenants {
    pub cluster: Cluster,
    pub gateway: Gateway,
}

impl Tenants {
    pub fn start(cluster_id: &str) -> Self {
        let cluster = Cluster::secured_as(cluster_id, 1);
        let own = "read,append,create,fence,trim,configure,delete:_kafka/*";
        cluster.ok(&[
            "access", "add", "kafka", "--allow", own, "--allow", "view:*", "--allow", "delegate",
        ]);
        let file = cluster.path("kafka.token");
        std::fs::write(&file, cluster.ok(&["access", "token", "kafka"])).unwrap();
        let options =
            ["--kafka-transactions", "--token-file", file.to_str().unwrap(), "--require-token"];
        let gateway = Gateway::start(&cluster, &options);
        Self { cluster, gateway }
    }

    /// Adds a principal that may use the topics whose names begin with its own, and returns its token.
    pub fn add(&self, name: &str, options: &[&str]) -> String {
        let rule = format!("read,append,create,configure:{name}.*");
        self.cluster.ok(&[&["access", "add", name, "--allow", &rule], options].concat());
        self.token(name)
    }

    pub fn token(&self, name: &str) -> String {
        self.cluster.ok(&["access", "token", name]).trim().to_owned()
    }

    pub fn connect(&self, name: &str, token: &str) -> Connection {
        log_in(&self.gateway, name, token).unwrap()
    }
}

#[test]
fn a_backlog_at_a_rate_quota_is_throttled_and_takes_no_memory_from_others() {
    let tenants = Tenants::start("0b6f4c1e-52d7-4a83-9c10-6e2f7d3a8b41");
    let shop = tenants.add("shop", &[]);
    let bulk = tenants.add("bulk", &["--bytes-per-s", "200KiB"]);
    let mut bystander = tenants.connect("shop", &shop);
    bystander.create_topic("shop.orders", 1, &[]);
    let mut first = tenants.connect("bulk", &bulk);
    first.create_topic("bulk.import", 1, &[]);
    let batch = produce::request("bulk.import", NO_ID, &[&noise(1, 500_000)]);
    let throttles = [(); 2].map(|()| first.call(9, &batch).throttle_time_ms);
    assert!(throttles[0] == 0 && throttles[1] > 0, "{throttles:?}");

    let before = peak_resident_bytes(tenants.gateway.process.id().unwrap()).unwrap();
    let backlog: Vec<Connection> = (0..40).map(|_| tenants.connect("bulk", &bulk)).collect();
    let sockets: Vec<_> = backlog.iter().map(|it| it.stream.try_clone().unwrap()).collect();
    thread::scope(|scope| {
        for mut connection in backlog {
            let frame = connection.frame(9, &batch);
            scope.spawn(move || {
                // The write fails when the test closes the socket.
                (0..8).try_for_each(|_| std::io::Write::write_all(&mut connection.stream, &frame))
            });
        }
        tenants.cluster.wait("the backlog's first batch", |it| it.next_offset("bulk.import") > 2);
        let order = noise(2, 900_000);
        for offset in 0..20 {
            assert_eq!(bystander.append("shop.orders", NO_ID, &[&order]), Ok(offset));
        }
        let grown = peak_resident_bytes(tenants.gateway.process.id().unwrap()).unwrap() - before;
        sockets.iter().for_each(|socket| socket.shutdown(std::net::Shutdown::Both).unwrap());
        assert!(grown < 24 << 20, "160 MB of backlog took {grown} bytes");
    });
}

#[test]
fn an_idempotent_producer_is_not_told_to_retry_a_batch_that_never_fits() {
    let tenants = Tenants::start("0b6f3a52-8c1d-4e79-a4d3-5e92c7f1b806");
    let token = tenants.add("small", &["--stored-bytes", "100KiB"]);
    let mut producer = tenants.connect("small", &token);
    producer.create_topic("small.events", 1, &[]);
    let id = producer.new_producer();
    let over_quota = producer.append("small.events", (id, 0, 0), &[&noise(1, 200_000)]);
    assert_eq!(over_quota, Err(RecordListTooLarge));

    let limit = ["log", "retention", "small.events", "--max-bytes", "1000B", "--refuse-when-full"];
    tenants.cluster.ok(&limit);
    let over_limit = producer.append("small.events", (id, 1, 0), &[&noise(1, 2000)]);
    assert_eq!(over_limit, Err(RecordListTooLarge));
    let half = noise(2, 600);
    assert_eq!(producer.append("small.events", (id, 2, 0), &[&half]), Ok(0));
    assert_eq!(producer.append("small.events", (id, 2, 1), &[&half]), Err(KafkaStorageError));
}

#[test]
fn a_producer_that_repeats_batches_beyond_its_storage_quota_is_slowed_down() {
    let tenants = Tenants::start("7d2c5e90-3a41-4b6f-8e17-c94b0a6d2f58");
    let token = tenants.add("small", &["--stored-bytes", "100KiB"]);
    let mut producer = tenants.connect("small", &token);
    producer.create_topic("small.events", 1, &[]);
    let value = noise(1, 900_000);
    let began = Instant::now();
    for _ in 0..5 {
        assert_eq!(producer.append("small.events", NO_ID, &[&value]), Err(RecordListTooLarge));
    }
    assert!(began.elapsed() > Duration::from_secs(1), "4.5 MB took {:?}", began.elapsed());
    assert_eq!(producer.append("small.events", NO_ID, &["it fits"]), Ok(0));
}

/// The formula is in docs/reference/disk-and-memory.md.
#[test]
fn a_gateway_stays_within_its_formula_next_to_stalled_producers_and_consumers() {
    const CONNECTIONS: u64 = 150;
    const FORMULA_BYTES: u64 = (60 + 28 + 48 + 2 * 56 + 16 + 2 + CONNECTIONS / 4) << 20;
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &[]);
    let mut first = gateway.connect();
    first.create_topic("t", 1, &[]);
    let value = noise(1, 900_000);
    for _ in 0..12 {
        first.append("t", NO_ID, &[&value]).unwrap();
    }
    let mut consumers: Vec<Connection> = (0..CONNECTIONS / 2).map(|_| gateway.connect()).collect();
    for consumer in &mut consumers {
        (0..3).for_each(|_| consumer.send(12, &super::fetch::request("t", &[0], 8 << 20)));
    }
    let batch = produce::request("t", NO_ID, &[&value]).with_timeout_ms(2000);
    cluster.pause_node(1);
    let (answered, answers) = std::sync::mpsc::channel();
    thread::scope(|scope| {
        for _ in 0..CONNECTIONS / 2 {
            let mut producer = gateway.connect();
            let frame = producer.frame(9, &batch);
            let answered = answered.clone();
            scope.spawn(move || {
                std::io::Write::write_all(&mut producer.stream, &frame.repeat(3)).unwrap();
                answered.send(producer.receive_frame().expect("an answer")).unwrap();
            });
        }
        drop(answered);
        // The first answer is a timeout, so the gateway has had time to read all that it would.
        answers.recv().unwrap();
        cluster.resume_node(1);
    });
    let peak = peak_resident_bytes(gateway.process.id().unwrap()).unwrap();
    assert!(peak < FORMULA_BYTES, "{peak} bytes");
}

#[test]
fn staged_records_count_in_the_quotas_of_their_producer() {
    let tenants = Tenants::start("5a1d8e73-9b24-4c6f-8d05-3f7e2a9c1b60");
    let token = tenants.add("small", &["--stored-bytes", "1MiB", "--bytes-per-s", "500KiB"]);
    tenants.cluster.ok(&["topic", "create", "small.events", "--partitions", "1"]);
    let mut producer = Producer::start(tenants.connect("small", &token), "job");
    producer.add(&["small.events"]).unwrap();
    let value = noise(1, 300_000);
    let mut stage = || {
        let request: ProduceRequest = producer.produce_request("small.events", &[&value]);
        let answer = producer.connection.call(9, &request);
        (answer.responses[0].partition_responses[0].error_code, answer.throttle_time_ms)
    };
    let answers = [(); 4].map(|()| stage());
    assert_eq!(answers.map(|(code, _)| code), [0, 0, 0, KafkaStorageError.code()]);
    assert!(answers.iter().any(|(_, throttle_ms)| *throttle_ms > 0), "{answers:?}");
    producer.abort().unwrap();
}

#[test]
fn the_rows_of_a_tenants_ids_count_in_its_quota() {
    let tenants = Tenants::start("c3e97b20-6d15-4f8a-b2c4-81a5d0e6f739");
    let small = tenants.add("small", &["--stored-bytes", "1MiB"]);
    let shop = tenants.add("shop", &[]);
    // These ids are all in one table, which has 256 KiB for the tenant.
    let long = |number: u32| format!("{number:x<3900}");
    let mut ids = (0..).map(long).filter(|id| crc32c::crc32c(id.as_bytes()).is_multiple_of(16));
    let init = |id: &str| Producer::new(tenants.connect("small", &small), id).init(LONG_MS);
    let accepted: Vec<String> = ids.by_ref().take(100).take_while(|id| init(id).is_ok()).collect();
    assert!((60..70).contains(&accepted.len()), "{}", accepted.len());
    tenants.gateway.await_line("which is that table's part of the storage quota");
    init(&accepted[0]).unwrap();
    Producer::start(tenants.connect("shop", &shop), &ids.next().unwrap());
}

#[test]
fn an_id_is_closed_to_viewers_exclusive_with_a_rule_and_freed_by_an_administrator() {
    let tenants = Tenants::start("9f42a6d8-1c73-4e5b-a097-2b8d6c4e5f13");
    let refused = Err(TransactionalIdAuthorizationFailed);
    tenants.cluster.ok(&["access", "add", "viewer", "--allow", "view:*"]);
    tenants.cluster.ok(&["access", "add", "operator", "--allow", "admin"]);
    let tokens = HashMap::from([
        ("viewer", tenants.token("viewer")),
        ("operator", tenants.token("operator")),
        ("shop", tenants.add("shop", &[])),
        ("other", tenants.add("other", &[])),
    ]);
    let init = |name: &str, id: &str| {
        Producer::new(tenants.connect(name, &tokens[name]), id).init(LONG_MS)
    };
    assert_eq!(init("viewer", "shop.checkout"), refused);

    for id in ["shop.checkout", "shared"] {
        assert_eq!([init("other", id), init("shop", id)], [Ok(()), refused]);
    }
    assert_eq!([init("operator", "shared"), init("shop", "shared")], [Ok(()), Ok(())]);

    tenants.cluster.ok(&["access", "add", "shop", "--allow", "own:kafka-txn:shop.*"]);
    tenants
        .cluster
        .wait("the gateway to learn the rule", |_| init("other", "shop.checkout") == refused);
    assert_eq!([init("other", "shop.new"), init("shop", "shop.checkout")], [refused, Ok(())]);
}
