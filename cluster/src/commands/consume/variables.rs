//! What a command learns about its record from its environment.
//!
//! Released scripts read the record's key from `QUORATE_KEY`, which is also the variable of `--key`. So the worker
//! still sets it, and passes the path of its private key in `QUORATE_KEY_FILE`. A program that finds the same text in
//! `QUORATE_KEY` and `QUORATE_RECORD_KEY` takes the path from there.

use std::env;

use quorate_client::ReadRecord;
use quorate_kit::output::units;
use tokio::process::Command;

const KEY: &str = "QUORATE_KEY";
const KEY_FILE: &str = "QUORATE_KEY_FILE";
const RECORD_KEY: &str = "QUORATE_RECORD_KEY";
const RECORD_KEY_HEX: &str = "QUORATE_RECORD_KEY_HEX";
const RECORD_PARTITION: &str = "QUORATE_RECORD_PARTITION";

/// The variable that names this process's private key.
#[must_use]
pub fn key_file_variable() -> &'static str {
    match env::var_os(RECORD_KEY) {
        Some(key) if env::var_os(KEY).as_ref() == Some(&key) => KEY_FILE,
        _ => KEY,
    }
}

/// A record, and the other values that its command is given.
pub(super) struct Input {
    pub log: String,
    /// Only a topic's worker knows it.
    pub partition: Option<u32>,
    pub record: ReadRecord,
    pub deliveries: u32,
    pub deleted: bool,
}

pub(super) fn set(process: &mut Command, input: &Input) {
    let offset = input.record.offset.to_string();
    process.env("QUORATE_RECORD_LOG", &input.log);
    process.env("QUORATE_RECORD_OFFSET", &offset).env("QUORATE_OFFSET", &offset);
    process.env("QUORATE_RECORD_DELIVERIES", input.deliveries.to_string());
    process.env("QUORATE_RECORD_DELETED", if input.deleted { "1" } else { "0" });
    // This worker may itself be the command of another one.
    for name in [KEY, KEY_FILE, RECORD_KEY, RECORD_KEY_HEX, RECORD_PARTITION] {
        process.env_remove(name);
    }
    process.envs(input.partition.map(|partition| (RECORD_PARTITION, partition.to_string())));
    if let Some(file) = env::var_os(key_file_variable()) {
        process.env(KEY, &file).env(KEY_FILE, &file);
    }
    let Some(key) = &input.record.record.key else { return };
    match std::str::from_utf8(key).ok().filter(|text| !text.contains('\0')) {
        Some(text) => process.env(RECORD_KEY, text).env(KEY, text),
        None => process.env(RECORD_KEY_HEX, units::hex(key)),
    };
}
