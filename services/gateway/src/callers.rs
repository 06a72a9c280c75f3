//! As whom the gateway calls the cluster: with the caller's token, or else anonymously. It lends its own
//! credentials only with `--share-credentials`.

use std::{
    cmp::Reverse,
    collections::{HashMap, HashSet},
    net::IpAddr,
    str::FromStr,
    sync::Arc,
    time::{Duration, Instant},
};

use axum::http::{HeaderMap, header};
use parking_lot::Mutex;
use quorate_client::{AccessToken, Client, Consistency, Error};
use quorate_kit::{
    exit::Failure,
    options::Global,
    sdk::{self, TokenClients},
    service::Admission,
};
use quorate_proto::v1::ErrorKind;

use super::problem::Problem;

/// For how many tokens clients are kept.
const MAX_TOKENS: usize = 4096;

/// How many principals these tokens may have. Each has connections of its own.
const MAX_PRINCIPALS: usize = 256;

/// A token that was not used for this long has probably been replaced by a newer one.
const MAX_IDLE: Duration = Duration::from_secs(300);

/// How long the gateway relies on the cluster refusing unknown callers, or accepting a known one.
const CHECK_AGAIN: Duration = Duration::from_secs(60);

/// How long a request waits when credentials that the cluster has accepted are checked again.
const RECHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// One set of credentials.
pub struct Caller {
    pub client: Client,
    /// When they last passed the check.
    accepted: Mutex<Option<Instant>>,
}

impl Caller {
    fn new(client: Client, accepted: Option<Instant>) -> Arc<Self> {
        Arc::new(Self { client, accepted: Mutex::new(accepted) })
    }

    /// Keeps a stranger from making the gateway read and decode a body. The cluster still authorizes each call.
    ///
    /// # Errors
    /// The cluster refuses the credentials, or has never accepted them and does not answer.
    pub async fn authenticate(&self) -> Result<(), Problem> {
        let accepted = *self.accepted.lock();
        let answer = match accepted {
            Some(at) if at.elapsed() < CHECK_AGAIN => return Ok(()),
            Some(_) => self.client.with_timeout(RECHECK_TIMEOUT).who_am_i().await,
            None => self.client.who_am_i().await,
        };
        let refusal = answer.err().filter(|error| fails_check(error, accepted.is_some()));
        *self.accepted.lock() = refusal.is_none().then(Instant::now);
        refusal.map_or(Ok(()), |error| Err(error.into()))
    }
}

/// Whether a request ends with this error from `WhoAmI`. The call itself reports any other error.
fn fails_check(error: &Error, was_accepted: bool) -> bool {
    use quorate_client::ErrorKind::{NotAllowed, NotAuthenticated};
    matches!(error.kind(), NotAuthenticated | NotAllowed) || (!was_accepted && error.is_retryable())
}

/// A caller with a token that the cluster has accepted.
struct Known {
    caller: Arc<Caller>,
    principal: String,
    used: Instant,
}

/// Drops callers until a token of `principal` fits, beginning with those that were used least recently.
fn evict(known: &mut HashMap<[u8; 32], Known>, principal: &str, now: Instant) {
    let mut newest_first: Vec<_> = known.iter().collect();
    newest_first.sort_unstable_by_key(|(_, entry)| Reverse(entry.used));
    let mut principals = HashSet::from([principal]);
    let kept = newest_first.iter().take(MAX_TOKENS - 1).take_while(|(_, entry)| {
        principals.insert(&entry.principal);
        principals.len() <= MAX_PRINCIPALS && now.duration_since(entry.used) < MAX_IDLE
    });
    let kept = kept.count();
    let dropped: Vec<[u8; 32]> = newest_first[kept..].iter().map(|(hash, _)| **hash).collect();
    for hash in dropped {
        known.remove(&hash);
    }
}

pub struct Callers {
    admission: Admission,
    /// For callers without a token; `None` if they are refused.
    without_token: Option<Arc<Caller>>,
    tokens: TokenClients,
    /// A client without credentials, and when the cluster last refused it.
    anonymous: (Client, Mutex<Option<Instant>>),
    /// By the hash of the token.
    known: Mutex<HashMap<[u8; 32], Known>>,
}

impl Callers {
    /// For the cluster in the global options.
    ///
    /// # Errors
    /// An address or a file is invalid.
    pub fn new(global: &Global, admission: Admission) -> Result<Self, Failure> {
        let without_credentials = global.without_credentials();
        let lent = if admission.share_credentials { global } else { &without_credentials };
        let client = (!admission.require_token).then(|| sdk::client(lent)).transpose()?;
        Ok(Self {
            admission,
            without_token: client.map(|client| Caller::new(client, None)),
            tokens: TokenClients::new(global),
            anonymous: (sdk::builder(&without_credentials).build()?, Mutex::default()),
            known: Mutex::default(),
        })
    }

    /// Has to precede any use of the request's token.
    ///
    /// # Errors
    /// The request has brought credentials from another machine in plaintext.
    pub fn check_transport(
        &self,
        headers: &HeaderMap,
        peer: IpAddr,
        has_tls: bool,
    ) -> Result<(), Problem> {
        let has_token = headers.contains_key(header::AUTHORIZATION);
        if !has_token || self.admission.accepts_tokens(peer, has_tls) {
            return Ok(());
        }
        Err(Problem::of(ErrorKind::NotAuthenticated, "tokens from other machines need TLS").advise(
            "replace this token, and start the gateway with --http-certificate, or with \
             --allow-plaintext-tokens if a proxy terminates TLS",
        ))
    }

