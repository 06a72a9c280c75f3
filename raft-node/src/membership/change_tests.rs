use super::*;

const NOW: Duration = Duration::from_millis(50);
const LEADING: Leading =
    Leading { me: 1, committed: LogIndex(10_000), max_silence: Duration::from_millis(1000) };

fn address(node: NodeId) -> NodeAddress {
    NodeAddress { peer: format!("h{node}:1"), client: format!("h{node}:2") }
}

fn member(node: NodeId, voter: bool) -> (NodeId, Member) {
    let matched = Some(LEADING.committed);
    let (address, joined, heard) = (address(node), None, Some(NOW));
    (node, Member { address, joined, voter, matched, heard, ..Member::default() })
}

/// Voters 1, 2, 3; learner 4.
fn members() -> Members {
    let nodes = [member(1, true), member(2, true), member(3, true), member(4, false)];
    Members { log_index: LogIndex(7), nodes: nodes.into(), ..Members::default() }
}

fn change(promote: &[NodeId], remove: &[NodeId]) -> Change {
    let set = |ids: &[NodeId]| ids.iter().copied().collect();
    Change { promote: set(promote), remove: set(remove), if_log_index: None }
}

fn go(promote: &[NodeId], remove_voters: &[NodeId], remove_learners: &[NodeId]) -> Step {
    let set = |ids: &[NodeId]| ids.iter().copied().collect();
    Step::Go {
        promote: set(promote),
        remove_voters: set(remove_voters),
        remove_learners: set(remove_learners),
    }
}

#[test]
fn a_safe_change_is_made_as_requested() {
    let m = members();
    assert_eq!(m.check(&change(&[4], &[]), LEADING), Ok(go(&[4], &[], &[])));
    assert_eq!(m.check(&change(&[4], &[2]), LEADING), Ok(go(&[4], &[2], &[])));
    assert_eq!(m.check(&change(&[], &[2, 4]), LEADING), Ok(go(&[], &[2], &[4])));
}

#[test]
fn a_repeated_request_changes_nothing() {
    let m = members();
    assert_eq!(m.check(&change(&[2], &[9]), LEADING), Ok(Step::Nothing));
    // But a change that is half done is completed.
    let half = Members { changing: true, ..m };
    assert_eq!(half.check(&change(&[2], &[9]), LEADING), Ok(go(&[], &[], &[])));
}

#[test]
fn a_request_for_outdated_members_is_refused() {
    let asked = Change { if_log_index: Some(LogIndex(6)), ..change(&[4], &[]) };
    let refused = Refusal::Outdated { asked: LogIndex(6), now: LogIndex(7) };
    assert_eq!(members().check(&asked, LEADING), Err(refused));
    let asked = Change { if_log_index: Some(LogIndex(7)), ..asked };
    assert!(members().check(&asked, LEADING).is_ok());
}

#[test]
fn contradictions_are_refused() {
    let m = members();
    assert_eq!(m.check(&change(&[4], &[4]), LEADING), Err(Refusal::Both(4)));
    assert_eq!(m.check(&change(&[5], &[]), LEADING), Err(Refusal::Unknown(5)));
    assert_eq!(m.check(&change(&[], &[1]), LEADING), Err(Refusal::Leader(1)));
}

#[test]
fn a_learner_that_lags_or_is_silent_gets_no_vote() {
    let edge = LEADING.committed;
    let cases: [(Option<LogIndex>, Option<Duration>, bool); 5] = [
        (Some(edge), Some(NOW), true),
        (Some(LogIndex(edge.0 - 1)), Some(NOW), false),
        (None, Some(NOW), false),
        (Some(LEADING.committed), None, false),
        (Some(LEADING.committed), Some(LEADING.max_silence + NOW), false),
    ];
    for (matched, heard, fine) in cases {
        let mut m = members();
        let learner = m.nodes.get_mut(&4).unwrap();
        (learner.matched, learner.heard) = (matched, heard);
        let checked = m.check(&change(&[4], &[]), LEADING);
        assert_eq!(checked.is_ok(), fine, "{matched:?} {heard:?}: {checked:?}");
        assert!(fine || matches!(checked, Err(Refusal::Lagging { node: 4, .. })), "{checked:?}");
    }
}

#[test]
fn the_voters_that_answer_stay_a_majority() {
    let mut m = members();
    m.nodes.get_mut(&3).unwrap().heard = Some(LEADING.max_silence * 2);
    // Of 1 and 3, only 1 answers.
    let refused = m.check(&change(&[], &[2]), LEADING);
    let expected = Refusal::NoQuorum { voters: 2, ready: 1, needed: 2, lacking: "3".to_owned() };
    assert_eq!(refused, Err(expected));
    // The silent one can be removed, be replaced, or be compensated by another voter.
    assert!(m.check(&change(&[], &[3]), LEADING).is_ok());
    assert!(m.check(&change(&[4], &[3]), LEADING).is_ok());
    assert!(m.check(&change(&[4], &[]), LEADING).is_ok());
    // The leader always counts itself.
    let me = m.nodes.get_mut(&1).unwrap();
    (me.matched, me.heard) = (None, None);
    assert!(m.check(&change(&[], &[3]), LEADING).is_ok());
}

#[test]
fn a_drained_voter_does_not_count() {
    let mut m = members();
    m.nodes.get_mut(&3).unwrap().drained = true;
    assert!(matches!(m.check(&change(&[], &[2]), LEADING), Err(Refusal::NoQuorum { .. })));
    assert!(m.check(&change(&[], &[3]), LEADING).is_ok());
}

#[test]
fn a_learner_has_an_id_and_addresses_of_its_own() {
    let m = members();
    assert_eq!(m.learner(5, &address(5)), Ok(true));
    assert_eq!(m.learner(4, &address(4)), Ok(false));
    let elsewhere = m.learner(4, &address(5));
    assert_eq!(elsewhere, Err(Refusal::OtherAddress { node: 4, known: address(4) }));
    for taken in ["h2:1", "h2:2"] {
        let at = NodeAddress { peer: taken.to_owned(), client: "h5:2".to_owned() };
        let refused = Refusal::SameAddress { other: 2, address: taken.to_owned() };
        assert_eq!(m.learner(5, &at), Err(refused));
    }
}
