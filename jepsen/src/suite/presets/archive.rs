//! `jepsen archive`.

pub use crate::installed::Archive;
use crate::suite::mutants::Mutant;

pub const MUTANTS: &[Mutant] = &[];
