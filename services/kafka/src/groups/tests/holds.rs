//! Which partitions wait for a transaction.

use kafka_protocol::{
    messages::{ConsumerProtocolAssignment, consumer_protocol_assignment::TopicPartition},
    protocol::Encodable,
};
use proptest::{collection::vec, prelude::*};

use crate::{
    groups::{
        assignment::{self, Assigned},
        holds::{Hold, Recipient},
        pending::{Indexes, Surveyed},
        text,
    },
    transactions::{Pending, Standing, Transaction},
};

const NEW: Recipient<'static> = Recipient { group: "app", member: "new", is_streams: false };

/// An open transaction of the member `old`.
fn open(offsets: &[&str], targets: &[&str]) -> Pending {
    Pending {
        transaction: Transaction { producer_id: 1, number: 1 },
        is_decided: false,
        member: Some("old".to_owned()),
        logs: offsets.iter().map(|log| (*log).to_owned()).collect(),
        targets: targets.iter().map(|log| (*log).to_owned()).collect(),
    }
}

/// Which partitions of two topics wait. The id has sent offsets with the index 2. `None`: its row is unavailable.
fn held(pending: Option<Pending>, recipient: Recipient<'_>) -> String {
    let found = Surveyed {
        id: "id".to_owned(),
        stamp: 0,
        indexes: Indexes::from_iter([2]),
        standing: pending.map(Standing::Pending),
    };
    let Some(hold) = Hold::on_assignment(&found, recipient) else { return String::new() };
    assert!(hold.delays(None), "an assignment that can't be parsed may have any partition");
    let all = ["a", "b"].into_iter().flat_map(|topic| (0..3).map(move |index| (topic, index)));
    let held = all.filter(|partition| hold.delays(Some(&[*partition].into())));
    held.map(|(topic, index)| format!("{topic}{index}")).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_transaction_holds_its_offsets_partitions_and_the_tasks_of_its_changelogs() {
    assert_eq!(held(Some(open(&["a/1"], &["out", "out/2", "apple"])), NEW), "a1");
    assert_eq!(held(Some(open(&["a"], &["other-changelog/2"])), NEW), "a0 a2 b2");
    let decided = Pending { is_decided: true, ..open(&[], &["app-store", "out/1"]) };
    assert_eq!(held(Some(decided), NEW), "a0 b0");
}

#[test]
fn a_member_waits_for_its_own_transaction_only_after_the_decision() {
    let old = Recipient { member: "old", ..NEW };
    assert_eq!(held(Some(open(&["a"], &[])), old), "");
    assert_eq!(held(Some(Pending { is_decided: true, ..open(&["a"], &[]) }), old), "a0");
}

#[test]
fn an_unavailable_row_holds_the_indexes_of_its_offsets_and_all_of_streams() {
    assert_eq!(held(None, NEW), "a2 b2");
    assert_eq!(held(None, Recipient { is_streams: true, ..NEW }), "a0 a1 a2 b0 b1 b2");
}

proptest! {
    #[test]
    fn an_assignment_of_any_version_is_parsed_unless_it_is_cut_short(
        topics in vec(("[a-c]{1,3}", vec(0..5_i32, 0..4)), 0..4),
        version in 0..=3_i16,
        cut: prop::sample::Index,
    ) {
        let encode = |(topic, indexes): &(String, Vec<i32>)| {
            TopicPartition::default().with_topic(text(topic).into()).with_partitions(indexes.clone())
        };
        let mut bytes = version.to_be_bytes().to_vec();
        let all = ConsumerProtocolAssignment::default().with_user_data(None);
        all.with_assigned_partitions(topics.iter().map(encode).collect()).encode(&mut bytes, version).unwrap();
        let expected = topics.iter().flat_map(|(topic, all)| all.iter().map(|index| (&**topic, *index)));
        prop_assert_eq!(assignment::parse("consumer", &bytes), Some(expected.collect::<Assigned<'_>>()));
        prop_assert_eq!(assignment::parse("connect", &bytes), None);
        let before_user_data = bytes.len() - size_of::<i32>();
        prop_assert_eq!(assignment::parse("consumer", &bytes[..1 + cut.index(before_user_data - 1)]), None);
    }
}
