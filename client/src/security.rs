//! Which nodes the client trusts, and how it authenticates: certificates and tokens from files, which are reloaded when
//! they change.

use std::{fmt, path::PathBuf, sync::Arc, time::Duration};

use quorate_proto::{
    rpc::AnyAnswer,
    v1::{self as wire, append_stream_response::Result as Answer},
};
use quorate_tls::{
    connector::{Connector, Settings as TlsSettings},
    material::Files,
    presented::Presented,
    renewal::{Found, Renewal},
    session::{self, Oldest, Protocol, Wanted},
};
use tonic::codegen::http::{HeaderMap, HeaderValue, Uri, header::AUTHORIZATION};

use crate::{
    errors::{Error, ErrorKind, Result},
    token_file::{self, TokenFile},
    transport::Endpoint,
};

/// A file with a token is read again when a call needs the token and the last read is older than this.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// See [`ClientBuilder::on_not_authenticated`](crate::ClientBuilder::on_not_authenticated).
pub(crate) type RefusalListener = Arc<dyn Fn() + Send + Sync>;

/// The settings of a [`ClientBuilder`](crate::ClientBuilder) that concern security.
#[derive(Clone, Default)]
pub(crate) struct Settings {
    pub(crate) authorities: Option<PathBuf>,
    /// The client's certificate and its key.
    pub(crate) own: Option<(PathBuf, PathBuf)>,
    pub(crate) token: Option<TokenSource>,
    pub(crate) acting_for: Option<String>,
    pub(crate) acting_for_certificate: Option<Presented>,
    pub(crate) on_refusal: Option<RefusalListener>,
}

/// The settings that belong to a connection. The others are sent with each call.
#[derive(PartialEq, Eq, Hash)]
pub(crate) struct TlsFiles {
    pub(crate) authorities: Option<PathBuf>,
    pub(crate) own: Option<(PathBuf, PathBuf)>,
}

#[derive(Clone)]
pub(crate) enum TokenSource {
    Value(String),
    File(PathBuf),
}

/// What the transport needs to know of it.
#[derive(Default)]
pub(crate) struct Security {
    tls: Option<TlsSettings>,
    token: Option<Token>,
    acting_for: Option<HeaderValue>,
    acting_for_certificate: Option<HeaderValue>,
    on_refusal: Option<RefusalListener>,
}

impl fmt::Debug for Security {
    /// Without the token.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (tls, token) = (self.tls.is_some(), self.token.is_some());
        f.debug_struct("Security").field("tls", &tls).field("token", &token).finish()
    }
}

impl Settings {
    /// The settings of a further site, completed with those of the `first`.
    pub(crate) fn or(&self, first: &Self) -> Self {
        let has_credentials = self.own.is_some() || self.token.is_some();
        let credentials = if has_credentials { self } else { first };
        Self {
            authorities: self.authorities.clone().or_else(|| first.authorities.clone()),
            own: credentials.own.clone(),
            token: credentials.token.clone(),
            acting_for: first.acting_for.clone().or_else(|| self.acting_for.clone()),
            acting_for_certificate: first.acting_for_certificate.or(self.acting_for_certificate),
            on_refusal: first.on_refusal.clone(),
        }
    }

    pub(crate) fn tls_files(&self) -> TlsFiles {
        TlsFiles { authorities: self.authorities.clone(), own: self.own.clone() }
    }

    /// Reads the files for the first time.
    ///
    /// # Errors
    /// [`Invalid`](ErrorKind::Invalid), with the file and what is wrong with it.
    pub(crate) fn open(&self) -> Result<Security> {
        let token = self.token.as_ref().map(Token::open).transpose()?;
        let tls = match (&self.authorities, &self.own) {
            (Some(authorities), own) => {
                let authorities = authorities.clone();
                Some(tls(Files { own: own.clone(), authorities, ..Files::default() })?)
            }
            (None, Some((certificate, _))) => {
                return Err(Error::invalid(format!(
                    "the certificate {} can only be shown to nodes that the client trusts: name the \
                     file with the certificate authority, too",
                    certificate.display()
                )));
            }
            (None, None) => None,
        };
        let acting_for = self.acting_for.as_deref().map(|name| {
            HeaderValue::from_str(name)
                .map_err(|_| Error::invalid(format!("{name:?} is not the name of a principal")))
        });
        let acting_for_certificate = self.acting_for_certificate.map(|certificate| {
            HeaderValue::from_str(&certificate.to_string()).expect("it has no special characters")
        });
        Ok(Security {
            tls,
            token,
            acting_for: acting_for.transpose()?,
            acting_for_certificate,
            on_refusal: self.on_refusal.clone(),
        })
    }
}

fn tls(files: Files) -> Result<TlsSettings> {
    let renewal = Renewal::open(files).map_err(|why| Error::invalid(why.to_string()))?;
    Ok(Arc::new(move || {
        // A few small files for each connection. What is in use stays until they fit together again.
        if let Found::Unusable(why) = renewal.look() {
            tracing::warn!(%why, "new certificates can't be used; the client keeps the old ones");
        }
        session::client(&renewal.current(), Wanted::AnyNode, Protocol::Http2, Oldest::default())
            .map(Arc::new)
            .map_err(|why| why.to_string())
    }))
}

impl Security {
    /// Checks that calls to `to` can be made, without making one.
    ///
    /// # Errors
    /// [`Invalid`](ErrorKind::Invalid): see [`Self::connector`] and [`Self::show`].
    pub(crate) fn check(&self, to: &Endpoint) -> Result<()> {
        self.connector(to)?;
        self.token.as_ref().map_or(Ok(()), |_| may_carry_a_token(to))
    }

