//! The value of `--services`, and the principals that the services act as.

use std::{
    fmt,
    path::{Component, Path, PathBuf},
    str::FromStr,
};

use quorate_proto::permissions::Permissions;
use quorate_tls::{authority::Wanted, identity::Identity};
use uuid::Uuid;

use super::settings::is_plain;

/// The same as for `quorate cert client`.
const CERTIFICATE_DAYS: u32 = 365;

/// The archiver's unit hides these folders from it.
const HIDDEN: [&str; 7] =
    ["/home", "/root", "/run/user", "/tmp", "/var/tmp", "/etc/quorate", "/var/lib/quorate"];

const NAMES: &str =
    "node, kafka, kafka=transactions, console, archive=LOCATION, metrics and prometheus";

/// What the operator has named. The node always runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Services {
    pub(super) kafka: bool,
    pub(super) transactions: bool,
    pub(super) console: bool,
    pub(super) archive: bool,
    /// An archiver that is set up already needs none.
    pub(super) location: Option<Location>,
    /// Whether other machines can scrape this machine's services.
    pub(super) metrics: bool,
    pub(super) prometheus: bool,
}

/// Where an archive is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Location {
    Folder(PathBuf),
    Bucket(String),
}

/// A principal whose certificates `init` and `join` issue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Principal {
    /// A gateway that serves Kafka, and perhaps the console.
    Kafka,
    /// A gateway that serves only HTTP and the console.
    Gateway,
    /// The archiver.
    Archiver,
}

impl Principal {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Kafka, Self::Gateway, Self::Archiver];

    pub(super) fn permissions(self) -> Permissions {
        match self {
            Self::Kafka => Permissions::kafka(),
            Self::Gateway => Permissions::http_gateway(),
            Self::Archiver => Permissions::archiver(),
        }
    }

    /// Its name in the cluster.
    #[must_use]
    pub fn name(self) -> &'static str {
        self.permissions().principal
    }

    /// The principal with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|principal| principal.name() == name)
    }

    /// The contents of its certificate on the machine `host`. Only gateways are called by others.
    pub(crate) fn certificate(self, cluster: Uuid, host: &str) -> Wanted {
        let identity = Identity::client(cluster, self.name()).expect("a valid name");
        let addresses = if self == Self::Archiver { Vec::new() } else { vec![host.to_owned()] };
        Wanted { identity, addresses, days: CERTIFICATE_DAYS }
    }
}

impl Services {
    /// The principals that a machine with these services may need.
    pub(in crate::join) fn principals(&self) -> Vec<Principal> {
        let is_needed = |principal: &Principal| match principal {
            Principal::Kafka => self.kafka,
            Principal::Gateway => self.console,
            Principal::Archiver => self.archive,
        };
        Principal::ALL.into_iter().filter(is_needed).collect()
    }
}

impl FromStr for Services {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut services = Self::default();
        for word in text.split(',').map(str::trim) {
            match word {
                "node" => {}
                "kafka" => services.kafka = true,
                "kafka=transactions" => {
                    services.kafka = true;
                    services.transactions = true;
                }
                "console" => services.console = true,
                "archive" => services.archive = true,
                "metrics" => services.metrics = true,
                "prometheus" => {
                    services.prometheus = true;
                    services.metrics = true;
                }
                _ => {
                    let Some(location) = word.strip_prefix("archive=") else {
                        return Err(format!("{word:?} is not a service; they are {NAMES}"));
                    };
                    if services.location.replace(location.parse()?).is_some() {
                        return Err("a machine has one archiver, so name one archive".to_owned());
                    }
                    services.archive = true;
                }
            }
        }
        Ok(services)
    }
}

impl FromStr for Location {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if !is_plain(text) {
            return Err(format!(
                "{text:?} has a control character, a quote, \\, $ or %, which systemd would interpret"
            ));
        }
        if text.strip_prefix("s3://").is_some_and(|bucket| !bucket.is_empty()) {
            return Ok(Self::Bucket(text.to_owned()));
        }
        let folder: PathBuf = Path::new(text).components().collect();
        let goes_up = folder.components().any(|part| part == Component::ParentDir);
        if !folder.is_absolute() || folder.parent().is_none() || goes_up {
            return Err(format!(
                "{text:?} is not a location: use a full path such as archive=/mnt/backup/quorate, \
                 or archive=s3://BUCKET/PREFIX"
            ));
        }
        match HIDDEN.into_iter().find(|hidden| folder.starts_with(hidden)) {
            Some(hidden) => Err(format!("the archiver can't use {hidden}: name a backup disk")),
            None => Ok(Self::Folder(folder)),
        }
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Folder(folder) => write!(f, "{}", folder.display()),
            Self::Bucket(url) => f.write_str(url),
        }
    }
}
