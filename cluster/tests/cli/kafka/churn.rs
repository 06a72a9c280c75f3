//! Every kind of named thing comes and goes, round after round under new names. Once the things have ended, the cluster
//! stores as much as after the round before, and node and gateway use as much memory.

use std::{
    collections::BTreeMap,
    fs,
    time::{Duration, Instant},
};

use futures::{StreamExt, stream};
use kafka_protocol::{
    ResponseError::GroupIdNotFound,
    messages::{DeleteGroupsRequest, DeleteGroupsResponse, ListGroupsRequest},
};
use quorate_client::{
    Acknowledgement, ClaimOptions, Client, Consistency, CursorMode, CursorPlace, LogInfo,
    table::{TableLimits, TableOptions},
};
use quorate_proto::{
    kafka::{TRANSACTION_TABLES, transaction_table},
    route::AUDIT_LOG,
};
use tokio::runtime::Runtime;

use super::{
    groups::client::{Member, SUBSCRIPTION, TOPIC},
    harness::{Gateway, topic},
    produce::NO_ID,
    topics::admin::{Admin, SET, answer, edit},
    transactions::client::Producer,
};
use crate::{
    cluster::{Cluster, TIMEOUT},
    passing_time::{DAY, HOUR, MINUTE, Time},
};

const ROUNDS: usize = 5;
/// In the first rounds, caches and tables grow to their working sizes.
const WARM_ROUNDS: usize = 2;
/// Of each kind in a round.
const THINGS: usize = 200;
/// Of the kinds that take a process each.
const PRINCIPALS: usize = 10;
const GATEWAYS: usize = 2;

const SKIP_EVERY: Duration = Duration::from_millis(1500);
/// A transactional id lasts two weeks. All rounds together stay within the year of the certificates.
const MOST_SKIPS: u32 = 28;

/// For each round after the warm ones.
const NODE_GROWTH_KB: u64 = 2048;
const GATEWAY_GROWTH_KB: u64 = 512;

/// Small caches are full after the warm rounds, and jemalloc returns freed memory at once.
const VARIABLES: [(&str, &str); 5] = [
    ("QUORATE_LOG_CACHE_MB", "1"),
    ("QUORATE_READS_CACHE_MB", "1"),
    ("QUORATE_STATE_MEMTABLE_MB", "1"),
    ("QUORATE_STATE_BLOCK_CACHE_MB", "1"),
    ("MALLOC_CONF", "dirty_decay_ms:0,muzzy_decay_ms:0,tcache:false,narenas:1"),
];

/// These outlast the rounds, and so show what they keep of the things that have used them.
const LOG: &str = "lasting-log";
const TABLE: &str = "lasting-table";
const GROUP: &str = "lasting-group";

const JOURNALS: &str = "_kafka/groups/";

/// The amounts that the cluster stores, by their names.
type Stored = BTreeMap<String, u64>;

struct Scene {
    gateway: Gateway,
    client: Client,
    runtime: Runtime,
    cluster: Cluster,
    time: Time,
}

/// Long names make it easier to notice what remains.
fn names(kind: &str, round: usize, count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{kind}-{round}-{number:0>48}")).collect()
}

fn anonymous_memory_kb(process: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{process}/status")).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:")).unwrap();
    line.trim_end_matches("kB").trim().parse().unwrap()
}

