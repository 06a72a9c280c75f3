//! Reads the table of principals and changes it, at the leader of group 0.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

use quorate_client::{
    Admin, ChangeAccessRequest, ChangeAccessResponse, Client, Effect, Endpoint, Error, ErrorKind,
    GetAccessResponse, Principal,
};

use crate::{exit::Failure, options::Global, sdk};

/// Between two tries, while there is no leader or somebody else changes the table.
const PAUSE: Duration = Duration::from_millis(100);

/// How long to wait for a table of principals, if there is none yet.
const FIRST_TABLE: Duration = Duration::from_secs(3);

/// The table of principals of a cluster.
pub struct Access {
    pub(super) client: Client,
}

/// What becomes of a principal.
pub enum Change {
    /// It is added, or replaced by this.
    Set(Principal),
    /// The same, and it loses nothing, so no group or node has to confirm the change.
    Extend(Principal),
    /// It is removed.
    Remove(Principal),
}

/// A change that was made.
pub struct Changed {
    /// The principal after the change, or what was removed.
    pub principal: Principal,
    /// The version of the table.
    pub revision: u64,
    /// Members that may not know of it yet.
    pub unconfirmed_nodes: Vec<u64>,
    /// Groups that don't have it yet.
    pub missing_groups: Vec<u32>,
    /// It was a [`Change::Extend`].
    pub is_extension: bool,
}

/// The nodes to ask, one after the other.
struct Nodes<'a> {
    client: &'a Client,
    all: Vec<Endpoint>,
    next: usize,
    /// The last refusal by another cluster. The leader may be in `all` under another address.
    foreign: Option<Error>,
    /// The last report of a node that lacks a leader, or the latest rules.
    report: Option<Error>,
    end: Instant,
}

impl Nodes<'_> {
    /// The error to report if `last` ends the attempts.
    fn reason(&mut self, last: Error) -> Error {
        // A redirect, or a node that is down, does not show why no other node has served the call.
        let is_about_node = matches!(last.kind(), ErrorKind::NotLeader | ErrorKind::Unavailable);
        let says_less = is_about_node && last.effect() == Effect::None && !last.no_leader();
        self.foreign.take().or(self.report.take()).filter(|_| says_less).unwrap_or(last)
    }

    /// Where to try again after `error`. `None`: it is final.
    async fn after(&mut self, error: &Error) -> Option<Endpoint> {
        let elsewhere = matches!(
            error.kind(),
            ErrorKind::NotLeader | ErrorKind::Unavailable | ErrorKind::ShuttingDown
        );
        if !elsewhere || Instant::now() >= self.end {
            return None;
        }
        let leader = error.leader().and_then(|leader| self.client.node_at(&leader.address).ok());
        if error.is_wrong_cluster() {
            self.foreign = Some(error.clone());
        } else if error.no_leader() {
            self.report = Some(error.clone());
        }
        let foreign = self.foreign.as_ref().and_then(Error::endpoint);
        if leader.as_ref().is_some_and(|leader| Some(leader.as_str()) != foreign) {
            return leader;
        }
        self.next += 1;
        if self.next.is_multiple_of(self.all.len()) {
            tokio::time::sleep(PAUSE).await;
        }
        Some(self.all[self.next % self.all.len()].clone())
    }
}

impl Access {
    /// For the cluster in the global options.
    ///
    /// # Errors
    /// They are invalid.
    pub fn new(global: &Global) -> Result<Self, Failure> {
        Ok(Self { client: sdk::client(global)? })
    }

    /// For the cluster of this client.
    #[must_use]
    pub fn of(client: &Client) -> Self {
        Self { client: client.clone() }
    }

