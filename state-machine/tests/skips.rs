//! A jump of the group's clock ages nothing, at its own site or at the next one that writes.

use quorate_state_machine::{
    clock::Aging,
    command::*,
    level::FormatLevel,
    mirror::Role,
    outcome::Accepted,
    retention::Retention,
    types::{TimestampMs, WriterEpoch},
};

use crate::{
    copies::{Group, NOW, append, batch_at},
    mirrors::{Runner, change, create, create_log, source, update},
};

const HOUR: u64 = 3_600_000;
const WEEKEND: u64 = 60 * HOUR;

fn ten_hours() -> Option<Retention> {
    Some(Retention { max_age_ms: Some(10 * HOUR), ..Retention::default() })
}

fn site() -> Group {
    let mut group = Group::at(FormatLevel::V0_10);
    group.agreed_ms = Some(NOW);
    group.pass(0);
    group.ok(MarkDigest);
    group
}

fn jump(group: &mut Group, ms: u64) {
    group.agreed_ms = group.agreed_ms.map(|agreed| agreed + ms);
    group.ok(MarkDigest);
}

/// A site whose first batch has aged for four hours, and has then been through a weekend's shutdown.
fn monday() -> Group {
    let mut group = site();
    group.ok(CreateLog { retention: ten_hours(), ..create_log() });
    group.ok(append(None, Some(0)));
    group.pass(4 * HOUR);
    jump(&mut group, WEEKEND);
    group
}

fn hours_until_a_trim(group: &mut Group) -> u64 {
    let mut hours = 0;
    while group.retain() == 0 {
        assert!(hours < 100, "records expire");
        group.pass(HOUR);
        hours += 1;
    }
    hours
}

fn is_recognized_as_retry(group: &mut Group) -> bool {
    matches!(group.ok(append(None, Some(0))), Accepted::Appended(parts) if parts[0].deduplicated)
}

/// Copies batches with these dates to `mirror`, and makes it the source.
fn take_over(mirror: &mut Group, aging: Aging, dates: &[u64]) {
    mirror.ok(change(create(Role::Copy, 0)));
    let mut update = update(SourceLog { retention: ten_hours(), aging, ..source() }, &[]);
    for (sequence, date) in (0..).zip(dates) {
        update.batches.push(batch_at(2 * sequence, Some(sequence), TimestampMs(*date)));
    }
    let command = Runner::start(mirror).next(update);
    mirror.ok(command);
    mirror.ok(change(LinkChange::Open { term: 2, epoch_floor: WriterEpoch(0) }));
}

fn aging_of(group: &Group) -> Aging {
    let inherited = group.state.reader().unwrap().exported(&group.log()).unwrap().skips;
    Aging { inherited, expiry_off: false }
}

#[test]
fn records_and_producers_age_only_while_the_cluster_runs() {
    let mut group = monday();
    assert!(is_recognized_as_retry(&mut group));
    assert_eq!(hours_until_a_trim(&mut group), 6);
    group.pass(16 * HOUR);
    assert!(!is_recognized_as_retry(&mut group));
}

#[test]
fn a_copy_continues_with_the_ages_of_its_source_whether_or_not_its_own_site_was_down() {
    for down_ms in [0, WEEKEND] {
        let mut mirror = site();
        mirror.pass(4 * HOUR + WEEKEND - down_ms);
        jump(&mut mirror, down_ms);
        take_over(&mut mirror, aging_of(&monday()), &[NOW]);
        assert!(is_recognized_as_retry(&mut mirror));

        // A third site takes over after the second has written for an hour, and was then lost for a day.
        mirror.pass(HOUR);
        mirror.ok(MarkDigest);
        let mut third = site();
        third.pass(29 * HOUR + WEEKEND);
        take_over(&mut third, aging_of(&mirror), &[NOW]);
        assert_eq!(hours_until_a_trim(&mut mirror), 5);
        assert_eq!(hours_until_a_trim(&mut third), 5);
    }
}

#[test]
fn without_a_report_ages_continue_from_the_newest_record_or_start_again() {
    for (newest, hours) in [(NOW + 4 * HOUR, 6), (NOW + WEEKEND, 10)] {
        let mut mirror = site();
        mirror.pass(2 * WEEKEND);
        take_over(&mut mirror, Aging::default(), &[NOW, newest]);
        assert_eq!(hours_until_a_trim(&mut mirror), hours);
    }
}

#[test]
fn the_bound_on_loss_counts_a_jump() {
    let mut group = monday();
    group.ok(change(create(Role::Source, HOUR)));
    group.ok(append(None, None));
    jump(&mut group, WEEKEND);
    assert!(group.run(append(None, None)).is_err());
}
