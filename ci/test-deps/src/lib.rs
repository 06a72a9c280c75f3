//! This crate has no code. Its `Cargo.toml` names the features that dependencies have when the
//! whole workspace is tested.
//!
//! Cargo compiles a package again for each set of features, and with it every package that depends
//! on it. The quickstart, the tests of one crate, the simulation and the Python binding include this
//! crate, so all of them share one build of each dependency. `check.sh` names the features that are
//! missing here.
//!
//! No program depends on this crate, so a release has none of these features.
