//! RocksDB writes its settings to a file. They must be ours.

use std::fs;

use super::{open, temp};

#[test]
fn writes_are_short_and_nothing_is_allocated_ahead() {
    let dir = temp();
    let store = open(dir.path());
    let names = fs::read_dir(dir.path()).expect("the store's directory");
    let said: Vec<_> = names
        .map(|entry| entry.expect("an entry").path())
        .filter(|path| path.file_name().is_some_and(|n| n.to_string_lossy().starts_with("OPTIONS")))
        .map(|path| fs::read_to_string(path).expect("its settings"))
        .collect();
    drop(store);
    assert!(!said.is_empty(), "RocksDB says what it was told");
    // Settings of the whole database, which are in the file once.
    for wanted in
        ["writable_file_max_buffer_size=262144", "bytes_per_sync=1048576", "allow_fallocate=false"]
    {
        let lines = said.iter().flat_map(|file| file.lines());
        let found = lines.filter(|line| line.trim() == wanted).count();
        assert_eq!(found, said.len(), "{wanted} in {} files", said.len());
    }
}

#[cfg(target_arch = "x86_64")]
#[test]
fn checksums_are_computed_in_hardware() {
    let dir = temp();
    // A store logs only errors.
    drop(rocksdb::DB::open_default(dir.path()).expect("a database"));
    let log = fs::read_to_string(dir.path().join("LOG")).expect("RocksDB's own log");
    assert!(log.contains("Fast CRC32 supported: Supported on x86"), "{log}");
}
