//! The commands for the rows of a table: [`change`] has `put` and `delete-key`, [`read`] has `get` and `scan`.

pub mod change;
mod partitions;
pub mod read;

use quorate_kit::output::records::escaped;

/// A key in a message. The quotes make an empty key, and spaces, visible.
fn quoted(key: &[u8]) -> String {
    format!("\"{}\"", escaped(key))
}
