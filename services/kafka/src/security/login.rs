//! The start of a connection: ApiVersions, and then SASL, a certificate, or neither.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use kafka_protocol::{
    ResponseError,
    messages::{
        ApiKey, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
        SaslHandshakeResponse,
    },
    protocol::StrBytes,
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    time::Instant,
};

use super::{
    callers::{Credentials, Login, is_refusal},
    sasl::{Mechanism, Presented},
};
use crate::{
    connection::{Peer, Shared, write},
    listeners::LoginRule,
    metrics::LoginFailure,
    refusal::Refusal,
    wire::{self, Closed, Frame, MAX_FRAME_BYTES, Request},
};

/// The tenant of all connections that have not logged in. No principal has this name.
const STRANGERS: &str = "not logged in";

/// For a client that may still turn out to have no right to connect.
const MAX_LOGIN_BYTES: usize = 16 << 10;
const _: () = assert!(MAX_LOGIN_BYTES > quorate_client::AccessToken::MAX_JWT_BYTES + (1 << 10));
const LOGIN_STEP_WITHIN: Duration = Duration::from_secs(30);

/// A client that needs no login may stay idle as long as any other.
const MAX_IDLE: Duration = Duration::from_secs(600);

/// Clients are told that their session ends this much earlier, so that their next login arrives in time.
const RENEWAL_MARGIN: Duration = Duration::from_secs(1);

/// Clients compute with the length of a session in nanoseconds, which a JWT of some centuries would overflow.
const MAX_REPORTED_SESSION: Duration = Duration::from_secs(24 * 3600);

pub(crate) struct Authenticated {
    pub login: Arc<Login>,
    /// Set for a JWT. The client has to [log in again](log_in_with_sasl) before this time.
    pub session_end: Option<Instant>,
    /// A request that was read in order to see that the client doesn't use SASL.
    pub first: Option<Frame>,
}

/// Answers requests until it is known as whom the client calls.
pub(crate) async fn authenticate(
    input: &mut (impl AsyncRead + Unpin),
    output: &mut (impl AsyncWrite + Unpin),
    peer: &Peer,
    shared: &Shared,
) -> Result<Authenticated, Closed> {
    let without_sasl = match &peer.certified {
        Some(certified) => Some(Credentials::Certified(certified.clone())),
        None if peer.listener.login != LoginRule::Optional => None,
        None if peer.listener.admission.share_credentials => Some(Credentials::Own),
        None => Some(Credentials::Anonymous),
    };
    let (limit, idle) = match without_sasl {
        Some(_) => (MAX_FRAME_BYTES, MAX_IDLE),
        None => (MAX_LOGIN_BYTES, LOGIN_STEP_WITHIN),
    };
    loop {
        let frame =
            Frame::read(input, &shared.budget.account(STRANGERS), || None, limit, idle).await?;
        let request = Request::check(frame.bytes.clone())?;
        match request.key {
            ApiKey::ApiVersions => {
                let answer = wire::api_versions(&request)?;
                write(output, &answer).await?;
            }
            ApiKey::SaslHandshake => {
                return log_in_with_sasl(input, output, &request, peer, shared).await;
            }
            _ => {
                let login = log_in_without_sasl(without_sasl, shared).await?;
                return Ok(Authenticated { login, session_end: None, first: Some(frame) });
            }
        }
    }
}

/// `credentials` is `None` if the listener demands a login.
async fn log_in_without_sasl(
    credentials: Option<Credentials>,
    shared: &Shared,
) -> Result<Arc<Login>, Closed> {
    let failed = |failure, why: &str| {
        shared.gateway.traffic.count_failed_login(failure);
        Closed::Because(why.to_owned())
    };
    let Some(credentials) = credentials else {
        let why = "it has neither a certificate nor SASL, and --require-token or its listener demands a login";
        return Err(failed(LoginFailure::Missing, why));
    };
    shared.gateway.callers.log_in(&credentials).await.map_err(|error| match credentials {
        _ if !is_refusal(&error) => failed(LoginFailure::Unchecked, error.message()),
        Credentials::Anonymous => failed(
            LoginFailure::Missing,
            "it has neither a certificate nor SASL, and the cluster is secured; give the client a \
             token, or lend it the gateway's credentials with --share-credentials",
        ),
        _ => failed(LoginFailure::Refused, error.message()),
    })
}

/// Answers a SaslHandshake request, and the exchange after it.
///
/// A client with a JWT repeats this on its connection with each new token (KIP-368). Closing the connection instead is
/// not enough: all connections of a client would end at once, after which librdkafka bootstraps again, and a transaction
/// that is sending its offsets can hang until its timeout.
pub(crate) async fn log_in_with_sasl(
    input: &mut (impl AsyncRead + Unpin),
    output: &mut (impl AsyncWrite + Unpin),
    request: &Request,
    peer: &Peer,
    shared: &Shared,
) -> Result<Authenticated, Closed> {
    let mechanism = handshake(output, request, shared).await?;
    let exchange = Exchange { input, output, shared, is_bare: request.version == 0 };
    exchange.log_in(mechanism, peer).await
}

