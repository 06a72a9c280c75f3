//! The context header, and the state against a model that keeps every write.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use proptest::{collection::vec, prelude::*, test_runner::RngSeed};
use quorate_proto::v1::{Ancestor, LogInfo};

use super::{
    CONTEXT_HEADER, Draft, Seen,
    context::{Context, DraftId},
    state::{Relation, State},
};
use crate::{ErrorKind, ProducerId, ReadRecord, Record};

const SITES: [&str; 3] = ["ap", "eu", "us"];
const KEYS: [&str; 2] = ["a", "b"];

/// A site's index and an offset.
type Version = (usize, usize);

fn empty() -> State {
    let mut state = State::new("v");
    SITES.iter().for_each(|site| state.found(site, 1));
    state
}

fn seen(state: &State, key: &'static str) -> Seen {
    let (siblings, context) = state.get(key.as_bytes());
    Seen { view: "v".to_owned(), key: key.into(), siblings, context, age: None }
}

fn append(state: &mut State, site: &str, record: Record) {
    let offset = state.logs[site].next_offset;
    state.apply(site, &ReadRecord { offset, timestamp_ms: 7, record }, false);
}

fn write(value: &'static str, context: &'static str) -> Record {
    Record::new(value).with_key("a").with_header(CONTEXT_HEADER, context)
}

fn values(state: &State) -> String {
    seen(state, "a").merge(|values| String::from_utf8(values.join(&b' ')).unwrap())
}

/// A write in the model, which lists every version that it replaces.
#[derive(Clone, Debug)]
struct Write {
    draft: Draft,
    timestamp_ms: u64,
    replaces: BTreeSet<Version>,
}

/// A view, and the number of records of each log that it has.
struct Reader(State, [usize; 3]);

impl Reader {
    fn advance(&mut self, logs: &[Vec<Write>; 3], site: usize) {
        let Some(Write { draft, timestamp_ms, .. }) = logs[site].get(self.1[site]) else { return };
        let record = Record::new(draft.value.clone().unwrap_or_default())
            .with_key(draft.key.clone())
            .with_header(CONTEXT_HEADER, draft.context.clone());
        let read = ReadRecord { offset: self.1[site] as u64, timestamp_ms: *timestamp_ms, record };
        self.0.apply(SITES[site], &read, draft.value.is_none());
        self.1[site] += 1;
    }

    /// According to the model: the versions of the key that have arrived, and those that they replace.
    fn knows(&self, logs: &[Vec<Write>; 3], key: &str) -> [BTreeSet<Version>; 2] {
        let all = (0..3).flat_map(|site| (0..self.1[site]).map(move |offset| (site, offset)));
        let arrived: BTreeSet<_> = all.filter(|&(s, o)| logs[s][o].draft.key == key).collect();
        let replaced = arrived.iter().flat_map(|&(s, o)| logs[s][o].replaces.clone()).collect();
        [arrived, replaced]
    }

    fn check(&self, logs: &[Vec<Write>; 3]) {
        let mut present: Vec<&str> = Vec::new();
        for key in KEYS {
            let [arrived, replaced] = self.knows(logs, key);
            let describe = |&(s, o): &Version| {
                let Write { draft, timestamp_ms, .. } = &logs[s][o];
                (*timestamp_ms, SITES[s].to_owned(), o as u64, draft.value.clone())
            };
            let mut expected: Vec<_> = arrived.difference(&replaced).map(describe).collect();
            expected.sort();
            let seen = seen(&self.0, key);
            assert_eq!(seen.last(), expected.last().and_then(|last| last.3.as_ref()));
            let got =
                seen.siblings.into_iter().map(|s| (s.timestamp_ms, s.site, s.offset, s.value));
            assert_eq!(got.collect::<Vec<_>>(), expected, "key {key} after {:?}", self.1);
            present.extend(expected.iter().any(|sibling| sibling.3.is_some()).then_some(key));
        }
        assert_eq!(self.0.keys(), present);
    }
}