impl Scene {
    fn start() -> Self {
        let mut cluster = Cluster::secured_as("5b0f6a52-93c4-4d1e-b7a8-2e6c1f0d9a37", 1);
        let time = Time::of(&mut cluster);
        let variables = VARIABLES.map(|(name, value)| (name, value.to_owned()));
        cluster.restart_in(time.variables().into_iter().chain(variables).collect());
        let token = cluster.path("root.token");
        let file = token.to_str().unwrap();
        cluster.ok(&["access", "token", "root", "--valid", "360d", "--save", file]);
        let runtime = Runtime::new().unwrap();
        let builder = Client::builder().endpoints([cluster.endpoints()]).request_timeout(TIMEOUT);
        let builder = builder.ca_file(cluster.path("certs/ca.pem")).token_file(&token);
        let client = runtime.block_on(async { builder.build().unwrap() });

        let gateway = Gateway::start(&cluster, &["--kafka-transactions", "--share-credentials"]);
        let mut connection = gateway.connect();
        connection.create_topic(TOPIC, 1, &[("retention.ms", "3600000")]);
        // It makes the passes over the groups frequent.
        let mut shortest_retention = edit("", &[("offsets.retention.minutes", SET, "1")]);
        let brokers = 4;
        shortest_retention.resources[0].resource_type = brokers;
        answer(connection.call(1, &shortest_retention).responses[0].error_code).unwrap();
        cluster.ok(&["log", "create", LOG, "--max-age", "1h"]);
        let limits = TableLimits { keep_deletions: Some(HOUR), ..TableLimits::default() };
        let options = TableOptions { limits, ..TableOptions::default() };
        runtime.block_on(client.create_table(TABLE, &options)).unwrap();
        cluster.ok(&["log", "retention", TABLE, "--max-age", "1h"]);
        Self { gateway, client, runtime, cluster, time }
    }

    fn for_each(&self, kind: &str, round: usize, work: impl AsyncFn(&Client, &str)) {
        let names = names(kind, round, THINGS);
        let all = stream::iter(&names).for_each_concurrent(16, |name| work(&self.client, name));
        self.runtime.block_on(all);
    }

    fn churn_with_the_sdk(&self, round: usize) {
        self.for_each("log", round, async |client, name| {
            client.create_log(name, false).await.unwrap();
            client.append(name, ["record"]).await.unwrap();
            client.set_cursor(name, "reader", CursorMode::Shared, None, None).await.unwrap();
            client.delete_log(name, None).await.unwrap();
        });
        self.for_each("table", round, async |client, name| {
            client.create_table(name, &TableOptions::default()).await.unwrap();
            client.table(name).put("key", "value").await.unwrap();
            client.delete_log(name, None).await.unwrap();
        });
        self.for_each("key", round, async |client, name| {
            let table = client.table(TABLE);
            table.put_with_ttl(format!("expiring-{name}"), "value", MINUTE).await.unwrap();
            table.put(name.to_owned(), "value").await.unwrap();
            table.delete(name.to_owned()).await.unwrap();
        });
        self.for_each("cursor", round, async |client, name| {
            client.set_cursor(LOG, name, CursorMode::Ordered, None, None).await.unwrap();
            client.delete_cursor(LOG, name).await.unwrap();
        });
        self.for_each("producer", round, async |client, _| {
            let producer = client.producer(LOG).open().await.unwrap();
            producer.append(["record"]).await.unwrap().await.unwrap();
        });
        self.for_each("_locks/order", round, async |client, name| {
            client.create_log(name, true).await.unwrap();
            let create = Some((CursorMode::Ordered, CursorPlace::Oldest));
            let options = ClaimOptions { create, ..ClaimOptions::default() };
            let claim = client.claim(name, "lock", &options).await.unwrap().claim.unwrap();
            client.fence(name, None, None).await.unwrap();
            let log = name.to_owned();
            let cursor = "lock".to_owned();
            let release =
                Acknowledgement { log, cursor, claim, release: true, ..Default::default() };
            client.acknowledge(&release).await.unwrap();
        });
    }

    fn churn_principals(&self, round: usize) {
        let file = self.cluster.path("principal.token").display().to_string();
        for number in 0..PRINCIPALS {
            let name = &format!("principal-{round}-{number}");
            self.cluster.ok(&["access", "add", name, "--allow", &format!("read:{LOG}")]);
            self.cluster.ok(&["access", "token", name, "--save", &file]);
            self.cluster.ok(&["--token-file", &file, "log", "describe", LOG]);
            self.cluster.ok(&["access", "revoke", name]);
        }
    }

