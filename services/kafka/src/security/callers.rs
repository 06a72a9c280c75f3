//! A client of the cluster for each set of credentials, shared by the connections that present it.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use parking_lot::Mutex;
use quorate_client::{
    AccessToken, Client, ClientBuilder, ConnectionPool, Error, ErrorKind, WhoAmIResponse,
};
use quorate_kit::{
    options::Global,
    sdk::{self, TokenClients},
};
use quorate_tls::{presented::Presented, trust::Accepted};
use tokio::time::{self, Instant};

use super::{Rights, tenant::Tenants};
use crate::{call::Caller, wire::Closed};

/// Heartbeats and cached metadata don't reach the cluster, so credentials are checked this often.
const CHECK_EVERY: Duration = Duration::from_secs(5);

/// How long an answer waits for the check after a node has refused the credentials.
const CONFIRM_WITHIN: Duration = Duration::from_secs(2);

/// Nodes accept a JWT for a while after it has expired. A client that has no newer one gets this much work out of each
/// login.
const MIN_SESSION: Duration = Duration::from_secs(5);

/// Clients without a connection are kept only up to this number.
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
    /// None, so a secured cluster refuses the client.
    Anonymous,
    /// The gateway's.
    Own,
    Token(AccessToken),
    Certified(Certified),
}

#[derive(Clone, PartialEq, Eq, Hash)]
enum Key {
    Anonymous,
    Own,
    Token([u8; 32]),
    Certified(Certified),
}

/// A caller whose credentials the cluster has accepted.
pub(crate) struct Login {
    pub caller: Arc<Caller>,
    /// When its JWT expires.
    expires: Option<Instant>,
    /// A node has refused one of its calls as not authenticated, since the last check.
    is_doubted: Arc<AtomicBool>,
    checked: Mutex<Checked>,
}

struct Checked {
    /// When the last check began.
    began: Instant,
    /// Why the credentials are invalid.
    refusal: Option<String>,
}

impl Login {
    fn is_for(&self, who: &WhoAmIResponse) -> bool {
        (&self.caller.principal, self.caller.administrator) == (&who.name, who.administrator)
    }

    fn has_expired(&self) -> bool {
        self.expires.is_some_and(|expires| expires <= Instant::now())
    }

    fn still_valid(&self) -> Result<(), Closed> {
        self.checked.lock().refusal.clone().map_or(Ok(()), |why| Err(Closed::Because(why)))
    }

    /// When a connection that logs in now has to stop reading requests, unless it logs in again. The nodes still accept
    /// those that it has read.
    pub fn session_end(&self) -> Option<Instant> {
        self.expires.map(|expires| expires.max(Instant::now() + MIN_SESSION))
    }

    /// Has to precede each answer. If a node has refused the credentials, the answer may report that as an error of a
    /// topic. The connection ends instead, so that the client logs in again.
    pub async fn confirm(&self) -> Result<(), Closed> {
        self.still_valid()?;
        if !self.is_doubted.load(Ordering::Acquire) {
            return Ok(());
        }
        // Without the cluster's answer, the client gets an error that it retries.
        let _ = time::timeout(CONFIRM_WITHIN, Box::pin(self.check())).await;
        self.still_valid()
    }

    /// Returns when the credentials have been revoked, or mean something else.
    pub async fn revoked(&self) -> Closed {
        loop {
            time::sleep(CHECK_EVERY / 5).await;
            if self.claim_check() {
                self.check().await;
            }
            if let Err(closed) = self.still_valid() {
                return closed;
            }
        }
    }

    /// True for one of the login's connections, each time that a check is due.
    fn claim_check(&self) -> bool {
        let mut checked = self.checked.lock();
        let is_due = checked.began.elapsed() >= CHECK_EVERY;
        if is_due {
            checked.began = Instant::now();
        }
        is_due
    }