    fn nodes(&self) -> Nodes<'_> {
        let end = Instant::now() + self.client.timeout();
        Nodes {
            client: &self.client,
            all: self.client.endpoints(),
            next: 0,
            foreign: None,
            report: None,
            end,
        }
    }

    /// Asks the first node that answers.
    ///
    /// # Errors
    /// None does, or the cluster refuses it.
    pub async fn ask<T>(
        &self,
        ask: impl AsyncFn(&Admin) -> Result<T, Error>,
    ) -> Result<T, Failure> {
        let mut nodes = self.nodes();
        let mut node = nodes.all[0].clone();
        loop {
            match ask(&self.client.admin(&node)).await {
                Ok(answer) => return Ok(answer),
                Err(error) => {
                    node = nodes.after(&error).await.ok_or_else(|| nodes.reason(error))?
                }
            }
        }
    }

    /// Changes the principal `name`. `edit` gets it as it is, with the node's whole answer, and again
    /// if somebody else changes the table at the same time.
    ///
    /// # Errors
    /// Of `edit`, or the cluster refuses the change.
    pub async fn change(
        &self,
        name: &str,
        edit: impl Fn(Option<&Principal>, &GetAccessResponse) -> Result<Change, Failure>,
    ) -> Result<Changed, Failure> {
        let is_extension = Cell::new(false);
        let edit = |table: &GetAccessResponse| {
            let change = edit(table.principals.first(), table)?;
            is_extension.set(matches!(change, Change::Extend(_)));
            Ok(request(change))
        };
        let (done, principal) = self.update(Some(name), edit).await?;
        let ChangeAccessResponse { revision, unconfirmed_nodes, missing_groups, .. } = done;
        let is_extension = is_extension.get();
        Ok(Changed { principal, revision, unconfirmed_nodes, missing_groups, is_extension })
    }

    /// Changes the table. `edit` gets it as it is, with all principals or only one.
    ///
    /// # Errors
    /// As [`Self::change`].
    pub async fn update<T>(
        &self,
        name: Option<&str>,
        edit: impl Fn(&GetAccessResponse) -> Result<(ChangeAccessRequest, T), Failure>,
    ) -> Result<(ChangeAccessResponse, T), Failure> {
        let mut nodes = self.nodes();
        let mut node = nodes.all[0].clone();
        let (soon, end) = (nodes.end.min(Instant::now() + FIRST_TABLE), nodes.end);
        let wait_until =
            |table: &GetAccessResponse| if table.administrators.is_empty() { soon } else { end };
        loop {
            let admin = self.client.admin(&node);
            let error = match admin.access(name).await {
                // Administrators in the configuration get their table within moments after the
                // cluster's start. A change that came first would leave the rules unenforced.
                Ok(table) if table.revision == 0 && Instant::now() < wait_until(&table) => {
                    tokio::time::sleep(PAUSE).await;
                    continue;
                }
                Ok(table) => {
                    let (mut request, result) = edit(&table)?;
                    request.expected_revision = Some(table.revision);
                    // Otherwise the first change would lock everybody out, also the caller.
                    request.enforced.get_or_insert(table.enforced);
                    match admin.change_access(request).await {
                        Ok(done) => return Ok((done, result)),
                        Err(error) => error,
                    }
                }
                Err(error) => error,
            };
            // With another revision, the change was not made.
            if error.kind() == ErrorKind::Conflict && Instant::now() < nodes.end {
                tokio::time::sleep(PAUSE).await;
                continue;
            }
            // A change whose answer was lost is not repeated: it may have been made.
            if error.effect() != Effect::None {
                let advice = "quorate access list shows whether the change was made";
                return Err(Failure::from(error).advise(advice));
            }
            node = nodes.after(&error).await.ok_or_else(|| nodes.reason(error))?;
        }
    }
}

fn request(change: Change) -> (ChangeAccessRequest, Principal) {
    let allow_partial = matches!(change, Change::Extend(_));
    let mut request = ChangeAccessRequest { allow_partial, ..Default::default() };
    let principal = match change {
        Change::Set(principal) | Change::Extend(principal) => {
            request.set.push(principal.clone());
            principal
        }
        Change::Remove(principal) => {
            request.remove.push(principal.name.clone());
            principal
        }
    };
    (request, principal)
}
