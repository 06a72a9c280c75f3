//! The control stream between two nodes. Requests travel one by one, so this connection carries
//! nothing but its own end, which the called node notices.

use std::{
    cell::RefCell,
    rc::Rc,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use quorate_proto::raft::v1 as pb;
use quorate_raft_node::peer::hang_up::StreamWatch;

use super::endpoint;
use crate::world::{self, HostId};

/// The caller's end.
#[derive(Default)]
pub(super) struct ControlStream {
    is_open: Arc<AtomicBool>,
}

impl ControlStream {
    /// Opens the stream with this frame, unless it is open.
    pub(super) fn keep_open(&self, from: HostId, to: HostId, frame: &pb::ControlFrame) {
        if self.is_open.swap(true, Ordering::Relaxed) {
            return;
        }
        let conn = world::open(from, to);
        let is_open = self.is_open.clone();
        world::on_break(conn, from, move || is_open.store(false, Ordering::Relaxed));
        let called_end: Rc<RefCell<Option<StreamWatch>>> = Rc::default();
        let ending = called_end.clone();
        world::on_break(conn, to, move || drop(ending.take()));
        let frame = frame.clone();
        world::send(conn, from, move || {
            let Some(endpoint) = endpoint(to) else { return world::close(conn) };
            called_end.borrow_mut().insert(StreamWatch::new(&endpoint)).saw(&frame);
        });
    }
}
