//! Defaults, then the file, then the environment, then flags: the last one wins.

use std::{
    collections::BTreeMap,
    ffi::OsString,
    fmt,
    path::{Path, PathBuf},
};

use toml::{Table, Value};

use super::{
    Author, Config, ConfigError, ConfigFile, Plaintext, Problem, relations,
    schema::{self, KEYS, Key, Kind},
    values, variables,
};

/// All environment variables of a node start with this, followed by SECTION_KEY.
pub const ENVIRONMENT_PREFIX: &str = "QUORATE_";

/// Where a value was set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    Default,
    File {
        path: PathBuf,
        /// Line, from 1; 0 for the whole file.
        line: usize,
    },
    /// An environment variable.
    Environment(String),
    Flag(String),
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("default"),
            Self::File { path, line: 0 } => write!(f, "{}", path.display()),
            Self::File { path, line } => write!(f, "{}:{line}", path.display()),
            Self::Environment(variable) => write!(f, "environment {variable}"),
            Self::Flag(flag) => f.write_str(flag),
        }
    }
}

/// A flag that sets a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Override {
    /// As the user typed it, for messages: `--node-id` or `--set groups`.
    pub flag: String,
    /// `section.key`.
    pub key: String,
    /// The value as text.
    pub value: String,
}

/// Where a configuration comes from.
#[derive(Clone, Debug, Default)]
pub struct Sources {
    /// The file, if there is one.
    pub file: Option<PathBuf>,
    /// Environment variables; those without our prefix are ignored.
    pub environment: Vec<(OsString, OsString)>,
    /// Flags, in order.
    pub overrides: Vec<Override>,
}

/// A configuration that passed all checks.
#[derive(Clone, Debug)]
pub struct Loaded {
    /// The effective configuration.
    pub config: Config,
    /// Settings that are allowed but probably not intended.
    pub warnings: Vec<String>,
    pub(super) origins: Origins,
}

/// Where each key was set, if it was.
pub(super) type Origins = BTreeMap<&'static str, Origin>;

impl Loaded {
    /// Where `key` was set.
    #[must_use]
    pub fn origin(&self, key: &str) -> Origin {
        self.origins.get(key).cloned().unwrap_or(Origin::Default)
    }
}

/// Reads and checks a configuration.
///
/// # Errors
/// All problems at once.
pub fn load(sources: &Sources) -> Result<Loaded, ConfigError> {
    let (mut layers, mut file) = (Layers::default(), None);
    if let Some(path) = &sources.file {
        match quorate_tls::material::plain_text(path) {
            Ok(text) => {
                layers.file(path, &text);
                file = Some(ConfigFile { path: path.clone(), author: Author::of(&text) });
            }
            Err(e) => {
                let origin = Origin::File { path: path.clone(), line: 0 };
                let problem = Problem::at(origin, format!("cannot be read: {e}"));
                return Err(ConfigError { problems: vec![problem] });
            }
        }
    }
    for (name, value) in &sources.environment {
        layers.variable(name, value);
    }
    for flag in &sources.overrides {
        layers.flag(flag);
    }
    let mut loaded = layers.finish(sources.file.as_deref())?;
    loaded.config.file = file;
    Ok(loaded)
}

/// The values set so far, each checked individually.
#[derive(Default)]
pub(super) struct Layers {
    set: BTreeMap<&'static str, (Value, Origin)>,
    problems: Vec<Problem>,
}

impl Layers {
    fn problem(&mut self, origin: Origin, message: impl Into<String>) {
        self.problems.push(Problem::at(origin, message));
    }

    /// Applies a whole file.
    pub(super) fn file(&mut self, path: &Path, text: &str) {
        let line = |offset: usize| Origin::File {
            path: path.to_owned(),
            line: 1 + text.bytes().take(offset).filter(|b| *b == b'\n').count(),
        };
        // Parsed twice: once for the values, once for their positions.
        let parsed = text
            .parse::<Table>()
            .and_then(|table| toml::de::DeTable::parse(text).map(|places| (table, places)));
        let (table, places) = match parsed {
            Ok(parsed) => parsed,
            Err(e) => {
                let start = e.span().map_or(0, |span| span.start);
                self.problem(line(start), format!("not valid TOML: {}", e.message()));
                return;
            }
        };
        for (name, place) in places.get_ref() {
            let origin = line(name.span().start);
            let name: &str = name.get_ref();
            let Some(value) = table.get(name) else { continue };
            match (value, place.get_ref().as_table()) {
                (Value::Table(section), Some(places)) if schema::is_section(name) => {
                    for (key, _) in places {
                        let origin = line(key.span().start);
                        let key: &str = key.get_ref();
                        if let Some(value) = section.get(key) {
                            self.take(&format!("{name}.{key}"), value.clone(), origin, &[]);
                        }
                    }
                }
                _ => {
                    let entries = place.get_ref().as_array().map_or_else(Vec::new, |entries| {
                        entries.iter().map(|entry| line(entry.span().start)).collect()
                    });
                    self.take(name, value.clone(), origin, &entries);
                }
            }
        }
    }

