//! Apply in the middle of a sweep that copies batches out of a segment.

use std::{cell::RefCell, rc::Rc, sync::atomic::Ordering::Relaxed};

use super::{Group, Node, delete, trim};
use crate::{
    rocks::{Store, segments::spans, view::Live},
    store::Load,
    view::View,
};

/// Where the copy calls the test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::rocks::segments) enum Point {
    /// It has noted how much apply added to the segment, and is about to take its view.
    View,
    /// It has read a batch.
    Read,
    /// It has found the batch still live, and is about to write it.
    Write,
}

type Hook = Box<dyn FnMut(Point)>;

thread_local! {
    static HOOK: RefCell<Option<Hook>> = const { RefCell::new(None) };
}

pub(in crate::rocks::segments) fn reached(point: Point) {
    HOOK.with_borrow_mut(|hook| {
        if let Some(hook) = hook {
            hook(point);
        }
    });
}

fn sweep_with(store: &Store, hook: impl FnMut(Point) + 'static) {
    HOOK.set(Some(Box::new(hook)));
    store.sweep(Load::Idle, u64::MAX).unwrap();
    HOOK.set(None);
}

/// A group with one batch for each of `logs` in a sparse segment, which is sealed although apply still adds to it.
fn sparse(logs: &str) -> (Node, Group) {
    let mut node = Node::new();
    let mut group = node.group("g");
    node.fill(&mut group, logs);
    node.current.sealed.store(true, Relaxed);
    (node, group)
}

#[test]
fn apply_is_locked_out_while_a_copy_takes_its_view_and_while_it_writes() {
    let (_node, group) = sparse("a");
    let seen = Rc::new(RefCell::new(Vec::new()));
    let (store, noted) = (group.store.clone(), Rc::clone(&seen));
    sweep_with(&group.store, move |point| {
        noted.borrow_mut().push((point, store.writer.is_locked()));
    });
    assert_eq!(*seen.borrow(), [(Point::View, true), (Point::Read, false), (Point::Write, true)]);
    group.assert_whole();
}

#[test]
fn a_copy_neither_undoes_nor_loses_what_is_applied_after_its_read() {
    let (node, group) = sparse("abab");
    let store = group.store.clone();
    let rows = spans::rows_in(&Live(&store.db), 1).unwrap();
    let shared = Rc::new(RefCell::new((group, node)));
    let mut once = Some(Rc::clone(&shared));
    sweep_with(&store, move |point| {
        if let Some(shared) = once.take_if(|_| point == Point::Read) {
            let (group, node) = &mut *shared.borrow_mut();
            node.run(group, &[trim("a", 1), delete("b")]);
            node.fill(group, "a");
        }
    });
    let left = rows.iter().filter(|row| Live(&store.db).get(&row.key).unwrap().is_some());
    assert_eq!((rows.len(), left.count()), (4, 1), "deleted batches stay deleted");
    drop(store);
    let (group, _) = &*shared.borrow();
    group.assert_whole();
    group.reclaim_all();
    group.assert_whole();
}