    /// Whether the cluster refuses unknown callers. Otherwise a made-up token would pass.
    ///
    /// # Errors
    /// The cluster does not answer.
    pub async fn cluster_checks_tokens(&self) -> Result<bool, Problem> {
        let (client, refused) = &self.anonymous;
        let refused = || refused.lock();
        if refused().is_some_and(|at| at.elapsed() < CHECK_AGAIN) {
            return Ok(true);
        }
        match client.list_available_logs("", 1, None, &Consistency::eventual()).await {
            Ok(_) => Ok(false),
            Err(error) if error.is_retryable() => Err(error.into()),
            Err(_) => {
                *refused() = Some(Instant::now());
                Ok(true)
            }
        }
    }

    /// The caller that sent these headers.
    ///
    /// # Errors
    /// The caller has to send a token, or a valid one. Or its token is new, and the cluster does not answer.
    pub async fn of(&self, headers: &HeaderMap) -> Result<Arc<Caller>, Problem> {
        let refused = |message: &str| Problem::of(ErrorKind::NotAuthenticated, message);
        let Some(shown) = headers.get(header::AUTHORIZATION) else {
            let missing = "this gateway accepts only callers that send a token";
            return self.without_token.clone().ok_or_else(|| refused(missing));
        };
        let shown = shown.to_str().unwrap_or_default();
        let token = match shown.split_once(' ') {
            Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => token.trim(),
            _ => return Err(refused("the header authorization is not Bearer TOKEN")),
        };
        let token = AccessToken::from_str(token).map_err(|why| refused(&why.to_string()))?;
        let hash = token.sha256();
        if let Some(entry) = self.known.lock().get_mut(&hash) {
            entry.used = Instant::now();
            return Ok(entry.caller.clone());
        }
        // Boxed, so that the future of every other request stays small.
        Box::pin(self.log_in(&token)).await
    }

    /// Asks the cluster for the principal of a new token, which decides the connections that it uses.
    async fn log_in(&self, token: &AccessToken) -> Result<Arc<Caller>, Problem> {
        // A client can't be built only if the token would be sent in plaintext.
        let unsupported = |why: Error| Problem::of(ErrorKind::Unsupported, why.message());
        let unchecked = self.tokens.unchecked(token).build().map_err(unsupported)?;
        let principal = unchecked.who_am_i().await?.name;
        let client = self.tokens.builder(token, &principal).build().map_err(unsupported)?;
        let now = Instant::now();
        let mut known = self.known.lock();
        evict(&mut known, &principal, now);
        // Another request with this token may have been faster.
        let entry = Known { caller: Caller::new(client, Some(now)), principal, used: now };
        Ok(known.entry(token.sha256()).or_insert(entry).caller.clone())
    }

    /// Delivers what is still to be appended.
    pub async fn close(&self) {
        let known = std::mem::take(&mut *self.known.lock());
        let callers =
            known.into_values().map(|entry| entry.caller).chain(self.without_token.clone());
        let closing = callers.map(|caller| async move { caller.client.close().await });
        futures::future::join_all(closing).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_token_from_another_machine_is_refused_without_tls() {
        let global = <Cli as clap::Parser>::parse_from(["gateway"]).global;
        let callers = Callers::new(&global, Admission::default()).unwrap();
        let token = HeaderMap::from_iter([(header::AUTHORIZATION, "Bearer x".parse().unwrap())]);
        let elsewhere = IpAddr::from([192, 0, 2, 1]);
        let refusal = callers.check_transport(&token, elsewhere, false).unwrap_err();
        assert_eq!(refusal.answer().status(), 401);
        callers.check_transport(&token, elsewhere, true).unwrap();
        callers.check_transport(&token, IpAddr::from([127, 0, 0, 1]), false).unwrap();
        callers.check_transport(&HeaderMap::new(), elsewhere, false).unwrap();
    }

    #[derive(clap::Parser)]
    struct Cli {
        #[command(flatten)]
        global: Global,
    }

    #[test]
    fn the_newest_callers_are_kept_within_the_limits_on_tokens_principals_and_idle_time() {
        let client = Client::builder().endpoints(["127.0.0.1:1"]).build().unwrap();
        let caller = Caller::new(client, None);
        let start = Instant::now();
        for (tokens, principals, idle, kept) in [
            (1000, 10, Duration::ZERO, 1000),
            (MAX_TOKENS, 10, Duration::ZERO, MAX_TOKENS - 1),
            (1000, 1000, Duration::ZERO, MAX_PRINCIPALS - 1),
            (1000, 10, MAX_IDLE - Duration::from_millis(8), 7),
        ] {
            let at = |number: usize| start + Duration::from_millis(number as u64);
            let mut known = HashMap::new();
            for number in 0..tokens {
                let principal = (number % principals).to_string();
                let entry = Known { caller: caller.clone(), principal, used: at(number) };
                known.insert(AccessToken::generate().sha256(), entry);
            }
            evict(&mut known, "new", at(tokens) + idle);
            assert_eq!(known.len(), kept);
            assert!(known.values().all(|entry| entry.used >= at(tokens - kept)));
        }
    }
}