    fn churn_with_kafka(&self, round: usize) {
        let mut admin = Admin(self.gateway.connect());
        let mut reader = Member::new(self.gateway.connect(), GROUP);
        for name in names("topic", round, THINGS) {
            admin.create(&name, 2, &[]).unwrap();
            admin.0.append(&name, NO_ID, &["record"]).unwrap();
            let mut commit = reader.commit_request(&[(0, 1, "")]);
            commit.topics[0].name = topic(&name);
            reader.call(8, &commit, |answer| answer.topics[0].partitions[0].error_code).unwrap();
            admin.delete(&name).unwrap();
        }
        // Their offsets would expire only after an hour in which the gateway really runs.
        let mut deletion = DeleteGroupsRequest::default();
        for name in names("with-offsets", round, THINGS) {
            let mut member = Member::new(self.gateway.connect(), &name);
            member.commit(8, &[(0, 0, "")]).unwrap();
            deletion.groups_names.push(member.group);
        }
        let first_error = |answer: &DeleteGroupsResponse| {
            let mut codes = answer.results.iter().map(|result| result.error_code);
            codes.find(|code| ![0, GroupIdNotFound.code()].contains(code)).unwrap_or(0)
        };
        reader.call(2, &deletion, first_error).unwrap();
        // Kafka's producers never say that they have ended.
        for number in 0..THINGS {
            let producer_id = (round * THINGS + number) as i64;
            admin.0.append(TOPIC, (producer_id, 0, 0), &["record"]).unwrap();
        }
        // A group's first rebalance waits for more members, so they all join at once.
        std::thread::scope(|scope| {
            for name in names("without-offsets", round, THINGS) {
                let mut member = Member::new(self.gateway.connect(), &name);
                scope.spawn(move || {
                    member.join(5, SUBSCRIPTION).unwrap();
                    member.sync(3, b"").unwrap();
                    member.leave(3).unwrap();
                });
            }
        });
        for name in names("transactional", round, THINGS) {
            let mut producer = Producer::start(self.gateway.connect(), &name);
            producer.write(&[TOPIC], "record");
            producer.commit().unwrap();
        }
        let orphan = format!("_progress.txn.{round:016x}.1");
        self.cluster.ok(&["cursor", "move", TOPIC, &orphan, "--to", "oldest"]);
    }

    /// Each has another address, and is killed.
    fn churn_gateways(&self) {
        drop([(); GATEWAYS].map(|()| Gateway::start(&self.cluster, &["--kafka-transactions"])));
        self.cluster.wait("the gateways to be gone", |_| self.gateway.brokers().len() == 1);
    }

    /// 0 while some groups are being loaded.
    fn group_count(&self) -> u64 {
        let listed = self.gateway.connect().call(4, &ListGroupsRequest::default());
        if listed.error_code == 0 { listed.groups.len() as u64 } else { 0 }
    }

    /// Lets time pass until only the lasting things are left.
    fn await_the_ends(&self) {
        let began = Instant::now();
        let mut skips = 0;
        let topic_bytes = format!("bytes in {TOPIC}");
        self.cluster.wait("the things to end", |_| {
            // A skip makes the gateway's calls time out, so they get some real time between two.
            if began.elapsed() >= SKIP_EVERY * skips {
                // It also closes idle connections.
                Member::new(self.gateway.connect(), GROUP).commit(8, &[(0, 0, "")]).unwrap();
                self.time.skip(2 * DAY);
                skips += 1;
            }
            let mut stored = self.stored();
            stored.remove(&topic_bytes);
            if skips > MOST_SKIPS {
                assert_eq!(stored, at_rest(), "{}", self.gateway.process.last_lines(20));
            }
            stored == at_rest()
        });
        // To the node, each skip is an outage, after which it leaves topics alone for half a minute.
        self.cluster.wait("an empty topic", |_| !self.stored().contains_key(&topic_bytes));
        // The lasting gateway has a few.
        let producers = || self.logs().iter().map(|log| log.producers).sum::<u64>();
        self.cluster.wait("the sweep of producers", |_| producers() < THINGS as u64 / 4);
    }

