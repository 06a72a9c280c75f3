//! Makes printed commands name their cluster, so that a pasted one can't change another.
//!
//! Messages contain plain commands such as `quorate log list`. The program calls [`install`] once,
//! and [`Output`](crate::output::Output) then adds the options that select the cluster to each such
//! command. They end with `--no-env`, because the environment would win over a profile. A command
//! for another cluster gets that cluster's [`Target`] first, or has a placeholder:
//! `quorate --profile FILE --no-env log list`.
//!
//! A command that deletes or replaces data is complete from the start: see [`command`].
//!
//! A node names only its own address: `quorate --endpoints ADDRESS log list`. The options replace
//! that, because they have the credentials, and are known to lead there from this machine.

use std::{
    path::Path,
    sync::{LazyLock, OnceLock},
};

pub use quorate_proto::hints::Destructive;

use crate::{endpoints, options::Global, profile, shell};

const PROGRAM: &str = "quorate ";

static INSTALLED: OnceLock<Installed> = OnceLock::new();

struct Installed {
    target: Target,
    /// Listing them takes time, and most runs print no command.
    subcommands: LazyLock<Vec<String>>,
}

/// How a command line selects a cluster. It names files with credentials, but never their content.
#[derive(Clone, Debug)]
pub struct Target {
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

/// A complete command for the cluster of this process. `arguments` are quoted for a shell.
#[must_use]
pub fn command(subcommand: Destructive, arguments: &str) -> String {
    render(INSTALLED.get().map(|installed| &installed.target), subcommand, arguments)
}

fn render(target: Option<&Target>, subcommand: Destructive, arguments: &str) -> String {
    let options = target.map(|target| format!(" {} --no-env", target.options));
    format!("{PROGRAM}{}{} {arguments}", subcommand.words(), options.unwrap_or_default())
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
            ("--tls-key", &global.key),
            ("--token-file", &global.token_file),
        ] {
            let Some(file) = file else { continue };
            // A value that names no file may be the secret itself, given by mistake.
            let file = if file.exists() { shell::path(file) } else { "FILE".to_owned() };
            options.push(format!("{option} {file}"));
        }
        for file in &global.other_sites.profiles {
            options.push(format!("--other-site {}", shell::path(file)));
        }
        Self { options: options.join(" ") }
    }

    /// The cluster of this profile alone.
    #[must_use]
    pub fn of_profile(file: &Path) -> Self {
        Self { options: format!("--profile {}", shell::path(file)) }
    }

    /// A cluster whose profile the user has to put in place of `word`.
    #[must_use]
    pub fn placeholder(word: &str) -> Self {
        Self { options: format!("--profile {word}") }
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
                    result.extend([PROGRAM, command.subcommand, " ", &self.options, " --no-env"]);
                    rest = command.rest;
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

/// A command that needs the options of its cluster.
struct Unqualified<'a> {
    subcommand: &'a str,
    /// All text after the subcommand.
    rest: &'a str,
}

/// The command with which `text` begins, unless a cluster follows its subcommand.
fn unqualified_command<'a>(subcommands: &[String], text: &'a str) -> Option<Unqualified<'a>> {
    let mut words = text.strip_prefix(PROGRAM)?;
    if let Some(address_and_words) = words.strip_prefix("--endpoints ") {
        words = address_and_words.split_once(' ')?.1;
    }
    let rests = subcommands.iter().filter_map(|name| words.strip_prefix(name.as_str()));
    let rest = rests.filter(|rest| !rest.starts_with(is_in_word)).min_by_key(|rest| rest.len())?;
    let needs_none = [" --profile ", " --endpoints ", " --help"];
    let is_complete = needs_none.iter().any(|option| rest.starts_with(option));
    (!is_complete).then(|| Unqualified { subcommand: &words[..words.len() - rest.len()], rest })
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
            assert_eq!(once, case.replace('@', " --profile /p --no-env"));
            assert_eq!(qualified("--profile /other", &once), once);
        }
    }

    #[test]
    fn a_destructive_command_keeps_the_cluster_that_it_was_written_for() {
        let own = Target::placeholder("OWN");
        let subcommands = ["log delete".to_owned()];
        let hint = render(Some(&own), Destructive::LogDelete, "-- -a");
        assert_eq!(hint, "quorate log delete --profile OWN --no-env -- -a");
        assert_eq!(hint, own.qualify_among(&subcommands, "quorate log delete -- -a"));
        assert_eq!(hint, Target::placeholder("OTHER").qualify_among(&subcommands, &hint));
    }

    #[test]
    fn options_are_quoted_and_a_misplaced_secret_is_not_repeated() {
        let options = "--profile /$p --endpoints [::1]:1,2 --ca /dev/null --token-file s3cret";
        assert_eq!(
            qualified(options, "quorate status"),
            "quorate status --profile '/$p' --endpoints '[::1]:1,[::1]:2' --ca /dev/null \
             --token-file FILE --no-env"
        );
    }
}
