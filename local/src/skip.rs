//! Reports a test that this machine can't run.

use std::{
    fmt::Display,
    io::{self, Write as _},
};

/// Prints the line that `ci/test.sh` collects. `name` is what `QUORATE_ALLOW_SKIPS` calls it.
///
/// # Panics
/// If stderr is closed: the skip must not go unnoticed.
pub fn skip(name: &str, why: impl Display) {
    // The test harness hides what a test that passes prints with `eprintln!`.
    let line = format!("\nSKIPPED {name}: {}\n", why.to_string().replace('\n', " "));
    io::stderr().write_all(line.as_bytes()).expect("stderr is open");
}
