//! Standard output whose reader may leave early, as in `jepsen list | head`.

use std::io::{self, Write as _};

/// Prints text. If the reader has closed the pipe, it has seen enough, and the program goes on.
///
/// # Panics
/// Standard output can't be written for another reason.
pub fn say(text: &str) {
    let mut out = io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            panic!("standard output: {error}")
        }
        _ => {}
    }
}
