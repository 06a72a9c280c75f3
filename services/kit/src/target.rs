//! Makes printed commands name their cluster, so that a pasted one can't change another.
//!
//! Messages, also those of nodes, contain plain commands such as `quorate log list`. The program
//! calls [`install`] once, and [`Output`](crate::output::Output) then adds the options that select
//! the cluster to each such command. A command for another cluster gets that cluster's [`Target`]
//! first, or has a placeholder: `quorate --profile FILE log list`.

use std::{
    env,
    path::Path,
    sync::{LazyLock, OnceLock},
};

use crate::{endpoints, options::Global, profile, shell};

const PROGRAM: &str = "quorate ";

/// The environment variables that win over a profile.
const OVERRIDES: [&str; 5] =
    ["QUORATE_ENDPOINTS", "QUORATE_CA", "QUORATE_CERTIFICATE", "QUORATE_KEY", "QUORATE_TOKEN_FILE"];

static INSTALLED: OnceLock<Installed> = OnceLock::new();

struct Installed {
    target: Target,
    /// Listing them takes time, and most runs print no command.
    subcommands: LazyLock<Vec<String>>,
}

/// How a command line selects a cluster. It names files with credentials, but never their content.
#[derive(Clone, Debug)]
pub struct Target {
    /// Assignments that precede the program's name, each followed by a space.
    environment: String,
    /// Quoted for a shell. The first one is `--profile` or `--endpoints`.
    options: String,
}

/// Sets the cluster of this process, and the `subcommands` that use one, such as `log list`. Later
/// calls have no effect.
pub fn install(target: Target, subcommands: fn() -> Vec<String>) {
    INSTALLED.get_or_init(|| Installed { target, subcommands: LazyLock::new(subcommands) });
}

/// [`Target::qualify`] for the cluster of this process, if it has one.
#[must_use]
pub fn qualify(text: &str) -> String {
    INSTALLED.get().map_or_else(|| text.to_owned(), |installed| installed.target.qualify(text))
}

impl Target {
    /// The cluster of these options, before the profile has completed them. Settings from the
    /// environment become options, because they may have been set for one command only.
    #[must_use]
    pub fn of(global: &Global) -> Self {
        let default_profile = || profile::default_file().filter(|file| file.exists());
        let profile = global.profile.clone().or_else(default_profile);
        let mut options = Vec::new();
        if let Some(file) = &profile {
            options.push(format!("--profile {}", shell::path(file)));
        }
        if let Some(endpoints) = &global.given_endpoints {
            options.push(format!("--endpoints {}", shell::word(&endpoints.to_string())));
        } else if profile.is_none() {
            options.push(format!("--endpoints {}", endpoints::DEFAULT));
        }
        for (option, file) in [
            ("--ca", &global.ca),
            ("--certificate", &global.certificate),
            ("--key", &global.key),
            ("--token-file", &global.token_file),
        ] {
            let Some(file) = file else { continue };
            // A value that names no file may be the secret itself, given by mistake.
            let file = if file.exists() { shell::path(file) } else { "FILE".to_owned() };
            options.push(format!("{option} {file}"));
        }
        Self { environment: String::new(), options: options.join(" ") }
    }

    /// The cluster of this profile alone. Its commands clear the variables that would lead them
    /// to the user's usual cluster, or send that cluster's credentials to this one.
    #[must_use]
    pub fn of_profile(file: &Path) -> Self {
        let is_set = |name: &&str| env::var_os(name).is_some_and(|value| !value.is_empty());
        let cleared = OVERRIDES.into_iter().filter(is_set).flat_map(|name| [name, "= "]);
        Self { environment: cleared.collect(), options: format!("--profile {}", shell::path(file)) }
    }

    /// Adds this cluster to each command in `text` that names none. Text in quotes is the user's,
    /// and stays as it is.
    #[must_use]
    pub fn qualify(&self, text: &str) -> String {
        match INSTALLED.get().filter(|_| text.contains(PROGRAM)) {
            Some(installed) => self.qualify_among(&installed.subcommands, text),
            None => text.to_owned(),
        }
    }

    fn qualify_among(&self, subcommands: &[String], text: &str) -> String {
        let mut result = String::with_capacity(text.len());
        let mut rest = text;
        while let Some(first) = rest.chars().next() {
            let mut length = first.len_utf8();
            if !result.ends_with(is_in_word) && !result.ends_with(['.', '\\']) {
                if let Some(command) = unqualified_command(subcommands, rest) {
                    result.extend([self.environment.as_str(), command, " ", self.options.as_str()]);
                    rest = &rest[command.len()..];
                    continue;
                }
                length = quoted_length(rest).unwrap_or(length);
            }
            result.push_str(&rest[..length]);
            rest = &rest[length..];
        }
        result
    }
}

fn is_in_word(c: char) -> bool {
    c.is_alphanumeric() || "-_/".contains(c)
}

/// The program's name and the subcommand with which `text` begins, unless a cluster follows them.
fn unqualified_command<'a>(subcommands: &[String], text: &'a str) -> Option<&'a str> {
    let words = text.strip_prefix(PROGRAM)?;
    let rests = subcommands.iter().filter_map(|name| words.strip_prefix(name.as_str()));
    let rest = rests.filter(|rest| !rest.starts_with(is_in_word)).min_by_key(|rest| rest.len())?;
    let needs_none = [" --profile ", " --endpoints ", " --help"];
    let is_complete = needs_none.iter().any(|option| rest.starts_with(option));
    (!is_complete).then(|| &text[..text.len() - rest.len()])
}

/// The bytes of the quoted text with which `text` begins, if it ends on the same line.
fn quoted_length(text: &str) -> Option<usize> {
    let mut chars = text.char_indices();
    let (_, quote) = chars.next().filter(|(_, c)| matches!(c, '"' | '\''))?;
    while let Some((at, c)) = chars.next().filter(|(_, c)| *c != '\n') {
        if c == quote {
            return Some(at + 1);
        }
        if c == '\\' && quote == '"' {
            chars.next();
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn qualified(options: &str, text: &str) -> String {
        let subcommands = ["status", "log list", "placement", "placement pause"].map(String::from);
        Target::of(&Global::parsed(options)).qualify_among(&subcommands, text)
    }

    #[test]
    fn each_command_gets_the_options_once() {
        // `@` marks where they go.
        for case in [
            "quorate status@",
            "é; see `quorate log list@`, or (quorate status@).",
            "it can't: quorate placement pause@ stops it, and quorate placement@ doesn't",
            "  quorate log list@ -- 'it'\\''s quorate status'\n  quorate status@\n",
            r#"the key "a \" quorate status" is missing; quorate status@."#,
            "an open \" quote\nquorate status@ \"",
            "quorate --profile FILE status, quorate status --help, quorate cert init",
            "/etc/quorate status, ~/.quorate status, quorate statuses, quorate-node status",
        ] {
            let once = qualified("--profile /p", &case.replace('@', ""));
            assert_eq!(once, case.replace('@', " --profile /p"));
            assert_eq!(qualified("--profile /other", &once), once);
        }
    }

    #[test]
    fn options_are_quoted_and_a_misplaced_secret_is_not_repeated() {
        let options = "--profile /$p --endpoints [::1]:1,2 --ca /dev/null --token-file s3cret";
        assert_eq!(
            qualified(options, "quorate status"),
            "quorate status --profile '/$p' --endpoints '[::1]:1,[::1]:2' --ca /dev/null \
             --token-file FILE"
        );
    }
}