    fn logs(&self) -> Vec<LogInfo> {
        let newest = Consistency::linearizable();
        let page = self.runtime.block_on(self.client.list_logs("", 0, None, &newest)).unwrap();
        assert_eq!(page.next_page, None);
        page.logs
    }

    fn stored(&self) -> Stored {
        let mut stored = Stored::new();
        let mut add = |what: &str, place: &str, amount: u64| {
            let place = place.split(|c: char| c.is_ascii_digit()).next().unwrap();
            *stored.entry(format!("{what} in {place}")).or_default() += amount;
        };
        for log in self.logs() {
            let name = log.name.as_str();
            if !is_permanent(name) {
                add("logs", name, 1);
                continue;
            }
            let cursors = self.runtime.block_on(self.client.cursors(name)).unwrap();
            add("cursors", name, cursors.len() as u64);
            add("keys", name, log.table.map_or(0, |table| table.keys));
            if !is_written_in_any_case(name) {
                add("bytes", name, log.stored_bytes + log.table.map_or(0, |table| table.bytes));
            }
        }
        let principals = self.cluster.json(&["access", "list"]);
        add("principals", "the cluster", principals["principals"].as_array().unwrap().len() as u64);
        add("groups", "the cluster", self.group_count());
        stored.retain(|_, amount| *amount > 0);
        stored
    }
}

fn is_permanent(log: &str) -> bool {
    [LOG, TABLE, TOPIC, AUDIT_LOG, "_kafka/brokers"].contains(&log)
        || log.starts_with(JOURNALS)
        || (0..TRANSACTION_TABLES).any(|index| log == transaction_table(index))
}

/// These logs never become empty. They have limits of their own, which the rounds are too few to reach.
fn is_written_in_any_case(log: &str) -> bool {
    log == AUDIT_LOG || log.starts_with(JOURNALS) || log == transaction_table(0)
}

/// What the lasting gateway, group and administrator need.
fn at_rest() -> Stored {
    let amounts = [
        ("cursors in _kafka/brokers", 2),
        ("keys in _kafka/txn/{", 1),
        ("cursors in orders", 1),
        ("groups in the cluster", 1),
        ("principals in the cluster", 1),
    ];
    amounts.map(|(what, amount)| (what.to_owned(), amount)).into()
}

#[track_caller]
fn assert_level(what: &str, after_rounds: &[u64], growth: u64) {
    let allowed = after_rounds[WARM_ROUNDS - 1] + growth * (ROUNDS - WARM_ROUNDS) as u64;
    assert!(after_rounds[ROUNDS - 1] <= allowed, "{what} keep growing: {after_rounds:?}");
}

#[test]
fn stored_size_and_memory_are_level_once_things_have_ended() {
    let scene = Scene::start();
    let mut node_kb = Vec::new();
    let mut gateway_kb = Vec::new();
    for round in 0..ROUNDS {
        scene.churn_with_the_sdk(round);
        scene.churn_principals(round);
        scene.churn_with_kafka(round);
        scene.churn_gateways();
        scene.await_the_ends();
        node_kb.push(anonymous_memory_kb(scene.cluster.process_id(1)));
        gateway_kb.push(anonymous_memory_kb(scene.gateway.process.id().unwrap()));
        println!("node {node_kb:?} KiB, gateway {gateway_kb:?} KiB");
    }
    assert_level("the node's KiB", &node_kb, NODE_GROWTH_KB);
    assert_level("the gateway's KiB", &gateway_kb, GATEWAY_GROWTH_KB);
}
