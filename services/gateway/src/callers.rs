//! As whom the gateway calls the cluster: with the caller's token, or else with its own credentials.

use std::{
    collections::HashMap,
    str::FromStr,
    sync::Arc,
    time::{Duration, Instant},
};

use axum::http::{HeaderMap, header};
use parking_lot::Mutex;
use quorate_client::{AccessToken, Client, Consistency};
use quorate_kit::{exit::Failure, options::Global, sdk};
use quorate_proto::v1::ErrorKind;

use super::problem::Problem;

/// For how many tokens clients are kept. Each has connections of its own.
const MAX_KEPT: usize = 256;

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
    fn new(client: Client) -> Arc<Self> {
        Arc::new(Self { client, accepted: Mutex::default() })
    }

    /// Keeps a stranger from making the gateway read and decode a body. The cluster still authorizes each call.
    ///
    /// # Errors
    /// The cluster refuses the credentials, or has never accepted them and does not answer.
    pub async fn authenticate(&self) -> Result<(), Problem> {
        use quorate_client::ErrorKind::{NotAllowed, NotAuthenticated};
        let accepted = *self.accepted.lock();
        let answer = match accepted {
            Some(at) if at.elapsed() < CHECK_AGAIN => return Ok(()),
            Some(_) => self.client.with_timeout(RECHECK_TIMEOUT).who_am_i().await,
            None => self.client.who_am_i().await,
        };
        // The call itself reports any other error. Nodes before 0.8.0 don't know this question.
        let refusal = answer.err().filter(|error| {
            matches!(error.kind(), NotAuthenticated | NotAllowed)
                || (accepted.is_none() && error.is_retryable())
        });
        *self.accepted.lock() = refusal.is_none().then(Instant::now);
        refusal.map_or(Ok(()), |error| Err(error.into()))
    }
}

/// A caller with a token, and when it was used last.
type Known = (Arc<Caller>, Instant);

pub struct Callers {
    /// For callers without a token; `None` if they are refused.
    own: Option<Arc<Caller>>,
    /// The cluster, without the gateway's credentials.
    cluster: Global,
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
    pub fn new(global: &Global, require_token: bool) -> Result<Self, Failure> {
        let own = (!require_token).then(|| sdk::client(global)).transpose()?.map(Caller::new);
        let cluster = global.without_credentials();
        let anonymous = (sdk::builder(&cluster).build()?, Mutex::default());
        Ok(Self { own, cluster, anonymous, known: Mutex::default() })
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
    /// The caller has to send a token, or a valid one.
    pub fn of(&self, headers: &HeaderMap) -> Result<Arc<Caller>, Problem> {
        let refused = |message: &str| Problem::of(ErrorKind::NotAuthenticated, message);
        let Some(shown) = headers.get(header::AUTHORIZATION) else {
            let missing = "this gateway accepts only callers that send a token";
            return self.own.clone().ok_or_else(|| refused(missing));
        };
        let shown = shown.to_str().unwrap_or_default();
        let token = match shown.split_once(' ') {
            Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => token.trim(),
            _ => return Err(refused("the header authorization is not Bearer TOKEN")),
        };
        let token = AccessToken::from_str(token).map_err(|why| refused(&why.to_string()))?;
        let (hash, now) = (token.sha256(), Instant::now());
        let mut known = self.known.lock();
        if let Some((caller, used)) = known.get_mut(&hash) {
            *used = now;
            return Ok(caller.clone());
        }
        // It fails only if the token would be sent in plaintext.
        let client = sdk::token_client(&self.cluster, &token);
        let client = client.map_err(|why| Problem::of(ErrorKind::Unsupported, why.message()))?;
        if known.len() >= MAX_KEPT {
            let oldest = known.iter().min_by_key(|(_, (_, used))| *used).map(|(hash, _)| *hash);
            known.remove(&oldest.expect("there are some"));
        }
        let caller = Caller::new(client);
        known.insert(hash, (caller.clone(), now));
        Ok(caller)
    }

    /// Delivers what is still to be appended.
    pub async fn close(&self) {
        let known = std::mem::take(&mut *self.known.lock());
        let callers = known.into_values().map(|(caller, _)| caller).chain(self.own.clone());
        let closing = callers.map(|caller| async move { caller.client.close().await });
        futures::future::join_all(closing).await;
    }
}
