//! The address of a node.

use std::{fmt, sync::Arc};

use crate::errors::{Error, Result};

/// A node's address for clients, such as `http://127.0.0.1:7101`.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Endpoint {
    url: Arc<str>,
    /// Which of the client's sites the node belongs to. Two sites may advertise the same address.
    site: u8,
}

impl Endpoint {
    /// Parses an address. `http://` may be omitted.
    ///
    /// # Errors
    /// [`Invalid`](crate::ErrorKind::Invalid) if it is not a valid address.
    pub fn new(address: &str) -> Result<Self> {
        Self::parse(address, "http")
    }

    /// Parses an address. If it has no scheme, it gets this one.
    pub(crate) fn parse(address: &str, scheme: &str) -> Result<Self> {
        let address = address.trim().trim_end_matches('/');
        let full = match address.split_once("://") {
            Some((scheme, rest)) => format!("{}://{rest}", scheme.to_ascii_lowercase()),
            None => format!("{scheme}://{address}"),
        };
        match tonic::transport::Endpoint::from_shared(full.clone()) {
            Ok(parsed) if parsed.uri().host().is_some() => Ok(Self { url: full.into(), site: 0 }),
            _ => Err(Error::invalid(format!("{address:?} is not the address of a node"))),
        }
    }

    /// The node at an address that another node gave. Those addresses say nothing about TLS.
    pub(crate) fn named(address: &str, secure: bool) -> Result<Self> {
        match address.trim().strip_prefix("http://") {
            Some(bare) if secure => Self::parse(bare, "https"),
            _ => Self::parse(address, if secure { "https" } else { "http" }),
        }
    }

    pub(crate) fn at_site(self, site: u8) -> Self {
        Self { site, ..self }
    }

    pub(crate) fn site(&self) -> u8 {
        self.site
    }

    pub(crate) fn is_secure(&self) -> bool {
        self.url.starts_with("https://")
    }

    /// Returns the address as a URL.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.url
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)
    }
}

impl fmt::Debug for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", &*self.url)
    }
}
