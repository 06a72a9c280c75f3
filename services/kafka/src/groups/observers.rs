//! The clients with which a coordinator checks whether a group's topics and cursors still exist.
//!
//! The gateway may have neither `view` on the topics nor `delegate`, so it also uses the clients of the callers that
//! have committed.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use kafka_protocol::ResponseError as Error;
use parking_lot::Mutex;
use quorate_client::{Client, Consistency, ErrorKind};

use super::{Answer, group::Group, partitions};
use crate::{
    call::{Call, Caller, Gateway},
    security::is_refusal,
};

/// The callers that have committed, by principal, for as long as the gateway has their logins.
#[derive(Default)]
pub struct Committers(Mutex<BTreeMap<String, Weak<Caller>>>);

impl Committers {
    pub fn note(&self, caller: &Arc<Caller>) {
        let mut all = self.0.lock();
        if all.get(&caller.principal).is_none_or(|known| known.as_ptr() != Arc::as_ptr(caller)) {
            all.retain(|_, known| known.strong_count() > 0);
            all.insert(caller.principal.clone(), Arc::downgrade(caller));
        }
    }

    fn client_of(&self, principal: &str) -> Option<Client> {
        Some(self.0.lock().get(principal)?.upgrade()?.client.clone())
    }
}

impl Group {
    /// The principals that could read its topics when they last used it.
    pub fn users(&self) -> Vec<String> {
        let all = self.owner.iter().chain(&self.committer);
        let mut users: Vec<String> = all.filter(|name| !name.is_empty()).cloned().collect();
        users.dedup();
        users
    }
}

/// Clients in the order in which they are tried.
pub struct Observers(Vec<Client>);

impl Observers {
    pub fn of_caller(call: &Call) -> Self {
        Self(vec![call.caller.client.clone(), call.gateway.own.clone()])
    }

    /// For groups with these [`Group::users`].
    pub fn of_users(gateway: &Gateway, committers: &Committers, users: &[String]) -> Answer<Self> {
        let mut clients = vec![gateway.own.clone()];
        for principal in users {
            clients.push(match committers.client_of(principal) {
                Some(client) => client,
                None => gateway.callers.acting_for(principal).map_err(partitions::error)?,
            });
        }
        Ok(Self(clients))
    }

    /// Whether the log exists and, if one is given, has the cursor. `None`: none of the clients may know.
    pub async fn find(&self, log: &str, cursor: Option<&str>) -> Answer<Option<bool>> {
        let current = Consistency::linearizable();
        for client in &self.0 {
            let found = match cursor {
                Some(cursor) => client.cursor_with(log, cursor, &current).await.map(drop),
                None => client.describe_log(log, &current).await.map(drop),
            };
            let Err(error) = found else { return Ok(Some(true)) };
            if matches!(error.kind(), ErrorKind::LogNotFound | ErrorKind::CursorNotFound) {
                return Ok(Some(false));
            }
            if !is_refusal(&error) {
                return Err(Error::NotCoordinator);
            }
        }
        Ok(None)
    }
}