    /// Applies an environment variable, if it has our prefix.
    pub(super) fn variable(&mut self, name: &std::ffi::OsStr, value: &std::ffi::OsStr) {
        let Some(name) = name.to_str().filter(|name| name.starts_with(ENVIRONMENT_PREFIX)) else {
            return;
        };
        // A compose file passes an unset variable as an empty one.
        if value.is_empty() {
            return;
        }
        let origin = Origin::Environment(name.to_owned());
        let Some(key) = KEYS.iter().find(|key| key.variable() == name) else {
            if let Some(meant) = variables::meant(name, &value.to_string_lossy()) {
                self.problem(origin, format!("unknown variable; did you mean {meant}?"));
            }
            return;
        };
        match value.to_str() {
            Some(text) => self.text(key, text, origin),
            None => self.problem(origin, format!("{} is not UTF-8", key.path)),
        }
    }

    /// Applies a flag.
    pub(super) fn flag(&mut self, flag: &Override) {
        let origin = Origin::Flag(flag.flag.clone());
        match schema::find(&flag.key) {
            Some(key) => self.text(key, &flag.value, origin),
            None => self.problem(origin, unknown(&flag.key)),
        }
    }

    fn text(&mut self, key: &Key, text: &str, origin: Origin) {
        match values::from_text(key, text) {
            Ok(value) => self.take(key.path, value, origin, &[]),
            Err(why) => self.problem(origin, why),
        }
    }

    /// `entries`: the positions of a list's entries.
    fn take(&mut self, path: &str, value: Value, origin: Origin, entries: &[Origin]) {
        let Some(key) = schema::find(path) else {
            let message = match value {
                Value::Table(_) => unknown(path).replacen("key", "section", 1),
                _ if schema::is_section(path) => {
                    format!("{path} is a section: write its keys under [{path}]")
                }
                _ => unknown(path),
            };
            return self.problem(origin, message);
        };
        let value = values::in_unit_of(key.kind, value);
        let before = self.problems.len();
        if key.kind == Kind::Nodes {
            for (entry, why) in values::check_nodes(&value) {
                let at = entry.and_then(|i| entries.get(i)).unwrap_or(&origin);
                self.problem(at.clone(), why);
            }
        } else if let Err(why) = values::check(key.path, key.kind, &value) {
            self.problem(origin.clone(), why);
        }
        if self.problems.len() == before {
            self.set.insert(key.path, (value, origin));
        }
    }

    /// Checks that nothing is missing and that the values fit together.
    pub(super) fn finish(mut self, file: Option<&Path>) -> Result<Loaded, ConfigError> {
        // A wrong value is not reported as missing, too.
        if self.problems.is_empty() {
            let is_set = |path| self.set.contains_key(path);
            let joins = is_set("join") && !is_set("node_id");
            let given = |key: &Key| joins && schema::GIVEN_BY_CLUSTER.contains(&key.path);
            for key in KEYS.iter().filter(|key| key.required && !given(key) && !is_set(key.path)) {
                self.problems.push(Problem::nowhere(missing(key, file)));
            }
        }
        if !self.problems.is_empty() {
            return Err(ConfigError { problems: self.problems });
        }
        let mut table = Table::new();
        let mut origins = Origins::new();
        for (path, (value, origin)) in self.set {
            origins.insert(path, origin);
            put(&mut table, path, value);
        }
        let mut config = Config::deserialize_checked(table)?;
        if !origins.contains_key("limits.max_request_mb") {
            let limits = &mut config.limits;
            limits.max_request_mb = limits.max_request_mb.min(limits.inflight_mb);
        }
        let is_local_without_tls = config.tls.certificate.is_none() && config.listen.is_local();
        if !origins.contains_key("listen.plaintext") && is_local_without_tls {
            config.listen.plaintext = Plaintext::Allow;
        }
        let (problems, warnings) = relations::check(&config, &origins);
        if problems.is_empty() {
            Ok(Loaded { config, warnings, origins })
        } else {
            Err(ConfigError { problems })
        }
    }
}

impl Config {
    fn deserialize_checked(table: Table) -> Result<Self, ConfigError> {
        // A test compares the schema with this struct, so after its checks hardly anything can fail
        // here.
        table.try_into().map_err(|e: toml::de::Error| ConfigError {
            problems: vec![Problem::nowhere(e.message().to_owned())],
        })
    }
}

fn put(table: &mut Table, path: &str, value: Value) {
    match path.split_once('.') {
        None => {
            table.insert(path.to_owned(), value);
        }
        Some((section, name)) => {
            let section = table.entry(section).or_insert_with(|| Value::Table(Table::new()));
            let section =
                section.as_table_mut().expect("invariant: no key has the name of a section");
            section.insert(name.to_owned(), value);
        }
    }
}

fn missing(key: &Key, file: Option<&Path>) -> String {
    let (path, help, variable) = (key.path, key.help, key.variable());
    let place = match (file, key.section()) {
        (Some(file), Some(section)) => format!("in [{section}] of {}", file.display()),
        (Some(file), None) => format!("in {}", file.display()),
        (None, _) => "in a file (--config)".to_owned(),
    };
    format!("{path} is missing ({help}); set it {place} or with {variable}")
}

fn unknown(path: &str) -> String {
    match schema::nearest(path) {
        // A top-level key that was written under a section heading.
        Some(meant) if path.ends_with(&format!(".{meant}")) => format!(
            "unknown key {path}; {meant} is in no section: write it above the first [section]"
        ),
        Some(meant) => format!("unknown key {path}; did you mean {meant}?"),
        None => format!("unknown key {path}"),
    }
}
