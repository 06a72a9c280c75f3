use proptest::{prelude::*, sample::subsequence, test_runner::RngSeed};
use quorate_proto::{reserved::BROKERS_LOG, v1 as wire};

use super::*;
use crate::topic::{Change, Edit, Operation, definition::tests::log_with, limits::Limits};

const HERE: u64 = 1;
const ELSEWHERE: u64 = 2;

/// The defaults of a cluster whose only one is this `log.retention.ms`.
fn defaults(cluster: u64, age_ms: Option<u64>) -> Defaults {
    let age = age_ms.map(|ms| ("kafka.default.log.retention.ms".to_owned(), ms.to_string()));
    let log = log_with(BROKERS_LOG, age.into_iter().collect());
    Defaults::of(&LogInfo { created_ms: cluster, ..log }).0
}

fn with_age(mut log: LogInfo, max_age_ms: Option<u64>) -> Topic {
    log.retention = max_age_ms.map(|_| wire::Retention { max_age_ms, ..Default::default() });
    Topic::of(log).unwrap()
}

/// The topic as it is read after all steps of its creation or change.
fn stored(topic: &Topic) -> Topic {
    let attributes = Topic { applying: false, ..topic.clone() }.attributes();
    let log = LogInfo { lineage: topic.log.lineage.clone(), ..log_with("t", attributes) };
    let wanted = Limits::wanted(topic, &log).retention.and_then(|policy| policy.limits.max_age);
    with_age(log, wanted.map(|age| age.as_millis() as u64))
}

fn inheriting(defaults: &Defaults) -> Topic {
    stored(&Topic::inheriting("t", 1, Settings::default(), defaults))
}

fn restored(topic: &Topic, age_ms: Option<u64>) -> Topic {
    let lineage = vec![wire::Ancestor { incarnation: 7, ..Default::default() }];
    with_age(LogInfo { lineage, ..topic.log.clone() }, age_ms)
}

/// The topic's `retention.ms` after the steps that a gateway takes for a change of the defaults.
fn age_after(topic: &Topic, old: &Defaults, new: &Defaults) -> i64 {
    let mut topic = topic.clone();
    if topic.is_affected(old, new) {
        topic.adopt(old);
    }
    if topic.is_behind(new) {
        topic = topic.caught_up(new);
    }
    let topic = stored(&topic);
    assert!(!topic.is_behind(new));
    topic.settings.number(RETENTION_MS)
}

fn edited(topic: &Topic, name: &str, operation: Operation, with: Option<&Defaults>) -> Topic {
    let change = Change { replaces: false, edits: vec![Edit { name: name.into(), operation }] };
    stored(&change.applied_to(topic, with).unwrap())
}

#[test]
fn an_inherited_value_follows_in_both_directions() {
    let ages = [None, Some(5), Some(9)];
    for (old, new) in ages.into_iter().flat_map(|old| ages.map(|new| (old, new))) {
        let expected = new.map_or(-1, u64::cast_signed);
        let old = defaults(HERE, old);
        assert_eq!(age_after(&inheriting(&old), &old, &defaults(HERE, new)), expected);
    }
}

#[test]
fn a_declared_value_stays_even_if_it_equals_the_default() {
    let old = defaults(HERE, Some(9));
    let topic = edited(&inheriting(&old), RETENTION_MS, Operation::Set("9".into()), Some(&old));
    assert!(!topic.inherits(RETENTION_MS, Some(&old)));
    assert_eq!(age_after(&topic, &old, &defaults(HERE, Some(5))), 9);
}

#[test]
fn a_topic_that_never_asked_inherits_only_the_setting_that_is_handed_over() {
    let old = defaults(HERE, Some(9));
    let new = defaults(HERE, Some(5));
    let released = stored(&Topic::new("t", 1, old.for_topics().clone()));
    assert_eq!(age_after(&released, &old, &new), 9);
    let other = edited(&released, "flush.ms", Operation::Reset, Some(&old));
    assert_eq!(age_after(&other, &old, &new), 9);
    let handed_over = edited(&released, RETENTION_MS, Operation::Reset, Some(&old));
    assert_eq!(age_after(&handed_over, &old, &new), 5);
    let unlimited = edited(&handed_over, RETENTION_MS, Operation::Reset, None);
    assert_eq!(age_after(&unlimited, &old, &new), -1);
}

#[test]
fn a_retention_that_was_set_on_the_log_stays() {
    let old = defaults(HERE, Some(9));
    let new = defaults(HERE, Some(5));
    for (own, expected) in [(Some(30), 30), (None, -1)] {
        let topic = with_age(inheriting(&old).log, own);
        assert_eq!(age_after(&topic, &old, &new), expected);
        // Returning to the value that it once inherited doesn't make it follow again.
        let returned = with_age(stored(&topic.caught_up(&new)).log, Some(9));
        assert_eq!(age_after(&returned, &new, &new), 9);
    }
}

#[test]
fn a_copy_keeps_its_retention_and_follows_only_defaults_that_it_has_matched() {
    for age_ms in [None, Some(9)] {
        let kept = age_ms.map_or(-1, u64::cast_signed);
        let original = inheriting(&defaults(HERE, age_ms));
        let copy = restored(&original, age_ms);
        for (topic, cluster) in [(&original, ELSEWHERE), (&copy, ELSEWHERE), (&copy, HERE)] {
            let shorter = defaults(cluster, Some(5));
            assert!(!topic.is_behind(&shorter) && !topic.inherits(RETENTION_MS, Some(&shorter)));
            assert_eq!(age_after(topic, &shorter, &defaults(cluster, Some(4))), kept);
            assert_eq!(age_after(topic, &defaults(cluster, age_ms), &shorter), 5);
        }
    }
}

#[test]
fn a_restored_topic_follows_nothing_until_its_retention_is_on() {
    let old = defaults(HERE, Some(9));
    let off = restored(&inheriting(&old), None);
    assert!(!off.may_be_adopted());
    assert_eq!(age_after(&off, &old, &defaults(HERE, Some(5))), -1);
    assert_eq!(age_after(&with_age(off.log, Some(9)), &old, &defaults(HERE, Some(30))), 30);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn any_choice_of_settings_reads_back(
        names in subsequence(inheritable().collect::<Vec<_>>(), 1..=inheritable().count()),
    ) {
        let names = names.into_iter().collect();
        let written = Inheritance { names, values: Settings::default(), origin: "1".to_owned() };
        let mut attributes = Attributes::new();
        written.store_in(&mut attributes);
        prop_assert_eq!(Inheritance::of(&log_with("t", attributes)), written);
    }

    #[test]
    fn an_unknown_list_makes_nothing_follow(listed in "[-,a-f. é]{0,30}") {
        let log = log_with("t", Attributes::from([(INHERITS.to_owned(), listed)]));
        prop_assert!(!Topic::of(log).unwrap().has_inheritance());
    }
}
