//! Makes the commands in this node's messages safe to paste into a shell.
//!
//! A message has plain commands between backticks, and [`qualify`] adds this node's address to
//! them. An option wins over the environment and the profile, which may select another cluster.
//! A command that deletes or replaces data is complete from the start: see [`command`].

use std::{path::Path, sync::OnceLock};

pub use quorate_proto::hints::Destructive;

const PROGRAM: &str = "`quorate ";

/// Only the server's process sets it: tests and the simulation run several nodes in one process.
static ADDRESS: OnceLock<String> = OnceLock::new();

/// Sets the address at which clients reach this process. Later calls have no effect.
pub fn install(client_address: &str) {
    ADDRESS.get_or_init(|| word(client_address));
}

/// A complete command for this node's cluster. `arguments` are quoted for a shell.
pub fn command(subcommand: Destructive, arguments: &str) -> String {
    let cluster = ADDRESS.get().map(|address| format!("--endpoints {address} "));
    format!("quorate {}{} {arguments}", cluster.unwrap_or_default(), subcommand.words())
}

/// Adds this node's address to each command in `text` that names no cluster.
pub fn qualify(text: impl Into<String>) -> String {
    let text = text.into();
    match ADDRESS.get() {
        Some(address) if text.contains(PROGRAM) => with_address(&text, address),
        _ => text,
    }
}

/// Text in double quotes is the user's, and stays as it is.
fn with_address(text: &str, address: &str) -> String {
    let mut result = String::with_capacity(text.len());
    let mut is_quoted = false;
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        result.push(c);
        match c {
            '"' => is_quoted = !is_quoted,
            '\\' if is_quoted => result.extend(chars.next()),
            ' ' if !is_quoted && result.ends_with(PROGRAM) && needs_address(chars.as_str()) => {
                result.extend(["--endpoints ", address, " "]);
            }
            _ => {}
        }
    }
    result
}

/// Whether the command with these words uses a cluster, and names none.
fn needs_address(words: &str) -> bool {
    !words.starts_with("--") && !words.starts_with("cert renew ")
}

/// `text` as one argument for a shell.
pub fn word(text: &str) -> String {
    match text.chars().all(|c| c.is_ascii_alphanumeric() || "/._-:".contains(c)) {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

/// A path as one argument. It is absolute, so that it means the same in any directory.
pub fn path(path: &Path) -> String {
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    word(&absolute.to_string_lossy())
}