async fn handshake(
    output: &mut (impl AsyncWrite + Unpin),
    request: &Request,
    shared: &Shared,
) -> Result<Mechanism, Closed> {
    let (_, asked) = request.decode::<SaslHandshakeRequest>()?;
    let names = Mechanism::ALL.map(Mechanism::name);
    let found = Mechanism::ALL.into_iter().find(|known| known.name() == asked.mechanism.as_str());
    let mut answer = SaslHandshakeResponse::default()
        .with_mechanisms(names.map(StrBytes::from_static_str).to_vec());
    if found.is_none() {
        shared.gateway.traffic.count_failed_login(LoginFailure::Mechanism);
        answer.error_code = ResponseError::UnsupportedSaslMechanism.code();
    }
    write(output, &request.reply().encode(&answer)?).await?;
    found.ok_or_else(|| Closed::Because(format!("the SASL mechanisms are {}", names.join(" and "))))
}

/// The messages after a handshake.
struct Exchange<'a, I, O> {
    input: &'a mut I,
    output: &'a mut O,
    shared: &'a Shared,
    /// After version 0 of the handshake, they are frames without Kafka's headers.
    is_bare: bool,
}

struct Received {
    message: Bytes,
    /// `None` for a bare frame.
    request: Option<Request>,
}

impl<I: AsyncRead + Unpin, O: AsyncWrite + Unpin> Exchange<'_, I, O> {
    async fn log_in(mut self, mechanism: Mechanism, peer: &Peer) -> Result<Authenticated, Closed> {
        let shared = self.shared;
        let traffic = &shared.gateway.traffic;
        let received = self.receive().await?;
        let checked = check(mechanism, &received.message, peer, shared).await;
        match checked.inspect_err(|_| traffic.count_failed_login(LoginFailure::Unchecked))? {
            Ok(login) => {
                let session_end = login.session_end();
                self.send(&received, Bytes::new(), session_end).await?;
                Ok(Authenticated { login, session_end, first: None })
            }
            Err(why) => {
                traffic.count_failed_login(LoginFailure::Refused);
                // The operator needs the reason for the refusal, also if the client leaves before it gets it.
                let _ = self.refuse(mechanism, received, &why).await;
                Err(Closed::Because(why))
            }
        }
    }

    async fn refuse(
        &mut self,
        mechanism: Mechanism,
        mut received: Received,
        why: &str,
    ) -> Result<(), Closed> {
        let refusal = Refusal::new(ResponseError::SaslAuthenticationFailed, why);
        if let Some(challenge) = mechanism.challenge(&refusal.message) {
            self.send(&received, challenge.into(), None).await?;
            received = self.receive().await?;
        }
        // A bare frame has no place for an error.
        let Some(request) = received.request else { return Ok(()) };
        let answer = SaslAuthenticateResponse::default()
            .with_error_code(refusal.code())
            .with_error_message(refusal.text());
        write(self.output, &request.reply().encode(&answer)?).await
    }

    async fn receive(&mut self) -> Result<Received, Closed> {
        let account = self.shared.budget.account(STRANGERS);
        let frame =
            Frame::read(self.input, &account, || None, MAX_LOGIN_BYTES, LOGIN_STEP_WITHIN).await?;
        if self.is_bare {
            return Ok(Received { message: frame.bytes, request: None });
        }
        let request = Request::check(frame.bytes)?;
        if request.key != ApiKey::SaslAuthenticate {
            let why = format!("it sent {:?} before it authenticated", request.key);
            return Err(Closed::Because(why));
        }
        let (_, sent) = request.decode::<SaslAuthenticateRequest>()?;
        Ok(Received { message: sent.auth_bytes, request: Some(request) })
    }

    async fn send(
        &mut self,
        to: &Received,
        message: Bytes,
        session_end: Option<Instant>,
    ) -> Result<(), Closed> {
        let Some(request) = &to.request else {
            let length = u32::try_from(message.len()).expect("a challenge is short");
            return write(self.output, &[&length.to_be_bytes()[..], &message[..]].concat()).await;
        };
        let mut answer = SaslAuthenticateResponse::default().with_auth_bytes(message);
        // Version 0 lacks the field.
        if let Some(end) = session_end.filter(|_| request.version > 0) {
            let left = end.saturating_duration_since(Instant::now() + RENEWAL_MARGIN);
            answer.session_lifetime_ms = left.min(MAX_REPORTED_SESSION).as_millis() as i64;
        }
        write(self.output, &request.reply().encode(&answer)?).await
    }
}

/// The inner error is a refusal. Clients give up after one, so a cluster that doesn't answer only ends the connection.
async fn check(
    mechanism: Mechanism,
    message: &[u8],
    peer: &Peer,
    shared: &Shared,
) -> Result<Result<Arc<Login>, String>, Closed> {
    if !peer.listener.admission.accepts_tokens(peer.address.ip(), peer.encrypted) {
        return Ok(Err("tokens from other machines need TLS: start the gateway with \
                       --kafka-certificate, and replace this token"
            .to_owned()));
    }
    let Presented { user, token } = match mechanism.parse(message) {
        Ok(presented) => presented,
        Err(why) => return Ok(Err(why)),
    };
    // A cluster that doesn't enforce permissions names no principal.
    let is_user = |principal: &str| {
        principal.is_empty() || user.as_ref().is_none_or(|user| user == principal)
    };
    match shared.gateway.callers.log_in(&Credentials::Token(token)).await {
        Ok(login) if is_user(&login.caller.principal) => Ok(Ok(login)),
        Ok(_) => Ok(Err("the user name is not the token's principal".to_owned())),
        Err(error) if is_refusal(&error) => Ok(Err(error.message().to_owned())),
        Err(error) => Err(Closed::Because(format!("its token can't be checked: {error}"))),
    }
}
