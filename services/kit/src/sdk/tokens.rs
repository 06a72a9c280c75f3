//! A gateway's clients for callers with tokens. With an identity provider, each process has a token of its own.

use quorate_client::{AccessToken, ClientBuilder, ConnectionPool};

use crate::options::Global;

/// Shares the connections for first checks. No principal has this name.
const STRANGERS: &str = "not logged in";

/// The tokens of one principal share their connections to the nodes. Different principals don't, because a node stops
/// reading the streams of a principal that is over its quota, and they would fill a common connection.
pub struct TokenClients {
    /// Without the gateway's own credentials.
    cluster: Global,
    pool: ConnectionPool,
}

impl TokenClients {
    /// For the cluster in the global options.
    #[must_use]
    pub fn new(global: &Global) -> Self {
        Self { cluster: global.without_credentials(), pool: ConnectionPool::default() }
    }

    /// The settings of a client for callers without any credentials.
    #[must_use]
    pub fn anonymous(&self) -> ClientBuilder {
        super::builder(&self.cluster).share_connections(&self.pool, "")
    }

    /// The settings of a client that only asks the cluster whose token this is.
    #[must_use]
    pub fn unchecked(&self, token: &AccessToken) -> ClientBuilder {
        self.builder(token, STRANGERS)
    }

    /// The settings of a client with a token of `principal`.
    #[must_use]
    pub fn builder(&self, token: &AccessToken, principal: &str) -> ClientBuilder {
        super::builder(&self.cluster).token(token.secret()).share_connections(&self.pool, principal)
    }
}
