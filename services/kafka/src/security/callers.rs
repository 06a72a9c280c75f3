//! A client of the cluster for each set of credentials, shared by the connections that present it.

use std::{
    collections::HashMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use quorate_client::{AccessToken, Client, Error, ErrorKind, WhoAmIResponse};
use quorate_kit::{options::Global, sdk};
use quorate_tls::{presented::Presented, trust::Accepted};
use tokio::time::{self, Instant};

use super::{Rights, tenant::Tenants};
use crate::{call::Caller, wire::Closed};

/// Heartbeats and cached metadata don't reach the cluster, so credentials are checked this often.
const CHECK_EVERY: Duration = Duration::from_secs(5);

/// Clients without a connection are kept only up to this number. Each has connections to the nodes.
const MAX_KEPT: usize = 64;

/// A verified certificate. The nodes get it with each call, and know whether it is revoked.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(crate) struct Certified {
    pub principal: String,
    pub certificate: Presented,
}

impl Certified {
    /// `None` if the certificate names no principal.
    pub fn of(accepted: &Accepted) -> Option<Self> {
        let principal = accepted.certificate.principal()?.to_owned();
        Some(Self { principal, certificate: accepted.presented() })
    }
}

pub(super) enum Credentials {
    /// The gateway's.
    Own,
    Token(AccessToken),
    Certified(Certified),
}

#[derive(Clone, PartialEq, Eq, Hash)]
enum Key {
    Own,
    Token([u8; 32]),
    Certified(Certified),
}

/// A caller whose credentials the cluster has accepted.
pub(crate) struct Login {
    pub caller: Arc<Caller>,
    /// When the last check began, and why the credentials are invalid, if they are.
    checked: Mutex<(Instant, Option<String>)>,
}

impl Login {
    fn is_for(&self, who: &WhoAmIResponse) -> bool {
        (&self.caller.principal, self.caller.administrator) == (&who.name, who.administrator)
    }

    /// Returns when the credentials have been revoked, or mean something else.
    pub async fn revoked(&self) -> Closed {
        loop {
            time::sleep(CHECK_EVERY / 5).await;
            match &mut *self.checked.lock() {
                (_, Some(why)) => return Closed::Because(why.clone()),
                (began, None) if began.elapsed() >= CHECK_EVERY => *began = Instant::now(),
                _ => continue,
            }
            let why = match self.caller.client.who_am_i().await {
                Ok(who) if self.is_for(&who) => {
                    self.caller.update(who);
                    continue;
                }
                Ok(_) => "its permissions have changed, so it has to connect again".to_owned(),
                Err(error) if is_refusal(&error) => error.message().to_owned(),
                // While the cluster can't be asked, it serves no request either.
                Err(_) => continue,
            };
            self.checked.lock().1 = Some(why);
        }
    }
}

/// Whether the cluster has judged the credentials, as opposed to not answering.
pub(crate) fn is_refusal(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::NotAuthenticated | ErrorKind::NotAllowed | ErrorKind::Invalid)
}

pub(crate) struct Callers {
    global: Global,
    known: Mutex<HashMap<Key, Arc<Login>>>,
    /// The clients of credentials whose first check is in progress.
    unchecked: Mutex<HashMap<Key, Weak<Client>>>,
    tenants: Tenants,
    next_id: AtomicU64,
}

impl Callers {
    pub fn new(global: &Global) -> Self {
        Self {
            global: global.clone(),
            known: Mutex::default(),
            unchecked: Mutex::default(),
            tenants: Tenants::default(),
            next_id: AtomicU64::new(0),
        }
    }

    /// A client with the permissions of `principal`. Its calls are refused unless the gateway may `delegate`.
    pub fn acting_for(&self, principal: &str) -> Result<Client, Error> {
        sdk::builder(&self.global).acting_for(principal).build()
    }

