//! The start of a connection: ApiVersions, and then SASL/PLAIN (RFC 4616), a certificate, or neither.

use std::{sync::Arc, time::Duration};

use kafka_protocol::{
    ResponseError,
    messages::{
        ApiKey, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
        SaslHandshakeResponse,
    },
    protocol::StrBytes,
};
use quorate_client::AccessToken;
use tokio::io::{AsyncRead, AsyncWrite};

use super::callers::{Credentials, Login, is_refusal};
use crate::{
    connection::{Peer, Shared, write},
    metrics::LoginFailure,
    refusal::Refusal,
    wire::{self, Closed, Frame, MAX_FRAME_BYTES, Request},
};

const MECHANISM: &str = "PLAIN";

/// The tenant of all connections that have not logged in. No principal has this name.
const STRANGERS: &str = "not logged in";

/// For a client that may still turn out to have no right to connect.
const MAX_LOGIN_BYTES: usize = 16 << 10;
const LOGIN_STEP_WITHIN: Duration = Duration::from_secs(30);

/// A client that needs no login may stay idle as long as any other.
const MAX_IDLE: Duration = Duration::from_secs(600);

pub(crate) struct Authenticated {
    pub login: Arc<Login>,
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
        None => (!shared.require_token).then_some(Credentials::Own),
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
                let answer = wire::api_versions(&request, shared.gateway.may_produce_by_id())?;
                write(output, &answer).await?;
            }
            ApiKey::SaslHandshake => {
                handshake(output, &request, shared).await?;
                let login = plain(input, output, request.version, peer, shared).await?;
                return Ok(Authenticated { login, first: None });
            }
            _ => {
                let missing = "it has neither a certificate nor SASL/PLAIN, and the gateway has --require-token";
                let traffic = &shared.gateway.traffic;
                let Some(credentials) = without_sasl else {
                    traffic.count_failed_login(LoginFailure::Missing);
                    return Err(Closed::Because(missing.to_owned()));
                };
                let login = shared.gateway.callers.log_in(&credentials).await.map_err(|why| {
                    traffic.count_failed_login(match is_refusal(&why) {
                        true => LoginFailure::Refused,
                        false => LoginFailure::Unchecked,
                    });
                    Closed::Because(why.message().to_owned())
                })?;
                return Ok(Authenticated { login, first: Some(frame) });
            }
        }
    }
}

async fn handshake(
    output: &mut (impl AsyncWrite + Unpin),
    request: &Request,
    shared: &Shared,
) -> Result<(), Closed> {
    let (_, asked) = request.decode::<SaslHandshakeRequest>()?;
    let is_known = asked.mechanism.as_str() == MECHANISM;
    if !is_known {
        shared.gateway.traffic.count_failed_login(LoginFailure::Mechanism);
    }
    let answer = SaslHandshakeResponse::default()
        .with_mechanisms(vec![StrBytes::from_static_str(MECHANISM)])
        .with_error_code(if is_known { 0 } else { ResponseError::UnsupportedSaslMechanism.code() });
    write(output, &request.reply().encode(&answer)?).await?;
    let unknown = || Closed::Because(format!("the only SASL mechanism is {MECHANISM}"));
    is_known.then_some(()).ok_or_else(unknown)
}

/// The exchange after a handshake. After version 0, its messages are frames without Kafka's headers.
async fn plain(
    input: &mut (impl AsyncRead + Unpin),
    output: &mut (impl AsyncWrite + Unpin),
    handshake_version: i16,
    peer: &Peer,
    shared: &Shared,
) -> Result<Arc<Login>, Closed> {
    let frame = Frame::read(
        input,
        &shared.budget.account(STRANGERS),
        || None,
        MAX_LOGIN_BYTES,
        LOGIN_STEP_WITHIN,
    )
    .await?;
    if handshake_version == 0 {
        let login = check_and_count(&frame.bytes, peer, shared).await?.map_err(Closed::Because)?;
        return write(output, &[0; 4]).await.map(|()| login);
    }
    let request = Request::check(frame.bytes)?;
    if request.key != ApiKey::SaslAuthenticate {
        return Err(Closed::Because(format!("it sent {:?} before it authenticated", request.key)));
    }
    let (_, sent) = request.decode::<SaslAuthenticateRequest>()?;
    let login = check_and_count(&sent.auth_bytes, peer, shared).await?;
    let mut answer = SaslAuthenticateResponse::default();
    if let Err(why) = &login {
        let refusal = Refusal::new(ResponseError::SaslAuthenticationFailed, why);
        (answer.error_code, answer.error_message) = (refusal.code(), refusal.text());
    }
    write(output, &request.reply().encode(&answer)?).await?;
    login.map_err(Closed::Because)
}

async fn check_and_count(
    message: &[u8],
    peer: &Peer,
    shared: &Shared,
) -> Result<Result<Arc<Login>, String>, Closed> {
    let checked = check(message, peer, shared).await;
    match &checked {
        Ok(Ok(_)) => {}
        Ok(Err(_)) => shared.gateway.traffic.count_failed_login(LoginFailure::Refused),
        Err(_) => shared.gateway.traffic.count_failed_login(LoginFailure::Unchecked),
    }
    checked
}

/// The inner error is a refusal. Clients give up after one, so a cluster that doesn't answer only ends the connection.
async fn check(
    message: &[u8],
    peer: &Peer,
    shared: &Shared,
) -> Result<Result<Arc<Login>, String>, Closed> {
    if !peer.encrypted && !peer.address.ip().to_canonical().is_loopback() {
        return Ok(Err("tokens from other machines need TLS: start the gateway with \
                       --kafka-certificate, and replace this token"
            .to_owned()));
    }
    let (user, token) = match parse(message) {
        Ok(parsed) => parsed,
        Err(why) => return Ok(Err(why.to_owned())),
    };
    match shared.gateway.callers.log_in(&Credentials::Token(token)).await {
        // A cluster that doesn't enforce permissions names no principal.
        Ok(login) if [user, ""].contains(&login.caller.principal.as_str()) => Ok(Ok(login)),
        Ok(_) => Ok(Err("the user name is not the token's principal".to_owned())),
        Err(error) if is_refusal(&error) => Ok(Err(error.message().to_owned())),
        Err(error) => Err(Closed::Because(format!("its token can't be checked: {error}"))),
    }
}

/// The user and the password. Errors quote neither.
fn parse(message: &[u8]) -> Result<(&str, AccessToken), &'static str> {
    let malformed = "the SASL/PLAIN message is malformed";
    let parts: Vec<&str> = str::from_utf8(message).map_err(|_| malformed)?.split('\0').collect();
    let [acting_as, user, password] = parts[..] else { return Err(malformed) };
    if !acting_as.is_empty() && acting_as != user {
        return Err("the authorization id must be empty or the user name");
    }
    let no_token = "the password must be a token from quorate access token";
    Ok((user, password.parse().map_err(|_| no_token)?))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn only_a_user_with_a_token_is_accepted(acting_as in "[ab\0]{0,2}", user in "[ab\0]{0,2}", rest in "[x\0]?") {
            let token = AccessToken::generate();
            let message = format!("{acting_as}\0{user}\0{}{rest}", token.secret());
            let is_valid = !user.contains('\0') && rest.is_empty() && (acting_as.is_empty() || acting_as == user);
            let parsed = parse(message.as_bytes()).map(|(user, token)| (user, token.sha256()));
            prop_assert_eq!(parsed.ok(), is_valid.then_some((user.as_str(), token.sha256())));
        }
    }
}
