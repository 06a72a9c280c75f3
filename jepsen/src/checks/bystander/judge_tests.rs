use super::*;

const SECOND: Duration = Duration::from_secs(1);
const IDLE: Tick = Tick { elapsed: SECOND, counted: SECOND };
const BUSY: Tick = Tick { elapsed: SECOND, counted: Duration::from_millis(100) };
const NOTHING: [&str; 0] = [];

fn serving() -> Seen {
    let served = [(Way::Sdk, Served::Yes)].into();
    Seen { served, has_majority: true, term: Some(1), ..Seen::default() }
}

fn failing() -> Seen {
    Seen { served: [(Way::Sdk, Served::No("timeout".into()))].into(), ..serving() }
}

/// The outcomes of one observation a second, between two at which all is well.
fn judge(seconds: u64, tick: Tick, is_timed: bool, at: impl Fn(u64) -> Seen) -> Vec<&'static str> {
    let mut judge = Judge::default();
    let all = [serving()].into_iter().chain((0..=seconds).map(at)).chain([serving()]);
    all.flat_map(|seen| judge.observe(&seen, tick, is_timed))
        .map(|outcome| match outcome {
            Outcome::Broken(finding) => finding.name,
            Outcome::Unknown(_) => "unknown",
            Outcome::StatusIsDue => "status",
        })
        .collect()
}

#[test]
fn only_a_healthy_majority_has_to_serve_but_the_status_shows_every_outage() {
    assert_eq!(judge(9, IDLE, true, |_| failing()), NOTHING);
    assert_eq!(judge(10, IDLE, true, |_| failing()), ["no-progress", "status"]);
    assert_eq!(judge(30, IDLE, true, |_| Seen { has_majority: false, ..failing() }), ["status"]);
}

#[test]
fn the_time_begins_again_with_each_fault() {
    let two_faults = |second| Seen { healthy: vec![Node(second / 8)], ..failing() };
    assert_eq!(judge(15, IDLE, true, two_faults), NOTHING);
}

#[test]
fn a_busy_machine_gives_no_verdict() {
    assert_eq!(judge(30, BUSY, true, |_| failing()), ["unknown"]);
    assert_eq!(judge(5, BUSY, true, |_| Seen { has_neighbour: true, ..failing() }), ["unknown"]);
}

#[test]
fn an_untimed_run_fails_only_for_a_lasting_outage() {
    let stalled = |_| Seen { has_neighbour: true, ..failing() };
    assert_eq!(judge(60, BUSY, false, stalled), NOTHING);
    assert_eq!(judge(19, IDLE, false, stalled), NOTHING);
    assert_eq!(judge(20, IDLE, false, stalled), ["no-progress", "status"]);
}

#[test]
fn neither_a_neighbour_nor_another_group_may_stall_it() {
    for seen in [Seen { has_neighbour: true, ..failing() }, Seen { is_spared: true, ..failing() }] {
        assert_eq!(judge(1, IDLE, true, |_| seen.clone()), NOTHING);
        assert_eq!(judge(3, IDLE, true, |_| seen.clone()), ["bystander-stalled"]);
    }
}

#[test]
fn leaders_may_change_only_at_the_start_of_a_fault() {
    let until = |last: u64| {
        move |second: u64| Seen {
            must_keep_leader: true,
            term: Some(second.min(last)),
            ..serving()
        }
    };
    assert_eq!(judge(30, IDLE, true, until(10)), NOTHING);
    assert_eq!(judge(30, IDLE, true, until(11)), ["leader-unstable"]);
    assert_eq!(judge(200, BUSY, true, until(200)), ["unknown"]);
}

#[test]
fn an_alarm_about_an_outage_is_false_while_the_group_serves() {
    let alarmed = |seen| Seen { has_outage_alarm: true, has_majority: false, ..seen };
    assert_eq!(judge(12, IDLE, true, |_| alarmed(serving())), ["false-alarm"]);
    assert_eq!(judge(12, IDLE, true, |_| alarmed(failing())), ["status"]);
}
