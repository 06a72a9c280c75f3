//! `jepsen scale`.

pub use crate::installed::Scale;
use crate::suite::mutants::Mutant;

pub const MUTANTS: &[Mutant] = &[];
