//! Links between two clusters: the calls from which mirrors are built.

use quorate_proto::{
    copy::v1::{
        CarryRevocationsRequest, ChangeLinkRequest, ListForksRequest, ListLinksRequest,
        ListRevocationsRequest,
    },
    route::AUDIT_LOG,
};

use super::{
    Change, ChangeLinkResponse, Fork, LinkKey, ListLinksResponse, ListRevocationsResponse,
    ProveRequest, ProveResponse,
};
use crate::{
    client::Client, consistency::Consistency, errors::Result, replicas::Route, transport::Endpoint,
};

impl Client {
    /// Changes one group's part of a link, at the leader of that group.
    ///
    /// # Errors
    /// - [`Conflict`](crate::ErrorKind::Conflict) if the change doesn't fit the link's state
    /// - [`NotAllowed`](crate::ErrorKind::NotAllowed) without `replicate` on the link's patterns
    pub async fn change_link(
        &self,
        group: u32,
        link: &LinkKey,
        change: Change,
    ) -> Result<ChangeLinkResponse> {
        let request = ChangeLinkRequest { group, link: Some(link.clone()), change: Some(change) };
        let route = super::route_to(group);
        Ok(self.call_leader(&route, &request).await?.0)
    }

    /// Lists the links of all groups, as one node sees them. To choose the node, use [`Client::pinned_to`].
    ///
    /// # Errors
    /// No node answers, or `linearizable` is set and a group has no quorum.
    pub async fn list_links(&self, linearizable: bool) -> Result<ListLinksResponse> {
        self.links(ListLinksRequest { linearizable, allow_partial: false }).await
    }

    /// Like [`Self::list_links`], but leaves out the groups that don't answer that node in time, and
    /// names them in `missing_groups`.
    ///
    /// # Errors
    /// No node answers.
    pub async fn list_available_links(&self, linearizable: bool) -> Result<ListLinksResponse> {
        self.links(ListLinksRequest { linearizable, allow_partial: true }).await
    }

    async fn links(&self, request: ListLinksRequest) -> Result<ListLinksResponse> {
        let level = if request.linearizable {
            Consistency::linearizable()
        } else {
            Consistency::eventual()
        };
        // No node is sure to lead all groups.
        let client = self.with_route(Route::Spread);
        Ok(client.call_replica(AUDIT_LOG, &level, &request).await?.0)
    }

    /// Lists where the last forced promotion began new incarnations in a group, sorted by name.
    ///
    /// # Errors
    /// The group has no quorum, or doesn't have this link.
    pub async fn list_forks(&self, group: u32, link: &LinkKey) -> Result<Vec<Fork>> {
        let (client, level) = (self.with_route(Route::Spread), Consistency::linearizable());
        let route = super::route_to(group);
        let (mut forks, mut page_token) = (Vec::new(), String::new());
        loop {
            let request = ListForksRequest { group, link: Some(link.clone()), page_token };
            let (page, _) = client.call_replica(&route, &level, &request).await?;
            forks.extend(page.forks);
            if page.next_page.is_empty() {
                return Ok(forks);
            }
            page_token = page.next_page;
        }
    }

    /// Lists what this site has revoked, for the link's other site. If the answer has `known_version`, it lists nothing.
    ///
    /// # Errors
    /// Group 0 has no leader, or doesn't have this link.
    pub async fn list_revocations(
        &self,
        link: &LinkKey,
        known_version: Option<u64>,
    ) -> Result<ListRevocationsResponse> {
        let request = ListRevocationsRequest { link: Some(link.clone()), known_version };
        // It changes nothing, but has to find the leader like a write.
        Ok(self.call_leader(AUDIT_LOG, &request).await?.0)
    }

    /// Gives this site the revocations of the link's other site. Returns the principals that have lost something.
    ///
    /// # Errors
    /// Group 0 has no quorum, or doesn't have this link.
    pub async fn carry_revocations(
        &self,
        link: &LinkKey,
        listed: ListRevocationsResponse,
    ) -> Result<Vec<String>> {
        let request = CarryRevocationsRequest {
            link: Some(link.clone()),
            peer_cluster_id: listed.cluster_id,
            sites: listed.sites,
        };
        Ok(self.call_leader(AUDIT_LOG, &request).await?.0.principals)
    }

    /// Proves the age of a link's copies to one node, and gets its ticket for the next proof. Makes one attempt.
    ///
    /// # Errors
    /// The node can't be reached, or refuses the caller.
    pub async fn prove(&self, node: &Endpoint, request: ProveRequest) -> Result<ProveResponse> {
        self.shared.transport.call(node, request, self.timeout()).await
    }
}