    fn client(&self, credentials: &Credentials) -> Result<Client, Error> {
        match credentials {
            Credentials::Own => sdk::builder(&self.global).build(),
            Credentials::Certified(Certified { principal, certificate }) => {
                sdk::builder(&self.global)
                    .acting_for(principal)
                    .acting_for_certificate(*certificate)
                    .build()
            }
            Credentials::Token(token) => sdk::token_client(&self.global, token),
        }
    }

    /// An application opens many connections at once. They share a client, and so its handshakes with the nodes.
    fn unchecked_client(&self, key: &Key, credentials: &Credentials) -> Result<Arc<Client>, Error> {
        let mut unchecked = self.unchecked.lock();
        if let Some(client) = unchecked.get(key).and_then(Weak::upgrade) {
            return Ok(client);
        }
        // A connection's answers keep their order, so a request that waits delays all partitions.
        let client = Arc::new(self.client(credentials)?.with_circuit_breaker(true));
        unchecked.retain(|_, other| other.strong_count() > 0);
        unchecked.insert(key.clone(), Arc::downgrade(&client));
        Ok(client)
    }

    /// Asks the cluster whether the credentials are valid.
    pub(super) async fn log_in(&self, credentials: &Credentials) -> Result<Arc<Login>, Error> {
        let key = match credentials {
            Credentials::Own => Key::Own,
            Credentials::Token(token) => Key::Token(token.sha256()),
            Credentials::Certified(certified) => Key::Certified(certified.clone()),
        };
        let is_valid = |login: &&Arc<Login>| login.checked.lock().1.is_none();
        let known = self.known.lock().get(&key).filter(is_valid).cloned();
        let client = match &known {
            Some(login) => Arc::new(login.caller.client.clone()),
            None => self.unchecked_client(&key, credentials)?,
        };
        let who = match (client.who_am_i().await, known) {
            (Ok(who), _) => who,
            // Clients that reconnect during an outage get errors that they retry, like those that stayed connected.
            (Err(error), Some(login)) if !is_refusal(&error) => return Ok(login),
            (Err(error), _) => {
                if is_refusal(&error) {
                    self.known.lock().remove(&key);
                }
                return Err(error);
            }
        };
        let mut known = self.known.lock();
        if let Some(login) = known.get(&key).filter(is_valid).filter(|login| login.is_for(&who)) {
            login.caller.update(who);
            return Ok(login.clone());
        }
        if known.len() >= MAX_KEPT {
            known.retain(|_, login| Arc::strong_count(login) > 1);
        }
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let tenant = self.tenants.of(&who);
        let rights = Rights::default();
        rights.update(who.rules);
        let caller = Caller {
            id,
            client: Arc::unwrap_or_clone(client),
            principal: who.name,
            administrator: who.administrator,
            rights,
            tenant,
        };
        let checked = Mutex::new((Instant::now(), None));
        let login = Arc::new(Login { caller: Arc::new(caller), checked });
        known.insert(key, login.clone());
        Ok(login)
    }

    /// Delivers what is still to be appended.
    pub async fn close(&self) {
        let known = std::mem::take(&mut *self.known.lock());
        futures::future::join_all(known.values().map(|login| login.caller.client.close())).await;
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Typed {
        #[command(flatten)]
        global: Global,
    }

    #[tokio::test]
    async fn only_logins_with_the_same_credentials_share_a_client_before_the_check() {
        let callers = Callers::new(&Typed::parse_from(["gateway"]).global);
        let client = |token: &AccessToken| {
            let credentials = Credentials::Token(token.clone());
            callers.unchecked_client(&Key::Token(token.sha256()), &credentials).unwrap()
        };
        let token = AccessToken::generate();
        let first = client(&token);
        assert!(Arc::ptr_eq(&first, &client(&token)));
        assert!(!Arc::ptr_eq(&first, &client(&AccessToken::generate())));

        drop(first);
        let _kept = client(&AccessToken::generate());
        assert_eq!(callers.unchecked.lock().len(), 1, "finished checks leave nothing behind");
    }
}
