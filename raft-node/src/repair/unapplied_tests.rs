use quorate_state_machine::types::LogName;

use super::*;
use crate::raft::replay::tests::{Node, append, create, entries};

fn incarnation(node: &Node, name: &str) -> Incarnation {
    let view = node.store.view().unwrap();
    view.log(&LogName::new(name).unwrap()).unwrap().unwrap().incarnation
}

fn may_have(node: &Node, log: Incarnation, offset: u64) -> bool {
    may_be_unapplied(Some(&node.log), &node.store.view().unwrap(), log, Offset(offset)).unwrap()
}

#[tokio::test]
async fn unapplied_entries_may_have_only_the_offsets_that_their_batches_reach() {
    let applied = [create("a"), create("b"), create("idle"), append("a")].map(Some);
    let uncommitted = [Some(append("a")), None, Some(append("b")), Some(append("a"))];
    let history = entries(applied.into_iter().chain(uncommitted).collect());
    let node = Node::new(history.clone(), 3, None).await.applied(&history[..4]);
    for (name, offset, expected) in [
        ("a", 1, true),
        ("a", 2, true),
        ("a", 3, false),
        ("b", 0, true),
        ("b", 1, false),
        ("idle", 0, false),
    ] {
        assert_eq!(may_have(&node, incarnation(&node, name), offset), expected, "{name} {offset}");
    }
}

#[tokio::test]
async fn any_unapplied_batch_may_belong_to_a_log_that_the_state_lacks() {
    let unknown = Incarnation(99);
    let history = entries([create("a"), append("a"), create("b")].map(Some).into());
    let node = Node::new(history.clone(), 2, None).await;
    assert!(may_have(&node, unknown, 500));
    assert!(!may_have(&node.applied(&history[..2]), unknown, 500));
}

#[tokio::test]
async fn entries_that_cannot_be_examined_may_have_any_record() {
    let mut history = entries([create("a"), create("b")].map(Some).into());
    history[1].payload.truncate(1);
    let node = Node::new(history.clone(), 1, None).await.applied(&history[..1]);
    let log = incarnation(&node, "a");
    assert!(may_have(&node, log, 500));
    assert!(may_be_unapplied(None, &node.store.view().unwrap(), log, Offset(500)).unwrap());
}
