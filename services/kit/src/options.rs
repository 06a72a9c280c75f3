//! The options that every command has: the cluster, the credentials and the output format.

use std::{path::PathBuf, time::Duration};

use clap::Args;

use crate::{
    endpoints::{self, Endpoints},
    other_sites::OtherSites,
    output::{Color, Format, units},
};

/// The nodes' setting `zone` has the same limit.
const MAX_ZONE_BYTES: usize = 32;

/// Options of every command.
#[derive(Clone, Debug, Args)]
pub struct Global {
    /// Addresses of the nodes, separated by commas: HOST:PORT, or only PORT for the same host as the
    /// address before it. With --ca, addresses use TLS unless they begin with http://
    /// [default: 127.0.0.1:7101,7102,7103]
    #[arg(long = "endpoints", global = true, env = "QUORATE_ENDPOINTS")]
    #[arg(value_name = "LIST", help_heading = "Global options")]
    pub given_endpoints: Option<Endpoints>,
    /// Verify the nodes' certificates against the authorities in this PEM file
    #[arg(long, global = true, env = "QUORATE_CA")]
    #[arg(value_name = "FILE", help_heading = "Global options", hide_short_help = true)]
    pub ca: Option<PathBuf>,
    /// Authenticate with this client certificate (PEM)
    #[arg(long, global = true, env = "QUORATE_CERTIFICATE")]
    #[arg(value_name = "FILE", help_heading = "Global options", hide_short_help = true)]
    pub certificate: Option<PathBuf>,
    /// The certificate's private key (PEM)
    #[arg(long = "tls-key", visible_alias = "key", global = true, env = "QUORATE_KEY")]
    #[arg(value_name = "FILE", help_heading = "Global options", hide_short_help = true)]
    pub key: Option<PathBuf>,
    /// Authenticate with the token in this file
    #[arg(long, global = true, env = "QUORATE_TOKEN_FILE")]
    #[arg(value_name = "FILE", help_heading = "Global options", hide_short_help = true)]
    pub token_file: Option<PathBuf>,
    /// Read defaults from this file: endpoints, ca, certificate, key and token_file
    /// [default: ~/.config/quorate/profile.toml, if it exists]
    #[arg(long, global = true, env = "QUORATE_PROFILE")]
    #[arg(value_name = "FILE", help_heading = "Global options")]
    pub profile: Option<PathBuf>,
    /// Linked sites.
    #[command(flatten)]
    pub other_sites: OtherSites,
    /// The zone in which this program runs, as in the nodes' setting `zone`. Reads then prefer a
    /// replica in that zone, and a Kafka gateway reports it as its rack
    #[arg(long, global = true, env = "QUORATE_ZONE", value_parser = parse_zone)]
    #[arg(value_name = "NAME", help_heading = "Global options", hide_short_help = true)]
    pub zone: Option<String>,
    /// Output format: table (for people) or json (for programs)
    #[arg(long, global = true, value_enum, default_value_t, help_heading = "Global options")]
    #[arg(hide_possible_values = true, value_name = "FORM")]
    pub output: Format,
    /// Timeout for a request, including retries: 500ms, 2s, 1m 30s [default: 10s; append: 2m]
    #[arg(long = "timeout", global = true, env = "QUORATE_TIMEOUT")]
    #[arg(value_parser = units::parse_duration, value_name = "TIME")]
    #[arg(help_heading = "Global options")]
    pub given_timeout: Option<Duration>,
    /// Use colour: auto (on a terminal, unless NO_COLOR is set), always or never
    #[arg(long, global = true, value_enum, default_value_t, help_heading = "Global options")]
    #[arg(hide_possible_values = true, value_name = "WHEN", hide_short_help = true)]
    pub color: Color,
    /// Clients also use a cluster whose upgrade is unfinished. See [`Self::allowing_previous_release`].
    #[arg(skip)]
    pub allow_previous_release: bool,
    /// For clients, a topic's name means all its partitions. Services name each partition's log on purpose.
    #[arg(skip)]
    pub names_topics: bool,
}

impl Global {
    /// The nodes' addresses, each with `http://` or `https://`.
    #[must_use]
    pub fn endpoints(&self) -> Vec<String> {
        let default = || endpoints::DEFAULT.parse().expect("the default is a valid list");
        self.given_endpoints.clone().unwrap_or_else(default).urls(self.ca.is_some())
    }

    /// The same cluster without this program's certificate and token, for acting as a caller.
    #[must_use]
    pub fn without_credentials(&self) -> Self {
        Self { certificate: None, key: None, token_file: None, ..self.clone() }
    }

    /// The same cluster, even if it still runs the previous release. Only the steps of an upgrade and
    /// a mirror's source may use this, because such nodes ignore the fields that they don't know.
    #[must_use]
    pub fn allowing_previous_release(&self) -> Self {
        Self { allow_previous_release: true, ..self.clone() }
    }

    /// How long one request may take, retries included.
    #[must_use]
    pub fn timeout(&self) -> Duration {
        self.given_timeout.unwrap_or(Duration::from_secs(10))
    }

    /// How long an append may stay unacknowledged. The default is longer than for other requests:
    /// giving up in the middle of an input is worse than waiting, and an election on a busy machine
    /// takes time.
    #[must_use]
    pub fn append_timeout(&self) -> Duration {
        self.given_timeout.unwrap_or(Duration::from_secs(120))
    }
}

/// clap parser. It accepts the names that a node's zone can have.
fn parse_zone(text: &str) -> Result<String, String> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if (1..=MAX_ZONE_BYTES).contains(&text.len()) && text.bytes().all(is_plain) {
        return Ok(text.to_owned());
    }
    Err(format!("expected up to {MAX_ZONE_BYTES} letters, digits, '-', '_' and '.', such as eu-1"))
}

#[cfg(test)]
impl Global {
    /// The options in `line`, which has no command.
    pub(crate) fn parsed(line: &str) -> Self {
        let command = Self::augment_args(clap::Command::new("quorate").no_binary_name(true));
        let matches = command.try_get_matches_from(line.split_whitespace()).unwrap();
        clap::FromArgMatches::from_arg_matches(&matches).unwrap()
    }
}
