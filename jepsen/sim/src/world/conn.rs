//! Connections: what is sent in one direction arrives in order, or the connection breaks and both ends
//! notice.

use std::{collections::BTreeMap, rc::Rc};

use super::{Deliver, HostId, Packet, WORLD, with};

/// Identifies a connection.
pub type ConnId = u64;

pub(super) struct Conn {
    pub(super) ends: [(HostId, u64); 2],
    /// Nothing is delivered any more.
    pub(super) broken: bool,
    /// When the last message in each direction arrives.
    pub(super) last: [u64; 2],
    /// What each end does when it notices the break.
    on_break: [Vec<Deliver>; 2],
}

/// How a call fails at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejection {
    /// As if no process listened.
    Refused,
    /// The connection is accepted, and then breaks.
    Reset,
}

/// How a call is rejected, by the link or by a machine whose process is down.
#[must_use]
pub fn rejection(from: HostId, to: HostId) -> Option<Rejection> {
    with(|w| {
        if w.link(from, to).cut || w.link(to, from).cut {
            return None;
        }
        let is_down = w.hosts.get(&to).is_some_and(|host| host.powered && !host.up);
        w.link(from, to).rejects.or(is_down.then_some(Rejection::Refused))
    })
}

/// Breaks the connections that one host has opened to another.
pub fn reset(from: HostId, to: HostId) {
    let conns: Vec<ConnId> = with(|w| {
        let between = w.conns.iter().filter(|(_, c)| c.ends.map(|(host, _)| host) == [from, to]);
        between.map(|(id, _)| *id).collect()
    });
    conns.into_iter().for_each(close);
}

/// Opens a connection.
#[must_use]
pub fn open(from: HostId, to: HostId) -> ConnId {
    with(|w| {
        w.number += 1;
        let conn = Conn {
            ends: [(from, w.life(from)), (to, w.life(to))],
            broken: false,
            last: [0; 2],
            on_break: [Vec::new(), Vec::new()],
        };
        w.conns.insert(w.number, conn);
        w.number
    })
}

/// Adds what the end at `host` does when it notices that the connection broke.
pub fn on_break(conn: ConnId, host: HostId, what: impl FnOnce() + 'static) {
    with(|w| {
        if let Some(conn) = w.conns.get_mut(&conn) {
            let side = usize::from(conn.ends[0].0 != host);
            conn.on_break[side].push(Box::new(what));
        }
    });
}

/// Sends on a connection, from the end at `host`.
pub fn send(conn: ConnId, host: HostId, deliver: impl FnOnce() + 'static) {
    let lost = with(|w| {
        let Some(state) = w.conns.get(&conn).filter(|conn| !conn.broken) else { return false };
        let side = usize::from(state.ends[0].0 != host);
        let ((from, _), (to, life)) = (state.ends[side], state.ends[1 - side]);
        let cut = w.link(from, to).cut;
        let arrival = w.arrival(from, to);
        if cut {
            w.traffic.lost += 1;
            return true;
        }
        // A packet that is lost on a connection is sent again after a while.
        let at = arrival.unwrap_or(w.tick + 200);
        let state = w.conns.get_mut(&conn).expect("looked up above");
        let at = at.max(state.last[side]);
        state.last[side] = at;
        let deliver = Box::new(deliver);
        w.push(at, Packet { from, to, life: Some(life), conn: Some(conn), deliver });
        false
    });
    if lost {
        // The ends notice it by their keep-alives.
        break_after(conn, 1000, 3000);
    }
}

/// Closes a connection: the other end notices at once.
pub fn close(conn: ConnId) {
    // Also called while the world is dropped.
    let there = WORLD.with(|world| world.try_borrow().is_ok_and(|world| world.is_some()));
    if there {
        break_after(conn, 1, 3);
    }
}

/// Nothing more gets through; the ends notice it after this many ticks.
pub(super) fn break_after(conn: ConnId, least: u64, most: u64) {
    with(|w| {
        let Some(state) = w.conns.get_mut(&conn).filter(|conn| !conn.broken) else { return };
        state.broken = true;
        let (ends, hooks) = (state.ends, std::mem::take(&mut state.on_break));
        for ((host, life), hooks) in ends.into_iter().zip(hooks) {
            let at = w.tick + least + w.seed.below(most - least + 1);
            let deliver = Box::new(move || hooks.into_iter().for_each(|hook| hook()));
            w.push(at, Packet { from: host, to: host, life: Some(life), conn: None, deliver });
        }
    });
}

/// Breaks the connections of a process that has died, at once if its machine is still `powered`.
pub fn lost_host(host: HostId, powered: bool) {
    let conns: Vec<ConnId> = with(|w| {
        let of_host = w.conns.iter().filter(|(_, c)| c.ends.iter().any(|(end, _)| *end == host));
        of_host.map(|(id, _)| *id).collect()
    });
    for conn in conns {
        if powered {
            break_after(conn, 1, 5);
        } else {
            break_after(conn, 1000, 3000);
        }
    }
    // Packets for the dead process hold parts of it.
    let (dead, broken) = with(|w| {
        let keys: Vec<_> = w.queue.iter().filter(|(_, p)| p.to == host).map(|(k, _)| *k).collect();
        let dead: Vec<_> = keys.iter().filter_map(|key| w.queue.remove(key)).collect();
        let (broken, kept) =
            std::mem::take(&mut w.conns).into_iter().partition(|(_, conn)| conn.broken);
        w.conns = kept;
        let broken: Rc<BTreeMap<ConnId, Conn>> = Rc::new(broken);
        (dead, broken)
    });
    drop((dead, broken));
}