    async fn check(&self) {
        let why = match self.caller.client.who_am_i().await {
            Ok(who) if self.is_for(&who) => {
                self.caller.update(who);
                None
            }
            Ok(_) => Some("its permissions have changed, so it has to connect again".to_owned()),
            Err(error) if is_refusal(&error) => Some(error.message().to_owned()),
            // While the cluster can't be asked, it serves no request either.
            Err(_) => None,
        };
        match why {
            Some(why) => self.checked.lock().refusal = Some(why),
            None => self.is_doubted.store(false, Ordering::Release),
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
    tokens: TokenClients,
    /// For the clients that use the gateway's credentials.
    pool: ConnectionPool,
    tenants: Tenants,
    next_id: AtomicU64,
}

impl Callers {
    pub fn new(global: &Global) -> Self {
        Self {
            global: global.clone(),
            known: Mutex::default(),
            tokens: TokenClients::new(global),
            pool: ConnectionPool::default(),
            tenants: Tenants::default(),
            next_id: AtomicU64::new(0),
        }
    }

    /// A client with the permissions of `principal`. Its calls are refused unless the gateway may `delegate`.
    pub fn acting_for(&self, principal: &str) -> Result<Client, Error> {
        sdk::builder(&self.global).acting_for(principal).build()
    }

    /// `principal` is `None` until the cluster has named it.
    fn builder(&self, credentials: &Credentials, principal: Option<&str>) -> ClientBuilder {
        match (credentials, principal) {
            (Credentials::Anonymous, _) => self.tokens.anonymous(),
            (Credentials::Own, _) => sdk::builder(&self.global).share_connections(&self.pool, ""),
            (Credentials::Certified(Certified { principal, certificate }), _) => {
                sdk::builder(&self.global)
                    .acting_for(principal)
                    .acting_for_certificate(*certificate)
                    .share_connections(&self.pool, principal)
            }
            (Credentials::Token(token), Some(principal)) => self.tokens.builder(token, principal),
            (Credentials::Token(token), None) => self.tokens.unchecked(token),
        }
    }

    /// Asks the cluster whether the credentials are valid.
    pub(super) async fn log_in(&self, credentials: &Credentials) -> Result<Arc<Login>, Error> {
        let key = match credentials {
            Credentials::Anonymous => Key::Anonymous,
            Credentials::Own => Key::Own,
            Credentials::Token(token) => Key::Token(token.sha256()),
            Credentials::Certified(certified) => Key::Certified(certified.clone()),
        };
        let is_valid = |login: &&Arc<Login>| login.still_valid().is_ok();
        let known = self.known.lock().get(&key).filter(is_valid).cloned();
        let client = match &known {
            Some(login) => login.caller.client.clone(),
            None => self.builder(credentials, None).build()?,
        };
        let who = match (client.who_am_i().await, known) {
            (Ok(who), _) => who,
            // Clients that reconnect during an outage get errors that they retry, like those that stayed connected.
            (Err(error), Some(login)) if !is_refusal(&error) && !login.has_expired() => {
                return Ok(login);
            }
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
        let login = Arc::new(self.new_login(credentials, who)?);
        known.insert(key, login.clone());
        Ok(login)
    }

    fn new_login(&self, credentials: &Credentials, who: WhoAmIResponse) -> Result<Login, Error> {
        let is_doubted = Arc::new(AtomicBool::new(false));
        let doubt = is_doubted.clone();
        let builder = self.builder(credentials, Some(&who.name));
        let builder = builder.on_not_authenticated(move || doubt.store(true, Ordering::Release));
        // A connection's answers keep their order, so a request that waits delays all partitions.
        let client = builder.build()?.with_circuit_breaker(true);
        let now = Instant::now();
        let expires = who.expires_in_ms.and_then(|ms| now.checked_add(Duration::from_millis(ms)));
        let tenant = self.tenants.of(&who);
        let rights = Rights::new(who.rules);
        let caller = Caller {
            id: self.next_id.fetch_add(1, Ordering::Relaxed),
            client,
            principal: who.name,
            administrator: who.administrator,
            rights,
            tenant,
        };
        let checked = Mutex::new(Checked { began: now, refusal: None });
        Ok(Login { caller: Arc::new(caller), expires, is_doubted, checked })
    }

    /// Delivers what is still to be appended.
    pub async fn close(&self) {
        let known = std::mem::take(&mut *self.known.lock());
        futures::future::join_all(known.values().map(|login| login.caller.client.close())).await;
    }
}
