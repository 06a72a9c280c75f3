//! The openraft settings that prevent known divergences, on three real nodes. With our setting a
//! scenario does no harm. With the unsafe one it does, which also proves that the scenario still
//! exercises the problem.

mod busy_disks;
mod cluster;
mod disk;
mod durable_quorum;
mod ended_lease;
mod hand_over;
mod leader_restore;
mod lost_suffix;
mod network;
mod node;
mod one_leader_per_term;
mod one_way_link;
mod pre_vote;
mod stale_reads;
mod state_ahead;
