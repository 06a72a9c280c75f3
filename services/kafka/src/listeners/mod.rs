//! The ports on which Kafka's clients connect. Each has its own advertised address and security.
//!
//! Every gateway has the default listener of `--kafka`. Its address identifies the broker.
//! `--kafka-listener` adds named ones.
//!
//! | module | holds |
//! |---|---|
//! | `named` | the syntax of `--kafka-listener` |
//! | `plan` | what each listener inherits, and which combinations are refused |

mod named;
mod plan;

use std::{io, net::SocketAddr};

use quorate_kit::{
    exit::Failure,
    listen, sdk,
    service::{Admission, Service},
};
use serde::{Deserialize, Serialize};
use tokio::net::{TcpListener, TcpSocket};

pub(crate) use self::{
    named::NamedListener,
    plan::{Planned, plan},
};
use crate::{brokers::Address, security::Tls};

/// The gateway publishes all of them in the state of one cursor, whose size is limited.
pub(crate) const MAX_NAMED_LISTENERS: usize = 8;
pub(crate) const MAX_NAME_BYTES: usize = 32;

/// What a client has to show.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum LoginRule {
    /// Nothing. Without credentials it is anonymous, unless the listener shares the gateway's.
    Optional,
    /// A token or a certificate.
    Required,
    /// A certificate, or the TLS handshake fails.
    Certificate,
}

pub(crate) struct Listener {
    /// `None` for the default listener.
    pub name: Option<String>,
    pub bound: SocketAddr,
    pub advertised: Address,
    pub login: LoginRule,
    /// The gateway's options, as they apply to this listener.
    pub admission: Admission,
    pub tls: Option<Tls>,
}

impl Listener {
    /// What precedes its address in Kafka's setting `advertised.listeners`.
    pub fn kafka_name(&self) -> String {
        let protocol = match (self.login, self.tls.is_some()) {
            (LoginRule::Required, true) => "SASL_SSL",
            (LoginRule::Required, false) => "SASL_PLAINTEXT",
            (_, true) => "SSL",
            (_, false) => "PLAINTEXT",
        };
        self.name.as_deref().unwrap_or(protocol).to_ascii_uppercase()
    }
}

/// The clients of the listener with this name, for messages.
pub(crate) fn clients_of(name: Option<&str>) -> String {
    match name {
        Some(name) => format!("Kafka clients of the listener {name}"),
        None => "Kafka clients".to_owned(),
    }
}

/// A port that is bound, and still refuses connections.
pub(crate) struct Reserved {
    planned: Planned,
    socket: TcpSocket,
    bound: SocketAddr,
    advertised: Address,
}

impl Reserved {
    pub fn bind(planned: Planned) -> Result<Self, Failure> {
        let failed = |why| cannot_listen(planned.bind, &why);
        let socket = listen::reserve(planned.bind).map_err(failed)?;
        let bound = socket.local_addr().map_err(failed)?;
        let advertised = planned.advertise.clone().or_else(|| bound.to_string().parse().ok());
        let Some(advertised) = advertised else {
            let clients = clients_of(planned.name.as_deref());
            let option = match planned.name {
                Some(_) => "the option advertise=HOST:PORT to its --kafka-listener",
                None => "--advertise HOST:PORT",
            };
            return Err(Failure::usage(format!("{clients} can't connect to {bound}")).advise(
                format!("add {option}, with the address at which they reach this gateway"),
            ));
        };
        Ok(Self { planned, socket, bound, advertised })
    }

    /// Reads the listener's certificate, if it has one.
    pub async fn open(&self, service: &Service) -> Result<Listener, Failure> {
        let Planned { name, login, admission, files, .. } = self.planned.clone();
        let host = &self.advertised.host;
        let tls = match files {
            Some(files) => Some(Tls::open(files, name.as_deref(), host, login, service).await?),
            None => None,
        };
        let advertised = self.advertised.clone();
        Ok(Listener { name, bound: self.bound, advertised, login, admission, tls })
    }

    pub fn listen(self) -> Result<TcpListener, Failure> {
        self.socket.listen(listen::BACKLOG).map_err(|why| cannot_listen(self.bound, &why))
    }
}

fn cannot_listen(address: SocketAddr, why: &io::Error) -> Failure {
    Failure::refused(format!("can't listen on {address}: {}", sdk::plain(&why.to_string())))
}
