//! The groups and transactional ids that a rule with the action `own` has made exclusive.

use std::{convert::Infallible, time::Duration};

use parking_lot::RwLock;
use quorate_proto::patterns;
use tokio::time::sleep;

use super::{Action, Rights};
use crate::call::Gateway;

/// As often as the rules of each caller.
const REFRESH_EVERY: Duration = Duration::from_secs(5);

/// What the rules with `own` mean for one caller and one name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ownership {
    /// No such rule names it.
    Shared,
    Own,
    /// Only other principals may use it.
    Foreign,
}

/// The patterns of all principals' rules with `own`. Nodes report them to a principal with `observe` or `delegate`.
#[derive(Debug, Default)]
pub(crate) struct Exclusive(RwLock<Vec<String>>);

impl Exclusive {
    pub fn new(patterns: Vec<String>) -> Self {
        Self(RwLock::new(patterns))
    }

    /// `names` are those under which a rule can refer to one group or id. The caller checks for administrators.
    pub fn ownership(&self, rights: &Rights, names: &[String]) -> Ownership {
        let matches = |pattern: &String| names.iter().any(|name| patterns::matches(pattern, name));
        if !self.0.read().iter().any(matches) {
            Ownership::Shared
        } else if names.iter().any(|name| rights.allow(Action::Own, name)) {
            Ownership::Own
        } else {
            Ownership::Foreign
        }
    }
}

/// Keeps the known patterns while the cluster doesn't answer. It serves no caller then either.
pub(crate) async fn keep_exclusive_names(gateway: &Gateway) -> Infallible {
    loop {
        sleep(REFRESH_EVERY).await;
        if let Ok(who) = gateway.sites.client(gateway.sites.home()).who_am_i().await
            && let Some(exclusive) = who.exclusive
        {
            *gateway.exclusive.0.write() = exclusive.patterns;
        }
    }
}
