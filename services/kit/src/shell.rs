//! Quoting, for commands that users copy into a shell.

use std::{borrow::Cow, path::Path};

/// One word for a POSIX shell, quoted if necessary.
#[must_use]
pub fn word(text: &str) -> Cow<'_, str> {
    let plain = |c: char| c.is_ascii_alphanumeric() || "%+,-./:=@_".contains(c);
    if !text.is_empty() && text.chars().all(plain) {
        return text.into();
    }
    format!("'{}'", text.replace('\'', r"'\''")).into()
}

/// A path as one word. It is absolute, so that the command works in any directory.
#[must_use]
pub fn path(path: &Path) -> String {
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    word(&absolute.to_string_lossy()).into_owned()
}

/// A name at the end of a command. It follows `--` if it would be taken for an option.
#[must_use]
pub fn operand(name: &str) -> String {
    let separator = if name.starts_with('-') { "-- " } else { "" };
    format!("{separator}{}", word(name))
}

/// A command line with these words.
#[must_use]
pub fn command(words: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let words = words.into_iter().map(|text| word(text.as_ref()).into_owned());
    words.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_reads_back_the_same_words() {
        assert_eq!(command(["ls", "--all", "/a/b.c", "k=v"]), "ls --all /a/b.c k=v");
        let words =
            ["", " ", "a b", "it's", "$HOME", "`id`", "a\nb", "~", "*", "\\", "\"", "#a", "é", "!"];
        let line = command(["printf", "%s|"].iter().chain(&words));
        let output =
            std::process::Command::new("sh").args(["-c", &line]).output().expect("a shell");
        let printed = String::from_utf8(output.stdout).expect("UTF-8");
        assert_eq!(printed, words.map(|word| format!("{word}|")).concat(), "{line}");
    }
}
