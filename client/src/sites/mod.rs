//! Clients with several sites: each call goes to the site that writes its log.
//!
//! Every site has its own transport and routing, and an [`Endpoint`] knows its site. So a switch
//! looks like a change of leader to the loops that retry: they [steer](Client::steer) before an
//! attempt, and [review](Client::review) its error. Links copy producers and claims, so a retry is as
//! safe at the new site as at the old one.
//!
//! - `settings`: the builder's methods
//! - `roles` (no I/O): which site writes
//! - `survey`: asking the sites
//! - `listing`: merging the lists of logs
//! - `sorting`: finding the sites in one list of endpoints
//! - `cursors`: creating cursors only where the log is written

mod cursors;
mod listing;
mod roles;
mod settings;
mod sorting;
mod survey;

use std::{sync::Arc, time::Duration};

use quorate_proto::{route::AUDIT_LOG, topics};

use self::roles::Place;
pub(crate) use self::{listing::Page, settings::Options, sorting::Sorting, survey::Sites};
use crate::{
    call::Call,
    client::{Client, Shared},
    errors::{Error, ErrorKind, Result},
    retry::Safety,
    routing::Routing,
    runtime::{self, Instant},
    transport::{Endpoint, Transport},
};

const MAX_SITES: usize = 8;

/// How often a caller that waits checks whether its log has moved.
const CHECK_MOVE: Duration = Duration::from_millis(200);

/// The way to one cluster.
#[derive(Clone)]
pub(crate) struct Site {
    pub(crate) transport: Arc<dyn Transport>,
    pub(crate) routing: Arc<Routing>,
}

impl Shared {
    fn site_of(&self, endpoint: &Endpoint) -> Option<&Site> {
        self.sites.get()?.all.iter().find(|site| site.routing.site() == endpoint.site())
    }

    fn first_site(&self) -> Site {
        Site { transport: self.transport.clone(), routing: self.routing.clone() }
    }

    pub(crate) fn site_at(&self, endpoint: &Endpoint) -> Site {
        self.site_of(endpoint).cloned().unwrap_or_else(|| self.first_site())
    }

    pub(crate) fn transport_to(&self, endpoint: &Endpoint) -> &Arc<dyn Transport> {
        self.site_of(endpoint).map_or(&self.transport, |site| &site.transport)
    }

    /// Every site that the client knows of.
    pub(crate) fn all_sites(&self) -> Vec<Site> {
        match self.sites.get() {
            Some(sites) => sites.all.to_vec(),
            None => vec![self.first_site()],
        }
    }

    pub(crate) fn routing_of(&self, endpoint: &Endpoint) -> &Routing {
        self.site_of(endpoint).map_or(&*self.routing, |site| &*site.routing)
    }

    /// The node with this address at any site. An endpoint that a caller has parsed names no site.
    pub(crate) fn located(&self, endpoint: &Endpoint) -> Endpoint {
        let sites = self.sites.get().filter(|_| endpoint.site() == 0);
        let sites = sites.into_iter().flat_map(|sites| &sites.all);
        let mut known = sites.flat_map(|site| site.routing.endpoints());
        known.find(|known| known.as_str() == endpoint.as_str()).unwrap_or_else(|| endpoint.clone())
    }
}

/// Whether the call is about the first cluster itself, whichever site writes.
fn stays(call: &Call<'_>) -> bool {
    call.log == AUDIT_LOG
        || topics::is_site_local(call.log)
        || matches!(call.rpc, "Export" | "Copy" | "ChangeLink" | "ListForks")
}

/// The index of the site for `call`.
fn choose(sites: &Arc<Sites>, call: &Call<'_>) -> Result<usize> {
    match sites.place(call.log) {
        _ if call.rpc == "WhoAmI" => Ok(sites.first_answering()),
        Place::Unlinked => Ok(0),
        Place::Writer(site) => Ok(site),
        Place::Paused { site, .. } if call.requested.is_some() => Ok(site),
        Place::Paused { link, .. } => {
            let why = match sites.problem() {
                Some(problem) => format!("one site can't be used: {problem}"),
                None if sites.all.len() == 1 => "this site is its mirror".to_owned(),
                None => "a switch is in progress, or was interrupted".to_owned(),
            };
            let log = call.log;
            let message = format!(
                "log {log:?} is read-only until link {link:?} has a writing site that this client can use; {why}"
            );
            Err(Error::of(ErrorKind::ReadOnly, message).into_retryable())
        }
        Place::Promoted { site, .. } if sites.options.follows_promotions => Ok(site),
        Place::Promoted { link, .. } => Err(Error::of(
            ErrorKind::LogRecreated,
            format!(
                "a site of link {link:?} was promoted by force, so log {:?} may lack records that \
                 this client has written or read. Restart the application to continue there",
                call.log
            ),
        )),
    }
}

