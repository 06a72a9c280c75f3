//! The tests of the checkers.
//!
//! They are one program, because linking takes longer than most of them do.

mod common;
mod damage;
mod edn;
mod golden;
mod handover;
mod large;
