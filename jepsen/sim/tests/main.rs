//! The tests of the simulation.
//!
//! They are one program, because linking takes longer than most of them do.

mod dice;
mod disk;
mod groups;
mod openraft;
#[cfg(feature = "planted")]
mod planted;
mod runs;
