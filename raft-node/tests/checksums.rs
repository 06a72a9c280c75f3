//! How the server was linked decides whose CRC-32C RocksDB uses (`state-machine/build.rs`).
#![cfg(all(target_arch = "x86_64", target_env = "gnu"))]

use quorate_local::program;

const NODE: &str = env!("CARGO_BIN_EXE_quorate-node");

/// The symbol of `rocksdb::crc32c::Extend`.
const EXTEND: &str = "_ZN7rocksdb6crc32c6Extend";

#[test]
fn rocksdb_computes_checksums_in_hardware() {
    let found = program::command("grep").args(["-qa", "crc32c_3way", NODE]).status().unwrap();
    assert!(found.success(), "the server lacks the code for the hardware");

    // A prebuilt library has a slow function of its own. The dynamic linker reports which one it gets.
    let mut node = program::command(NODE);
    node.arg("--version").env("LD_BIND_NOW", "1").env("LD_DEBUG", "bindings");
    let report = String::from_utf8(node.output().unwrap().stderr).unwrap();
    assert!(report.contains("binding file"), "{report}");
    if report.contains("librocksdb.so") {
        let binding = report.lines().find(|line| line.contains(EXTEND));
        let binding = binding.expect("the library lets a program replace the function");
        assert!(binding.contains(&format!(" to {NODE} ")), "{binding}");
    }
}
