//! A unit's file in `/etc/default`. These commands own one block at its end. The rest is the
//! operator's, and so is every variable that the operator has set there.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

use crate::join::Failed;

const BEGIN: &str = "# BEGIN quorate-node --services";
const NOTE: &str =
    "# init and join rewrite this block. To change a setting, set it below the block.";
const END: &str = "# END quorate-node --services";

/// Values by their names.
pub(super) type Variables = BTreeMap<String, String>;

/// The file as it was found.
#[derive(Clone, Debug)]
pub(super) struct Settings {
    path: PathBuf,
    /// The text without the block.
    rest: String,
    /// What the block sets.
    written: Variables,
    /// What the operator has set outside of the block.
    own: Variables,
}

/// Whether systemd reads this text literally between double quotes.
pub(super) fn is_plain(text: &str) -> bool {
    !text.contains(|c: char| c.is_control() || matches!(c, '"' | '\'' | '`' | '\\' | '$' | '%'))
}

impl Settings {
    /// `packaged` is the file's text in the package. Its values are defaults, not the operator's.
    pub fn read(path: PathBuf, packaged: &str) -> Result<Self, Failed> {
        let text = quorate_tls::material::plain_text(&path).map_err(|why| {
            Failed::wrong(format!(
                "can't read {}: {why}. The package quorate installs it; the tarball has it in default/",
                path.display()
            ))
        })?;
        let (rest, block) = match text.split_once(BEGIN) {
            None => (text.clone(), ""),
            Some((before, from_begin)) => {
                let (block, after) = from_begin.split_once(END).ok_or_else(|| {
                    Failed::wrong(format!("{}: put the line {END:?} back", path.display()))
                })?;
                (format!("{before}{}", after.trim_start()), block)
            }
        };
        let defaults = assignments(packaged);
        let mut own = assignments(&rest);
        own.retain(|name, value| defaults.get(name) != Some(&*value));
        Ok(Self { path, rest, written: assignments(block), own })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Whether an earlier command has set this unit up.
    pub fn has_block(&self) -> bool {
        !self.written.is_empty()
    }

    /// The value that an earlier command has written.
    pub fn written(&self, name: &str) -> Option<&str> {
        self.written.get(name).map(String::as_str)
    }

    /// The operator's value.
    pub fn own(&self, name: &str) -> Option<&str> {
        self.own.get(name).map(String::as_str)
    }

    /// The operator's value, or else the written one.
    pub fn value(&self, name: &str) -> Option<&str> {
        self.own(name).or_else(|| self.written(name))
    }

    /// A warning for each of `variables` to which the operator has given another value.
    pub fn overridden(&self, variables: &Variables) -> Vec<String> {
        let path = self.path.display();
        let differs =
            |(name, value): &(&String, &String)| self.own(name).is_some_and(|own| own != *value);
        let warning = |(name, value): (&String, &String)| {
            format!("! {path} keeps your {name}. Without that line, it would be \"{value}\"")
        };
        variables.iter().filter(differs).map(warning).collect()
    }

    /// The file's text with a block that sets `variables`, except for the operator's.
    pub fn text_with(&self, variables: &Variables) -> Result<String, Failed> {
        let mut text = format!("{}\n\n{BEGIN}\n{NOTE}\n", self.rest.trim_end());
        for (name, value) in variables.iter().filter(|(name, _)| self.own(name).is_none()) {
            // Root's helpers get these variables too, and the addresses come from the node's files.
            if !is_plain(value) {
                return Err(Failed::wrong(format!("{value:?} is not a valid value for {name}")));
            }
            text += &format!("{name}=\"{value}\"\n");
        }
        Ok(format!("{text}{END}\n"))
    }
}

/// The variables that a text sets. A value in quotes can have several lines.
fn assignments(text: &str) -> Variables {
    let mut variables = Variables::new();
    let mut lines = text.lines().map(str::trim);
    while let Some(line) = lines.next() {
        let Some((name, value)) = line.split_once('=') else { continue };
        if line.starts_with(['#', ';']) {
            continue;
        }
        let mut value = value.trim_start().to_owned();
        if let Some(quote) = value.chars().next().filter(|first| matches!(first, '"' | '\'')) {
            while value.matches(quote).count() % 2 == 1
                && let Some(next) = lines.next()
            {
                value = format!("{value} {next}");
            }
            value = value.replace(quote, "");
        }
        variables.insert(name.trim_end().to_owned(), value);
    }
    variables
}