    /// What opens the connections to `to`, if it speaks TLS.
    ///
    /// # Errors
    /// [`Invalid`](ErrorKind::Invalid) if it does and the client trusts nobody.
    pub(crate) fn connector(&self, to: &Endpoint) -> Result<Option<Connector>> {
        if !to.is_secure() {
            return Ok(None);
        }
        let Some(tls) = &self.tls else {
            return Err(Error::invalid(format!(
                "{to} speaks TLS, and the client trusts no certificate authority: name the file with \
                 the cluster's"
            )));
        };
        Ok(Some(Connector::new(Some(tls.clone()))))
    }

    /// The token to send with a call to `to`.
    ///
    /// # Errors
    /// [`Invalid`](ErrorKind::Invalid) if others could read it on the way.
    pub(crate) fn show(&self, to: &Endpoint) -> Result<Shown> {
        let shown = Shown {
            acting_for: self.acting_for.clone(),
            acting_for_certificate: self.acting_for_certificate.clone(),
            on_refusal: self.on_refusal.clone(),
            ..Shown::default()
        };
        let Some(token) = &self.token else { return Ok(shown) };
        may_carry_a_token(to)?;
        Ok(Shown { header: Some(token.current(LOOK_EVERY)), token: Some(token.clone()), ..shown })
    }
}

fn may_carry_a_token(to: &Endpoint) -> Result<()> {
    if to.is_secure() || is_loopback(to) {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "the token is not sent to {to}, because everybody on the way could read it: use https://"
    )))
}

/// Whether traffic to this address stays on this machine.
fn is_loopback(to: &Endpoint) -> bool {
    let Ok(uri) = to.as_str().parse::<Uri>() else { return false };
    let host = uri.host().unwrap_or_default().trim_start_matches('[').trim_end_matches(']');
    host.eq_ignore_ascii_case("localhost")
        || host.parse::<std::net::IpAddr>().is_ok_and(|address| address.is_loopback())
}

/// The credentials that a call or a stream has presented.
#[derive(Clone, Default)]
pub(crate) struct Shown {
    pub(crate) header: Option<HeaderValue>,
    token: Option<Token>,
    acting_for: Option<HeaderValue>,
    acting_for_certificate: Option<HeaderValue>,
    on_refusal: Option<RefusalListener>,
}

impl Shown {
    /// Adds the credentials to the headers of a call.
    pub(crate) fn add_to(&self, headers: &mut HeaderMap) {
        if let Some(header) = &self.header {
            headers.insert(AUTHORIZATION, header.clone());
        }
        if let Some(name) = &self.acting_for {
            headers.insert(quorate_proto::ACTING_FOR, name.clone());
        }
        if let Some(certificate) = &self.acting_for_certificate {
            headers.insert(quorate_proto::ACTING_FOR_CERTIFICATE, certificate.clone());
        }
    }

    /// The same error. If the token was refused and the file has a new one, another attempt helps: so
    /// a token can be replaced while streams that began with the old one are open.
    pub(crate) fn check_refusal(&self, error: Error) -> Error {
        if error.kind() != ErrorKind::NotAuthenticated {
            return error;
        }
        if self.note_refusal() {
            return error.into_retryable();
        }
        let Some(Token::File(file)) = &self.token else { return error };
        let Some(problem) = file.problem() else { return error };
        let message = format!(
            "{}; the client still uses its old token, because {}",
            error.message(),
            problem.message()
        );
        error.with_message(message)
    }

    /// The same for a message of a stream. A stream keeps the token with which it began. So one that carries many
    /// tails ends when there is a new token, and its tails continue on another stream.
    pub(crate) fn check_streamed(&self, answer: Result<AnyAnswer>) -> Result<AnyAnswer> {
        let is_refusal =
            |detail: &wire::ErrorDetail| detail.kind() == wire::ErrorKind::NotAuthenticated;
        let mut answer = answer.map_err(|error| self.check_refusal(error))?;
        match &mut answer {
            AnyAnswer::AppendStreamResponse(wire::AppendStreamResponse {
                result: Some(Answer::Error(detail)),
                ..
            }) if is_refusal(detail) => detail.retryable |= self.note_refusal(),
            AnyAnswer::TailManyResponse(message) => {
                let is_refused = message.answers.iter().any(|answer| {
                    matches!(&answer.result, Some(wire::tail_answer::Result::Error(detail)) if is_refusal(detail))
                });
                let is_outdated =
                    if is_refused { self.note_refusal() } else { self.is_outdated(LOOK_EVERY) };
                if is_outdated {
                    return Err(Error::behind());
                }
            }
            _ => {}
        }
        Ok(answer)
    }

    /// Reports that a node has refused the credentials. Returns whether the file has another token by now.
    fn note_refusal(&self) -> bool {
        if let Some(listener) = &self.on_refusal {
            listener();
        }
        self.is_outdated(Duration::ZERO)
    }

    /// Whether the file has another token, by a read that is at most `age` old.
    fn is_outdated(&self, age: Duration) -> bool {
        self.token.as_ref().map(|token| token.current(age)) != self.header
    }
}

#[derive(Clone)]
enum Token {
    Fixed(HeaderValue),
    File(Arc<TokenFile>),
}

impl Token {
    fn open(source: &TokenSource) -> Result<Self> {
        Ok(match source {
            TokenSource::Value(token) => Self::Fixed(token_file::header(token)?),
            TokenSource::File(path) => Self::File(Arc::new(TokenFile::open(path)?)),
        })
    }

    /// The token, as it was at most `age` ago.
    fn current(&self, age: Duration) -> HeaderValue {
        match self {
            Self::Fixed(header) => header.clone(),
            Self::File(file) => file.current(age),
        }
    }
}

#[cfg(test)]
#[path = "security_tests.rs"]
mod tests;
