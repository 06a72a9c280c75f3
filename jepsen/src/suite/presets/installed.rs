//! `jepsen installed`.

pub use crate::installed::Installed;
use crate::suite::mutants::Mutant;

pub const MUTANTS: &[Mutant] = &[];
