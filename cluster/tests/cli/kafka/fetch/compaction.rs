//! Cleanup policies, as consumers see them. The state machine's tests have the contract as a property.

use kafka_protocol::ResponseError::OffsetOutOfRange;
use quorate_client::Attributes;

use super::{EARLIEST, MIB, Sdk, error, fetch_one, list, list_in, offsets};
use crate::{
    cluster::{Cluster, text},
    kafka::{
        harness::{Connection, Gateway},
        topics::admin::{Admin, SET},
    },
};

const POLICY: &str = "cleanup.policy";

/// Settings change through one gateway, and the consumer uses another one.
struct Site {
    admin: Admin,
    consumer: Connection,
    sdk: Sdk,
    _gateways: [Gateway; 2],
    cluster: Cluster,
}

/// The offsets that a consumer gets from the earliest one on. `None`: retention has overtaken it.
fn consume(consumer: &mut Connection) -> Option<Vec<i64>> {
    let mut next = list_in(7, consumer, "t", EARLIEST).unwrap().0;
    let mut all = Vec::new();
    loop {
        let data = fetch_one(consumer, "t", next, MIB);
        if error(&data) == Some(OffsetOutOfRange) {
            return None;
        }
        let fetched = offsets(&data);
        let Some(last) = fetched.last() else { return Some(all) };
        next = last + 1;
        all.extend(fetched);
    }
}

impl Site {
    fn start() -> Self {
        let cluster = Cluster::of(1);
        let gateways = [Gateway::start(&cluster, &[]), Gateway::start(&cluster, &[])];
        let admin = Admin(gateways[0].connect());
        let consumer = gateways[1].connect();
        Self { admin, consumer, sdk: Sdk::of(&cluster), _gateways: gateways, cluster }
    }

    /// Appends a batch for each word: `key=value`, or a key to delete.
    fn produce(&self, words: &str) {
        for word in words.split(' ') {
            let mut parts = word.split('=');
            self.sdk.append("t", &[(parts.next(), parts.next(), None)]);
        }
    }

    fn set(&mut self, name: &str, value: &str) {
        assert_eq!(self.admin.alter("t", &[(name, SET, value)]), Ok(()));
    }

    fn wait_for(&mut self, expected: &[i64]) {
        let what = format!("a consumer gets {expected:?}");
        self.cluster
            .wait(&what, |_| consume(&mut self.consumer).is_some_and(|got| got == expected));
    }
}

#[test]
fn a_record_hides_an_earlier_one_only_once_it_is_compacted_itself() {
    let mut site = Site::start();
    assert_eq!(site.admin.create("t", 1, &[(POLICY, "compact")]), Ok(()));
    site.produce("a=1 b=1 a=2");
    site.sdk.trim("t", 2);
    site.produce("b");
    assert_eq!(consume(&mut site.consumer), Some(vec![0, 1, 2, 3]));
    site.sdk.trim("t", 4);
    assert_eq!(consume(&mut site.consumer), Some(vec![2, 3]));
}

#[test]
fn the_time_of_a_tombstone_begins_when_it_is_compacted() {
    let mut site = Site::start();
    assert_eq!(
        site.admin.create("t", 1, &[(POLICY, "compact"), ("delete.retention.ms", "0")]),
        Ok(())
    );
    site.produce("a=1 a b=1");
    site.set("delete.retention.ms", "3600000");
    site.sdk.trim("t", 3);
    assert_eq!(consume(&mut site.consumer), Some(vec![1, 2]));
    site.set("delete.retention.ms", "0");
    site.wait_for(&[2]);
}

#[test]
fn each_change_of_the_policy_takes_effect() {
    let mut site = Site::start();
    assert_eq!(site.admin.create("t", 2, &[("segment.ms", "1")]), Ok(()));
    site.sdk.append_values("t", &["no key"]);
    site.produce("a=1 b=1 a=2");
    site.wait_for(&[0, 1, 2, 3]);

    site.set(POLICY, "compact");
    site.wait_for(&[2, 3]);
    assert_eq!(site.cluster.ok(&["get", "t", "a"]).trim(), "2");

    site.set(POLICY, "delete");
    site.sdk.append_values("t", &["no key"]);
    site.produce("a=3 a=4 c=1");
    site.wait_for(&[2, 3, 4, 5, 6, 7]);
    assert!(text(&site.cluster.quorate(&["get", "t", "a"]).stderr).contains(POLICY));

    site.set(POLICY, "compact,delete");
    site.wait_for(&[2, 6, 7]);
    assert_eq!(site.admin.trim("t", 0, 3), Ok(3));
    assert_eq!(error(&fetch_one(&mut site.consumer, "t", 2, MIB)), Some(OffsetOutOfRange));
    assert_eq!(consume(&mut site.consumer), Some(vec![6, 7]));
    site.set("retention.ms", "1");
    site.wait_for(&[]);
    assert_eq!(list(&mut site.consumer, "t", EARLIEST), Ok((8, -1)));
    assert_eq!(
        site.admin.settings("t"),
        "cleanup.policy=compact,delete retention.ms=1 segment.ms=1"
    );
}

#[test]
fn a_policy_that_an_earlier_version_has_only_stored_takes_effect() {
    let mut site = Site::start();
    let settings = [(POLICY, "compact,delete"), ("segment.ms", "1")];
    let stored = settings.map(|(name, value)| (format!("kafka.config.{name}"), value.to_owned()));
    let attributes = Attributes::from(stored);
    site.sdk.runtime.block_on(crate::steps::create(&site.cluster.address(1), "t", &attributes));
    site.produce("a=1 b=1 a=2");
    site.wait_for(&[1, 2]);
}
