//! The server that users get contains no planted faults and no way to switch one on.
#![cfg(not(feature = "planted"))]

use std::path::Path;

/// Names that the program with planted faults contains as text: the variable that switches one on,
/// and some faults of different crates.
const NAMES: &[&str] = &["QUORATE_PLANTED", "skip_log_fsync", "stale_leader_read", "ack_on_send"];

fn holds(program: &[u8], name: &str) -> bool {
    memchr::memmem::find(program, name.as_bytes()).is_some()
}

#[test]
fn the_server_contains_no_planted_faults() {
    let program = std::fs::read(env!("CARGO_BIN_EXE_quorate-node")).unwrap();
    assert!(holds(&program, "QUORATE_CRASH_AT"), "names of variables can be found in a program");
    for name in NAMES {
        assert!(!holds(&program, name), "{name} is in the server");
    }
    // If the other program was built as well, the names must be in it.
    let planted =
        Path::new(env!("CARGO_BIN_EXE_quorate-node")).with_file_name("quorate-node-planted");
    if let Ok(program) = std::fs::read(planted) {
        for name in NAMES {
            assert!(holds(&program, name), "{name} is not in the program with planted faults");
        }
    }
}
