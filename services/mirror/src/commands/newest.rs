//! Chooses among a key's lost values in several partitions of a compacted topic.
//!
//! The saved files are appended one after the other, and the first that changes a key wins. So a file with outdated
//! values gets a copy without them, which is appended in its place.

use std::{
    cmp::Reverse,
    collections::HashMap,
    fs::{self, File},
    io::{self, BufRead as _, BufReader, BufWriter, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::{Path, PathBuf},
};

use quorate_proto::topics::split_name;
use serde_json::Value;
use sha2::{Digest as _, Sha256};

use super::lost;
use crate::Loss;

/// A key as the files have it: in the field `key`, or in `key_hex`.
type Key = (Option<String>, Option<String>);

/// The last change of a key in one partition.
#[derive(Clone, Copy)]
struct Change {
    is_put: bool,
    timestamp_ms: u64,
    partition: u32,
    value_digest: [u8; 32],
}

impl Change {
    /// The greatest is what a get returned at the old site. A deletion there affected only its own partition.
    fn rank(&self) -> (bool, u64, Reverse<u32>) {
        (self.is_put, self.timestamp_ms, Reverse(self.partition))
    }

    fn has_effect_of(&self, other: &Self) -> bool {
        self.is_put == other.is_put && self.value_digest == other.value_digest
    }
}

/// The copy of a saved file without its outdated values. It exists only if the file has some.
pub fn copy_of(saved: &Path) -> PathBuf {
    saved.with_extension("newest.jsonl")
}

/// Writes the copies for all topics of a loss whose files are in `dir`.
pub fn write_copies(loss: &Loss, dir: &Path) -> io::Result<()> {
    for topic in &loss.topics {
        let logs = loss.logs.iter().filter(|log| log.table && topic.has(&log.name));
        let files = logs.map(|log| {
            let partition = split_name(&log.name).map_or(0, |(_, index)| index);
            (partition, dir.join(lost::file_name(log)))
        });
        let files: Vec<(u32, PathBuf)> = files.filter(|(_, path)| path.exists()).collect();
        if files.len() > 1 {
            write_topic(&files)?;
        }
    }
    Ok(())
}

fn write_topic(files: &[(u32, PathBuf)]) -> io::Result<()> {
    let changes = files.iter().map(|(partition, path)| last_changes(*partition, path));
    let changes = changes.collect::<io::Result<Vec<_>>>()?;
    let mut winners: HashMap<&Key, Change> = HashMap::new();
    for (key, change) in changes.iter().flatten() {
        let winner = winners.entry(key).or_insert(*change);
        if change.rank() > winner.rank() {
            *winner = *change;
        }
    }
    for ((_, path), own) in files.iter().zip(&changes) {
        let is_outdated = |key: &Key| !own[key].has_effect_of(&winners[key]);
        if own.keys().any(is_outdated) {
            copy_without(path, is_outdated)?;
        }
    }
    Ok(())
}

fn key_of(record: &Value) -> Key {
    let text = |field: &str| record[field].as_str().map(str::to_owned);
    (text("key"), text("key_hex"))
}

fn last_changes(partition: u32, path: &Path) -> io::Result<HashMap<Key, Change>> {
    let mut changes = HashMap::new();
    for line in BufReader::new(File::open(path)?).lines() {
        let record: Value = serde_json::from_str(&line?)?;
        let value = format!("{} {}", record["value"], record["value_hex"]);
        let change = Change {
            is_put: record["deleted"] != true,
            timestamp_ms: record["timestamp_ms"].as_u64().unwrap_or(0),
            partition,
            value_digest: Sha256::digest(value).into(),
        };
        changes.insert(key_of(&record), change);
    }
    Ok(changes)
}

/// The copy gets its name only when it is complete.
fn copy_without(path: &Path, is_outdated: impl Fn(&Key) -> bool) -> io::Result<()> {
    let draft = path.with_extension("newest.part");
    let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&draft)?;
    let mut copy = BufWriter::new(file);
    for line in BufReader::new(File::open(path)?).lines() {
        let line = line?;
        if !is_outdated(&key_of(&serde_json::from_str(&line)?)) {
            writeln!(copy, "{line}")?;
        }
    }
    copy.into_inner()?.sync_all()?;
    fs::rename(draft, copy_of(path))
}
