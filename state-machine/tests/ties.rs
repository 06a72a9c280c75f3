//! Which logs a group records as belonging together. Every history is also applied in batches.

use quorate_state_machine::{
    command::*,
    cursor::{Ack, CursorName, Mode, Start},
    level::FormatLevel,
    limits::{JOINT_STEP_KEPT_MS, MAX_TIES_PER_LOG},
    outcome::Refused,
    split::ties::Tie,
    types::*,
};

use crate::{
    copies::{Group, NOW, claim},
    mirrors::create_log,
    splits::append_to,
};

fn name(text: &str) -> LogName {
    LogName::new(text).unwrap()
}

fn with_logs(level: FormatLevel, logs: &[&str]) -> Group {
    let mut group = Group::at(level);
    group.pass(0);
    for log in logs {
        group.ok(CreateLog { name: name(log), ..create_log() });
    }
    group
}

/// Each tie as the names of its two logs.
fn ties(group: &Group) -> Vec<String> {
    let ties = group.state.reader().unwrap().ties().unwrap();
    let shown = |(log, tie): &(LogName, Tie)| {
        format!("{log} {}", tie.other().map_or("unknown", LogName::as_str))
    };
    ties.iter().map(shown).collect()
}

fn pass_a_week(group: &mut Group) {
    group.pass(JOINT_STEP_KEPT_MS);
    group.run_at(MarkDigest, NOW + JOINT_STEP_KEPT_MS).unwrap();
}

fn cursor() -> CursorId {
    CursorId { log: name("jobs"), incarnation: None, name: CursorName::new("work").unwrap() }
}

fn claim_with(max_deliveries: Option<u32>) -> ClaimRecords {
    let mut claim = ClaimRecords { id: cursor(), ..claim("work") };
    claim.ask.max_deliveries = max_deliveries;
    claim
}

/// Does what a worker does at its start.
fn check_dead_letter_log(group: &mut Group, target: &str) {
    let mut check = append_to(&[name(target)], None);
    check.parts[0].expected_offset = Some(Offset(u64::MAX));
    check.acks.push((cursor(), Ack::default()));
    assert!(matches!(group.run(check), Err(Refused::OffsetMismatch { .. })));
}

#[test]
fn every_step_across_tags_ties_its_logs_for_a_week_or_until_one_is_deleted() {
    let mut group = with_logs(FormatLevel::V0_9, &["a", "{a}-2", "b", "c", "d"]);
    group.ok(append_to(&["a", "{a}-2", "b"].map(name), None));
    group.ok(append_to(&["c", "d"].map(name), None));
    assert_eq!(ties(&group), ["b a", "d c"]);
    group.ok(DeleteLog { name: name("c"), incarnation: None });
    assert_eq!(ties(&group), ["b a"]);
    pass_a_week(&mut group);
    assert!(ties(&group).is_empty());
}

#[test]
fn a_log_can_have_more_ties_than_its_row_holds() {
    let mut group = with_logs(FormatLevel::V0_9, &["ledger"]);
    for number in 0..=MAX_TIES_PER_LOG {
        let account = name(&format!("account-{number}"));
        group.ok(CreateLog { name: account.clone(), ..create_log() });
        group.ok(append_to(&[account, name("ledger")], None));
    }
    assert_eq!(ties(&group).len(), MAX_TIES_PER_LOG + 1);
}

#[test]
fn an_unused_dead_letter_log_is_tied_until_it_is_replaced_or_its_cursor_is_deleted() {
    let mut group = with_logs(FormatLevel::V0_9, &["jobs", "failed", "{jobs}-failed"]);
    check_dead_letter_log(&mut group, "failed");
    group.ok(claim_with(Some(3)));
    pass_a_week(&mut group);
    assert_eq!(ties(&group), ["jobs failed"]);
    check_dead_letter_log(&mut group, "{jobs}-failed");
    assert_eq!(ties(&group), ["jobs {jobs}-failed"]);
    group.ok(DeleteCursor { id: cursor() });
    group.ok(claim_with(None));
    assert!(ties(&group).is_empty());
}

#[test]
fn an_upgraded_group_knows_what_it_may_have_missed() {
    for level in [FormatLevel::V0_7, FormatLevel::V0_8] {
        let mut group = with_logs(level, &["jobs", "failed"]);
        check_dead_letter_log(&mut group, "failed");
        group.ok(claim_with(Some(3)));
        assert!(ties(&group).is_empty(), "released levels record nothing new");
        group.ok(RaiseLevel { level: FormatLevel::V0_9, version: "0.9.0".to_owned() });
        group.ok(claim_with(Some(3)));
        assert_eq!(ties(&group), ["jobs unknown"]);
        let has_gap =
            |group: &Group| group.state.reader().unwrap().may_have_missed_steps().unwrap();
        assert_eq!(has_gap(&group), level < FormatLevel::V0_8);
        pass_a_week(&mut group);
        assert!(!has_gap(&group));
    }
}

#[test]
fn a_worker_that_holds_its_claim_through_the_upgrade_may_have_a_dead_letter_log() {
    let mut group = with_logs(FormatLevel::V0_8, &["jobs", "failed"]);
    let mut ordered = claim_with(None);
    ordered.ask.create = Some((Mode::Ordered, Start::Oldest));
    group.ok(ordered.clone());
    group.ok(RaiseLevel { level: FormatLevel::V0_9, version: "0.9.0".to_owned() });
    assert_eq!(ties(&group), ["jobs unknown"]);
    group.ok(ordered);
    assert!(ties(&group).is_empty(), "its next claim shows that it has none");
}
