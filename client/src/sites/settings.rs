//! The settings of a client with several sites.

use std::sync::Arc;

use super::{MAX_SITES, Site, Sites};
use crate::{
    client::ClientBuilder,
    errors::{Error, Result},
};

#[derive(Clone, Copy, Default)]
pub(crate) struct Options {
    waits_for_switch: bool,
    pub(super) follows_promotions: bool,
}

impl ClientBuilder {
    /// Adds a site that a link joins to this one. Each call then goes to the site that writes its
    /// log, and waits out a planned switch. Logs outside the links stay at the first site.
    ///
    /// Only the endpoints, authorities, credentials and transport of `site` count. If it has no
    /// authorities or no credentials, it gets those of the first site.
    ///
    /// ```no_run
    /// # use quorate_client::Client;
    /// # fn build() -> Result<(), quorate_client::Error> {
    /// let eu = Client::builder().endpoints(["eu1:7101"]).ca_file("eu.pem").token_file("eu.token");
    /// let us = Client::builder().endpoints(["us1:7101"]).ca_file("us.pem").token_file("us.token");
    /// let client = eu.other_site(us).build()?;
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn other_site(mut self, mut site: Self) -> Self {
        let further = std::mem::take(&mut site.other_sites);
        self.other_sites.push(site);
        self.other_sites.extend(further);
        self
    }

    /// Lets a client with only one site wait while that site is a mirror.
    /// [`ReadOnly`](crate::ErrorKind::ReadOnly) is then retried, so consumers stand by until the
    /// site writes. Default: `false`.
    #[must_use]
    pub fn wait_for_switch(mut self, wait: bool) -> Self {
        self.site_options.waits_for_switch = wait;
        self
    }

    /// Also follows a forced promotion, which may have lost records. This suits a gateway, whose
    /// callers hold the state. By default, a client that has used the old site fails with
    /// [`LogRecreated`](crate::ErrorKind::LogRecreated), and only a new client uses the promoted
    /// site. Open producers, tails and claims fail in either case.
    #[must_use]
    pub fn follow_promotions(mut self, follow: bool) -> Self {
        self.site_options.follows_promotions = follow;
        self
    }

    /// `None` if the client has no use for the roles of sites.
    pub(crate) fn build_sites(&self, first: &Site) -> Result<Option<Arc<Sites>>> {
        if self.other_sites.is_empty() && !self.site_options.waits_for_switch {
            return Ok(None);
        }
        if self.other_sites.len() >= MAX_SITES {
            return Err(Error::invalid(format!("a client can have at most {MAX_SITES} sites")));
        }
        let mut all = vec![first.clone()];
        for (other, number) in self.other_sites.iter().zip(1..) {
            let site = self.moved_to(other).build_site(number);
            all.push(site.map_err(|error| {
                let message = format!("the other site: {}", error.message());
                error.with_message(message)
            })?);
        }
        Ok(Some(Sites::new(all, self.site_options)))
    }
}
