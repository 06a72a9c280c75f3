//! The group as a whole: digest marks, seals and its format level.

pub(crate) mod commands;
pub(crate) mod fork;
