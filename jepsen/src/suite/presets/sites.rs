//! `jepsen sites`.

pub use crate::installed::Sites;
use crate::suite::mutants::Mutant;

pub const MUTANTS: &[Mutant] = &[];
