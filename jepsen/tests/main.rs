//! Real nodes under faults.
//!
//! They are one program, because linking takes longer than most of them do.

mod catch_up;
mod crash;
mod disks;
mod graceful;
mod kill_points;
mod serve;
mod suite;
