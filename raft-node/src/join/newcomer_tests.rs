//! Which node gets an id, which member it replaces, and when it has to wait.

use std::collections::BTreeSet;

use super::*;
use crate::membership::change::Member;

const REPLACE_AFTER: Duration = Duration::from_secs(600);
const LONG: Duration = Duration::from_secs(601);

fn address(host: &str) -> NodeAddress {
    NodeAddress { peer: format!("{host}:1"), client: format!("{host}:2") }
}

fn newcomer(name: &str, nonce: u128) -> Newcomer {
    let (nonce, address) = (Uuid::from_u128(nonce), address(name));
    Newcomer { name: name.to_owned(), nonce, address, rebuild: false, old: None }
}

/// Node `id` of this name, at the address with the name. Its nonce is its id.
fn member(id: NodeId, name: &str, voter: bool) -> (NodeId, Member) {
    let nonce = Uuid::from_u128(u128::from(id));
    let joined = Some(Joined { name: name.to_owned(), nonce, replaces: BTreeSet::new() });
    (id, Member { address: address(name), joined, voter, ..Member::default() })
}

fn members(all: &[(NodeId, &str, bool)]) -> Members {
    let nodes = all.iter().map(|(id, name, voter)| member(*id, name, *voter)).collect();
    Members { nodes, ..Members::default() }
}

/// These nodes are silent, and these have never run.
struct Known(&'static [NodeId], &'static [NodeId]);

impl Witness for Known {
    fn silence(&self, node: NodeId) -> Duration {
        if self.0.contains(&node) { LONG } else { Duration::from_secs(2) }
    }

    fn has_run(&self, node: NodeId) -> bool {
        !self.1.contains(&node)
    }
}

const THREE: &[(NodeId, &str, bool)] = &[(1, "a", true), (2, "b", true), (3, "c", true)];
const NEW: Result<Decision, NotYet> = Ok(Decision::New { instead_of: None });

fn instead_of(node: NodeId) -> Result<Decision, NotYet> {
    Ok(Decision::New { instead_of: Some(node) })
}

#[test]
fn a_new_name_gets_a_new_id_and_a_repetition_the_same() {
    let groups = [members(&[THREE, &[(4, "d", false)]].concat())];
    let decide = |newcomer| decide(&newcomer, &groups, &Known(&[], &[]), REPLACE_AFTER);
    assert_eq!(decide(newcomer("e", 9)), NEW);
    assert_eq!(decide(newcomer("d", 4)), Ok(Decision::Same(4)));
    let taken = Newcomer { address: address("b"), ..newcomer("e", 9) };
    assert!(matches!(decide(taken), Err(NotYet::Address(_))));
}

#[test]
fn only_a_node_that_is_silent_is_replaced() {
    let groups = [members(THREE)];
    let decide = |silent, after| decide(&newcomer("c", 9), &groups, &Known(silent, &[]), after);
    assert_eq!(decide(&[3], REPLACE_AFTER), instead_of(3));
    let refused = decide(&[1, 2], REPLACE_AFTER).unwrap_err();
    assert!(matches!(refused, NotYet::Heard { node: 3, .. }), "{refused}");
    assert!(refused.to_string().contains("in 599 s"), "{refused}");
    assert!(matches!(decide(&[3], Duration::ZERO), Err(NotYet::ByHand { node: 3, .. })));
}

#[test]
fn a_node_without_a_name_is_known_by_its_addresses() {
    let mut group = members(THREE);
    group.nodes.get_mut(&3).unwrap().joined = None;
    let decide =
        |newcomer, silent| decide(&newcomer, &[group.clone()], &Known(silent, &[]), REPLACE_AFTER);
    assert_eq!(decide(newcomer("c", 9), &[3]), instead_of(3));
    assert!(matches!(decide(newcomer("c", 9), &[]), Err(NotYet::Heard { node: 3, .. })));
    let elsewhere = Newcomer { address: address("d"), ..newcomer("c", 9) };
    assert_eq!(decide(elsewhere, &[]), NEW);
}

/// Its operator discards the data of node 3.
#[test]
fn a_node_that_is_rebuilt_takes_its_own_place_at_once_and_no_other() {
    let rebuilt = |name, old| Newcomer { rebuild: true, old, ..newcomer(name, 9) };
    let groups = [members(THREE)];
    for after in [REPLACE_AFTER, Duration::ZERO] {
        let decide = |newcomer| decide(&newcomer, &groups, &Known(&[], &[]), after);
        assert_eq!(decide(rebuilt("c", None)), instead_of(3));
        let renamed = Newcomer { name: "node-3".to_owned(), ..rebuilt("c", Some(3)) };
        assert_eq!(decide(renamed), instead_of(3));
        // Node 3 may still run at its own address.
        assert!(decide(rebuilt("d", Some(3))).is_err());
        let elsewhere = Newcomer { address: address("d"), ..rebuilt("c", None) };
        assert!(decide(elsewhere).is_err());
    }
    // Node 6 has no vote yet, so node 3 may be one of the last two with everything.
    let arriving = [members(&[(1, "a", true), (3, "c", true), (6, "b", false)])];
    for after in [REPLACE_AFTER, Duration::ZERO] {
        let refused = decide(&rebuilt("c", Some(3)), &arriving, &Known(&[], &[]), after);
        assert_eq!(refused, Err(NotYet::Another { other: 6 }));
    }
}

/// It stopped between its request and its first start, so that it has another nonce.
#[test]
fn an_id_that_was_never_used_is_given_up_at_once() {
    let groups = [members(&[THREE, &[(4, "d", false)]].concat())];
    let decide = |newcomer, unused| decide(&newcomer, &groups, &Known(&[], unused), Duration::ZERO);
    assert_eq!(decide(newcomer("d", 9), &[4]), instead_of(4));
    assert!(decide(newcomer("d", 9), &[]).is_err(), "it runs");
    let another = Newcomer { address: address("e"), ..newcomer("d", 9) };
    assert!(decide(another, &[4]).is_err(), "two nodes with one name");
}

#[test]
fn one_replacement_at_a_time() {
    // Node 6 has taken the place of node 2, and node 3 is lost as well.
    let voter = |voter| [(1, "a", true), (3, "c", true), (6, "b", voter)];
    let decide = |groups: &[Members], silent| {
        decide(&newcomer("c", 9), groups, &Known(silent, &[]), REPLACE_AFTER)
    };
    let waits = Err(NotYet::Another { other: 6 });
    assert_eq!(decide(&[members(&voter(false))], &[3]), waits);
    assert_eq!(decide(&[members(&voter(true)), members(&voter(false))], &[3]), waits);
    assert_eq!(decide(&[members(&voter(true)), members(&voter(true))], &[3]), instead_of(3));
    assert_eq!(decide(&[members(&voter(false))], &[3, 6]), instead_of(3), "node 6 is lost, too");
    let mut half =
        [members(&voter(true)), members(&[&voter(true)[..], &[(2, "b", true)]].concat())];
    half[0].nodes.get_mut(&6).unwrap().joined.as_mut().unwrap().replaces = [2].into();
    assert_eq!(decide(&half, &[3]), waits, "node 2 is still in group 1");
}
