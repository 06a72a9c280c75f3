//! Faults.
//!
//! [`fault`] has them as data, with their names and needs. [`inject`] draws their parameters and
//! calls their functions. Each function injects its fault, waits, heals it, and returns the effect
//! that it saw. A [`strike::Strike`] gives it its victims ([`target`]) and its time.

mod archives;
mod clocks;
mod cold;
mod consensus;
mod credentials;
mod dates;
mod disks;
pub mod fault;
pub mod half_alive;
pub mod inject;
mod links;
mod lost_batch;
pub mod lost_files;
mod member_commands;
pub mod members;
mod neighbours;
mod processes;
mod rot;
mod rotten_byte;
pub mod shape;
pub mod strike;
pub mod target;