fn contexts() -> impl Strategy<Value = Context> {
    let seen = prop::collection::btree_map("[a-zA-Z0-9._-]{1,64}", any::<(u64, u64)>(), 0..=8);
    let id = || any::<Option<[u8; 16]>>().prop_map(|id| id.map(ProducerId));
    (seen, id(), id()).prop_map(|(seen, id, after)| Context { seen, id, after })
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(19), ..ProptestConfig::default() })]

    #[test]
    fn views_match_the_model_in_any_interleaving(
        steps in vec((0..8, 0..3usize, 0..3usize, 0..2usize, 0..4u64), 0..80),
        order in vec(0..3usize, 0..60),
    ) {
        let mut logs: [Vec<Write>; 3] = Default::default();
        let mut readers = [(); 3].map(|()| Reader(empty(), [0; 3]));
        for (n, (action, site, other, key, timestamp_ms)) in steps.into_iter().enumerate() {
            let value = (action != 0).then(|| Bytes::from(n.to_string()));
            match (action, logs[site].len()) {
                // A revision of one of the site's last writes.
                (1, written @ 1..) => {
                    let offset = written.saturating_sub(1 + other);
                    let Write { draft, mut replaces, .. } = logs[site][offset].clone();
                    replaces.insert((site, offset));
                    let draft = draft.revise(value).unwrap();
                    logs[site].push(Write { draft, timestamp_ms, replaces });
                }
                (..=2, _) => {
                    let replaces = readers[site].knows(&logs, KEYS[key]).into_iter().flatten().collect();
                    let draft = seen(&readers[site].0, KEYS[key]).draft(value);
                    logs[site].push(Write { draft, timestamp_ms, replaces });
                }
                _ => readers[site].advance(&logs, other),
            }
            readers[site].check(&logs);
        }
        // One more view gets the logs in an unrelated order, and is resumed at every step.
        let mut late = Reader(empty(), [0; 3]);
        for site in order {
            late.0 = State::resume(&late.0.clone().save()).unwrap();
            late.advance(&logs, site);
            late.check(&logs);
        }
        let mut saved = BTreeSet::new();
        for mut reader in readers.into_iter().chain([late]) {
            for (site, log) in logs.iter().enumerate() {
                log.iter().for_each(|_| reader.advance(&logs, site));
            }
            reader.check(&logs);
            saved.insert(reader.0.save());
        }
        prop_assert_eq!(saved.len(), 1);
    }

    #[test]
    fn a_context_survives_its_text_form(context in contexts()) {
        prop_assert_eq!(Context::parse(context.to_string().as_bytes()), Some(context));
    }

    #[test]
    fn a_changed_context_is_malformed_or_another_one(
        context in contexts(),
        at in any::<prop::sample::Index>(),
        inserted in vec(prop::sample::select(b" :=+0a\xc3\xa9".to_vec()), 1..3),
    ) {
        let mut text = context.to_string().into_bytes();
        let at = at.index(text.len() + 1);
        text.splice(at..at, inserted);
        prop_assert_ne!(Context::parse(&text), Some(context));
    }

    #[test]
    fn a_damaged_saved_view_is_refused(at in any::<prop::sample::Index>(), flip in 1..=255u8) {
        let mut state = empty();
        append(&mut state, "eu", write("x", "v1 us:1:4"));
        let mut saved = state.save().to_vec();
        let at = at.index(saved.len());
        prop_assert!(State::resume(&saved[..at]).is_err());
        saved[at] ^= flip;
        prop_assert_eq!(State::resume(&saved).unwrap_err().kind(), ErrorKind::Invalid);
    }
}

