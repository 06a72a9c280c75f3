//! The faults of runs with placement.

use quorate_proto::admin::v1::{MoveReplica, change_placement_request::Change};

use super::Nemesis;
use crate::{
    cluster::{self, Cluster, Shape},
    host, placement, splits,
    world::{CLIENTS, HostId},
};

/// Long enough for the isolated voter to stand for election.
const REUNION_TICKS: u64 = 2500;

/// A replica on its way back to its node.
#[derive(Clone, Copy)]
pub(super) struct Returning {
    there: MoveReplica,
    generation: u64,
    /// A voter that still counts on the earlier replica.
    isolated: HostId,
}

/// A run with placement changes its members only through that, and keeps enough nodes.
pub(super) fn may_change_members(shape: &Shape) -> bool {
    shape.heir == 0
        || splits::is_placed(shape) && cluster::in_service().len() > shape.replicas as usize
}

/// A group and its voters.
fn draw_group(number: u64) -> Option<(u32, Vec<HostId>)> {
    let map = placement::map()?;
    let placed = map.groups.get(number as usize % map.groups.len().max(1))?;
    Some((placed.group, placed.voters().collect()))
}

pub(super) fn begin(cluster: &Cluster, number: u64, point: Option<&'static str>) -> Option<()> {
    let (group, voters) = draw_group(number)?;
    let step = placement::draw_move(
        &cluster.shape(),
        group,
        voters[number as usize / 10 % voters.len()],
        number / 100,
    )?;
    if let Some(point) = point {
        let victim = match point {
            "move.created" => step.to,
            "move.added" | "move.exchanged" => cluster::leader(group)?,
            "move.recorded" => cluster::leader(0)?,
            _ => step.from,
        };
        cluster.arm(victim, point, 0);
    }
    host::spawn(CLIENTS, async move {
        placement::change(Change::MoveReplica(step)).await;
    });
    Some(())
}

impl Nemesis {
    pub(super) fn begin_return(&mut self, shape: &Shape, number: u64) -> Option<()> {
        let (group, voters) = draw_group(number)?;
        let there = placement::draw_move(shape, group, cluster::leader(group)?, number / 10)?;
        let isolated =
            voters.into_iter().find(|id| *id != there.from && Some(*id) != cluster::leader(0))?;
        self.returning = Some(Returning {
            there,
            generation: placement::generation(there.from, group)?,
            isolated,
        });
        self.cut_off(&[isolated], u64::MAX);
        host::spawn(CLIENTS, placement::there_and_back(there));
        Some(())
    }

    /// Lets the isolated voter meet the new replica while that is empty. Returns whether links have changed.
    pub(super) fn follow_return(&mut self, now: u64) -> bool {
        let is_back = |one: &mut Returning| {
            placement::generation(one.there.from, one.there.group) > Some(one.generation)
        };
        let Some(Returning { there, isolated, .. }) = self.returning.take_if(is_back) else {
            return false;
        };
        self.lasting.retain(|(until, _)| *until != u64::MAX);
        self.cut_off(&[isolated, there.from], now + REUNION_TICKS);
        *self.done.entry("returns to an outdated voter").or_default() += 1;
        true
    }
}
