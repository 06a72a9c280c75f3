//! The time by which a read decides whether a row has expired.
//!
//! Conditions are decided by the group's clock. A linearizable read uses the same clock, so the two
//! agree, and a row that it has missed never reappears. If a row may have expired since the last
//! entry, the read first has that clock [moved](crate::api::tick).
//!
//! Other reads can't depend on a leader, so they use the agreed time as this node knows it. No read
//! uses a wall clock that the other nodes have not confirmed.

use quorate_state_machine::{
    outcome::LogDescription,
    table::Lifetimes,
    types::{GroupId, ReadLevel, TimestampMs},
};

use crate::{
    api::{context::Context, errors::ApiError},
    read::consistency::ConsistentView,
};

/// How one read treats the rows of a table.
#[derive(Clone, Copy, Default)]
pub(super) struct Judgement {
    /// The rows that this hides are absent.
    pub lifetimes: Lifetimes,
    /// A row that expires by this time can be shown only after a tick. `None`: no tick is needed.
    pub present: Option<TimestampMs>,
}

impl Judgement {
    pub(super) fn of(
        context: &Context,
        group: GroupId,
        view: &ConsistentView,
        log: &LogDescription,
    ) -> Result<Self, ApiError> {
        let level = view.state.level();
        let Some(table) = log.table.as_deref().filter(|table| table.hides_expired_rows(level))
        else {
            return Ok(Self::default());
        };
        if view.provenance.grant.level != ReadLevel::Linearizable {
            let now = context.replicas.get(group)?.stamps.date_without_leader(&view.state);
            return Ok(Self { lifetimes: Lifetimes::at(now, table, level), present: None });
        }
        let clock = view.state.clock().expect("a group that hides rows has a clock");
        // Without an agreed time, only the leader knows how much time has passed.
        let present = TimestampMs(context.clock.agreed_ms().unwrap_or(u64::MAX));
        Ok(Self { lifetimes: Lifetimes::at(clock, table, level), present: Some(present) })
    }
}
