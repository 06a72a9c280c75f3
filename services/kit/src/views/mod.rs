//! The JSON documents that the command line and the gateway share. Their field names are stable.

pub mod cursor;
pub mod log;
pub mod retention;
pub mod topic;
pub mod topic_settings;