#[test]
fn the_stored_formats_do_not_change() {
    let versions = BTreeMap::from([("us".to_owned(), (5, 2)), ("eu".to_owned(), (3, 17))]);
    let (id, after): (DraftId, DraftId) = (ProducerId([0xab; 16]), ProducerId([1; 16]));
    let context = Context { seen: versions, id: Some(id), after: Some(after) };
    let text = format!("v1 eu:3:17 us:5:2 id={} after={}", "ab".repeat(16), "01".repeat(16));
    assert_eq!((CONTEXT_HEADER, context.to_string()), ("quorate-context", text));

    let mut state = State::new("v");
    state.found("eu", 3);
    append(&mut state, "eu", Record::from("no key"));
    append(&mut state, "eu", write("x", "v1 eu:3:0"));
    let content: &[u8] = b"quorate view 1\n\x0a\x01v\x12\x0a\x0a\x02eu\x12\x04\x08\x03\x10\x02\
        \x1a\x16\x0a\x01a\x12\x11\x0a\x02eu\x10\x03\x18\x01\x22\x07\x08\x01\x10\x07\x1a\x01x";
    assert_eq!(state.save(), [content, &crc32c::crc32c(content).to_le_bytes()[..]].concat());
}

#[test]
fn records_without_a_valid_context_replace_nothing() {
    // The second record of eu, after "old" => the siblings.
    let table = [
        (write("new", "v1 eu:1:0"), "new"),
        (Record::from("no key"), "old"),
        (Record::new("new").with_key("a"), "old new"),
        (write("new", ""), "old new"),
        (write("new", "v2 eu:1:0"), "old new"),
        (write("new", "v1 eu:1:+0"), "old new"),
        (write("new", "v1 us:1:0 eu:1:0"), "old new"),
        (write("new", "v1 eu:1:0 id=7"), "old new"),
        (write("new", "v1 a:1:0 b:1:0 c:1:0 d:1:0 e:1:0 eu:1:0 f:1:0 g:1:0 h:1:0"), "old new"),
        // Another incarnation, an unknown site, and offsets that the log did not have yet.
        (write("new", "v1 eu:2:0"), "old new"),
        (write("new", "v1 eu:1:0 za:1:9"), "new"),
        (write("new", "v1 eu:1:18446744073709551615"), "new"),
    ];
    for (record, expected) in table {
        let mut state = empty();
        append(&mut state, "eu", write("old", "v1"));
        append(&mut state, "eu", record.clone());
        assert_eq!(values(&state), expected, "{record:?}");
        append(&mut state, "eu", write("third", "v1"));
        assert_eq!(values(&state), format!("{expected} third"), "{record:?}");
        assert_eq!(seen(&state, "a").context.to_string(), "v1 eu:1:2");
    }
}

/// Incarnation 2, which has the records of incarnation 1 below `fork`.
fn forked_at(fork: u64) -> LogInfo {
    let lineage = vec![Ancestor { incarnation: 1, next_offset: fork, fork_number: 1 }];
    LogInfo { incarnation: 2, lineage, ..LogInfo::default() }
}

#[test]
fn a_write_replaces_the_versions_before_a_fork_and_none_after_it() {
    // The write at us has seen offset 5 of eu, which has then lost all but two records.
    let mut saved = BTreeSet::new();
    for fork_known_at in 0..=2 {
        for us_arrives_at in 0..=2 {
            let mut state = empty();
            let eu = [write("first", "v1"), write("second", "v1 eu:1:0"), write("new", "v1")];
            for (step, record) in eu.into_iter().enumerate() {
                if step == us_arrives_at {
                    append(&mut state, "us", write("us", "v1 eu:1:5"));
                }
                if step == fork_known_at {
                    assert_eq!(state.adopt("eu", &forked_at(2)), Relation::Continues);
                }
                append(&mut state, "eu", record);
                state = State::resume(&state.save()).unwrap();
            }
            assert_eq!(values(&state), "new us");
            saved.insert(state.save());
        }
    }
    assert_eq!(saved.len(), 1);
}

#[test]
fn a_view_continues_only_in_a_log_that_has_all_its_records() {
    let plain = |incarnation| LogInfo { incarnation, ..LogInfo::default() };
    let mut state = empty();
    append(&mut state, "eu", write("x", "v1"));
    assert_eq!(state.adopt("eu", &plain(9)), Relation::Unrelated);
    assert_eq!(state.adopt("eu", &forked_at(0)), Relation::LostRecords);
    assert_eq!(state.adopt("eu", &forked_at(1)), Relation::Continues);
    assert_eq!(state.adopt("eu", &plain(1)), Relation::Outdated);
    assert_eq!(values(&state), "x");
}
