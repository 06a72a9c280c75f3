//! As whom the gateway publishes a commit.
//!
//! Nodes let a principal with `delegate` publish past every permission, quota and limit. Looking up a log's successor or
//! a cursor's epoch is no such step. If the gateway lacks a permission for that, it acts for the transaction's principal.

use std::{collections::HashMap, time::Duration};

use parking_lot::Mutex;
use quorate_client::Client;
use tokio::time::Instant;

use super::store::{CALL_TIMEOUT, unavailable};
use crate::{call::Gateway, refusal::Refusal};

/// Each client has connections to the nodes.
const MAX_CLIENTS: usize = 256;

/// After a refusal, commits don't begin with the gateway's own client for this long.
const REFUSAL_LASTS: Duration = Duration::from_secs(60);

pub struct Publishers {
    /// The gateway's own.
    principal: String,
    refused_at: Mutex<Option<Instant>>,
    /// By the principal that they act for.
    clients: Mutex<HashMap<String, Client>>,
}

impl Publishers {
    pub fn new(principal: &str) -> Self {
        Self {
            principal: principal.to_owned(),
            refused_at: Mutex::default(),
            clients: Mutex::default(),
        }
    }

    pub fn is_own(&self, principal: &str) -> bool {
        principal.is_empty() || principal == self.principal
    }

    /// A client with the permissions of another principal.
    pub fn acting_for(&self, gateway: &Gateway, principal: &str) -> Result<Client, Refusal> {
        let mut clients = self.clients.lock();
        if let Some(client) = clients.get(principal) {
            return Ok(client.clone());
        }
        if clients.len() >= MAX_CLIENTS {
            clients.clear();
        }
        let client = gateway.callers.acting_for(principal).map_err(unavailable)?;
        let client = client.with_timeout(CALL_TIMEOUT);
        clients.insert(principal.to_owned(), client.clone());
        Ok(client)
    }

    /// Makes the next work begin with the gateway's own client, which the nodes may accept by now.
    pub fn forget_refusal(&self) {
        self.refused_at.lock().take();
    }

    /// Runs repeatable work with the gateway's own client. If that is `not_allowed`, it runs it for `principal`.
    pub async fn run<T, E: From<Refusal>, F: Future<Output = Result<T, E>>>(
        &self,
        gateway: &Gateway,
        principal: &str,
        work: impl Fn(Client) -> F,
        not_allowed: impl Fn(&E) -> bool,
    ) -> Result<T, E> {
        let is_own = self.is_own(principal);
        let was_refused = self.refused_at.lock().is_some_and(|at| at.elapsed() < REFUSAL_LASTS);
        if is_own || !was_refused {
            match work(gateway.own.with_timeout(CALL_TIMEOUT)).await {
                Err(error) if !is_own && not_allowed(&error) => {
                    *self.refused_at.lock() = Some(Instant::now());
                }
                done => return done,
            }
        }
        work(self.acting_for(gateway, principal)?).await
    }
}