impl Client {
    /// Returns a client for each [site](crate::ClientBuilder::other_site) alone, in the order in
    /// which they were given. They share this client's connections.
    #[must_use]
    pub fn each_site(&self) -> Vec<Self> {
        match self.shared.sites.get() {
            Some(sites) => sites.all.iter().map(|site| self.only_at(site.clone())).collect(),
            None => vec![self.clone()],
        }
    }

    /// Returns where writes to `log` go at the moment, as an index into [`Self::each_site`].
    ///
    /// # Errors
    /// - [`ReadOnly`](ErrorKind::ReadOnly) if no site is known to write the log
    /// - [`LogRecreated`](ErrorKind::LogRecreated) after a
    ///   [forced promotion](crate::ClientBuilder::follow_promotions)
    pub async fn writing_site(&self, log: &str) -> Result<usize> {
        self.await_sites().await;
        let call = Call::write("Append", log, Safety::Repeatable);
        let Some(sites) = self.sites_for(&call) else { return Ok(0) };
        choose(sites, &call).inspect_err(|_| sites.doubt())
    }

    /// Whether calls depend on the roles of sites.
    pub(crate) fn follows_sites(&self) -> bool {
        self.shared.sites.get().is_some() && self.pinned().is_none()
    }

    fn sites_for(&self, call: &Call<'_>) -> Option<&Arc<Sites>> {
        self.shared.sites.get().filter(|_| self.pinned().is_none() && !stays(call))
    }

    /// Waits for the roles of the sites, unless they are known. A silent site leaves the call half
    /// of its time.
    pub(crate) async fn await_sites(&self) {
        if let Some(sites) = self.shared.sites.get().filter(|_| self.pinned().is_none()) {
            Box::pin(runtime::timeout(self.timeout() / 2, sites.settled())).await;
        }
    }

    /// The routing of the site for `call`. Without such a site, [`Self::steer`] gives the reason.
    pub(crate) fn routing_for(&self, call: &Call<'_>) -> &Routing {
        let chosen =
            self.sites_for(call).and_then(|sites| sites.all.get(choose(sites, call).ok()?));
        chosen.map_or(&*self.shared.routing, |site| &*site.routing)
    }

    /// Replaces `endpoint` if `call` belongs at another site, or if it can't be reached from here. After an error, no
    /// attempt may be made.
    pub(crate) fn steer(&self, call: &Call<'_>, endpoint: &mut Endpoint) -> Result<()> {
        if let Some(entrance) = self.entrance(endpoint) {
            *endpoint = entrance;
        }
        let Some(sites) = self.sites_for(call) else { return Ok(()) };
        let routing = &sites.all[choose(sites, call)?].routing;
        if routing.site() != endpoint.site() {
            *endpoint = self.first_choice(routing, call);
            tracing::debug!(log = call.log, %endpoint, "a call moves to another site");
        }
        Ok(())
    }

    /// Whether a stream to `endpoint` should be opened again, because it is at the wrong site.
    pub(crate) fn has_left(&self, call: &Call<'_>, endpoint: &Endpoint) -> bool {
        self.sites_for(call).is_some_and(|sites| {
            !choose(sites, call).is_ok_and(|site| sites.all[site].routing.site() == endpoint.site())
        })
    }

    /// Ends a read at a site that has stopped writing. Without a runner, it could wait there in vain.
    pub(crate) async fn until_left(&self, call: &Call<'_>, endpoint: &Endpoint) -> Error {
        loop {
            runtime::sleep(CHECK_MOVE).await;
            if self.has_left(call, endpoint) {
                let message = "another site has taken over the log";
                return Error::of(ErrorKind::NotLeader, message).at(endpoint.as_str());
            }
        }
    }

    /// Makes the error of an attempt retryable if another site may accept the call, or this one later.
    pub(crate) fn review(&self, call: &Call<'_>, began: Instant, error: Error) -> Error {
        if self.pinned().is_some() || stays(call) {
            return error;
        }
        let is_read_only = error.kind() == ErrorKind::ReadOnly;
        let may_move = match (self.shared.sites.get(), &self.shared.sorting) {
            (Some(sites), _) if is_read_only || error.is_retryable() => {
                sites.doubt();
                // In this order, so that a survey can't end unnoticed between the two.
                !sites.was_surveyed_after(began) || sites.place(call.log) != Place::Unlinked
            }
            (None, Some(sorting)) if is_read_only || error.is_wrong_cluster() => {
                sorting.check(&self.shared)
            }
            _ => false,
        };
        if is_read_only && may_move { error.into_retryable() } else { error }
    }
}
