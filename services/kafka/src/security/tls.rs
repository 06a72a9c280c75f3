//! TLS on a listener, and the certificates of its clients.

use std::{io, net::SocketAddr, sync::Arc};

use quorate_kit::{
    exit::Failure,
    service::{Purpose, ServerCertificate, Service},
};
use quorate_tls::{
    UnixTime,
    material::Files,
    session::{self, Callers, Oldest, Protocol},
    trust::{Usage, explain},
    witness::Witness,
};
use tokio::{net::TcpStream, time};
use tokio_rustls::TlsAcceptor;

use super::callers::{Certified, Credentials};
use crate::{
    connection::{self, Peer, Shared},
    listeners::{Listener, LoginRule, clients_of},
    metrics::LoginFailure,
    wire::Closed,
};

pub(crate) struct Tls {
    pub certificate: ServerCertificate,
    /// Clients' certificates count only if the cluster's authority is known.
    callers: Callers,
}

impl Tls {
    /// For the listener `name`, or the default one, which advertises `host`.
    pub async fn open(
        files: Files,
        name: Option<&str>,
        host: &str,
        login: LoginRule,
        service: &Service,
    ) -> Result<Self, Failure> {
        let callers = match (login, &files.client_authorities) {
            (LoginRule::Certificate, Some(_)) => Callers::MustShow,
            (LoginRule::Certificate, None) => unreachable!("the plan needs the clients' authority"),
            (_, Some(_)) => Callers::MayShow,
            (_, None) => Callers::Anyone,
        };
        let suffix = name.map(|name| format!("_{name}")).unwrap_or_default();
        let purpose = Purpose {
            credential: format!("kafka_certificate{suffix}"),
            clients: clients_of(name),
            host: Some(host.to_owned()),
            advice: "check the files of the --kafka options. If another authority has issued the \
                     certificate, such as the other site's, name it with --kafka-ca, or with ca= in \
                     a --kafka-listener",
        };
        let certificate = ServerCertificate::open(files, purpose, service).await?;
        Ok(Self { certificate, callers })
    }

    /// Serves a connection until it ends, or its certificate is on the revocation list or nears its expiry.
    pub async fn serve(
        &self,
        stream: TcpStream,
        address: SocketAddr,
        listener: Arc<Listener>,
        shared: &Shared,
    ) -> Result<(), Closed> {
        let material = self.certificate.current();
        let config =
            session::witnessed_server(&material, self.callers, Protocol::Http2, Oldest::Tls12);
        let (mut config, witness) = config.map_err(|why| Closed::Because(why.to_string()))?;
        // Kafka's protocol has no name for ALPN.
        config.alpn_protocols.clear();
        let accepting = TlsAcceptor::from(Arc::new(config)).accept(stream);
        let stream = time::timeout(ServerCertificate::HANDSHAKE_WITHIN, accepting).await;
        let stream = stream.map_err(|_| Closed::Gone)?;
        let traffic = &shared.gateway.traffic;
        let stream = match stream {
            Ok(stream) => stream,
            Err(error) => {
                report_expired(&witness, shared).await;
                let closed = failed_handshake(error);
                // A probe or a neighbour that only connects has not tried to log in.
                if matches!(closed, Closed::Because(_)) {
                    traffic.count_failed_login(LoginFailure::Tls);
                }
                return Err(closed);
            }
        };
        let chain = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
        let unnamed = || {
            traffic.count_failed_login(LoginFailure::Refused);
            Closed::Because("its certificate names no principal".to_owned())
        };
        let certified =
            witness.accepted().map(|it| Certified::of(it).ok_or_else(unnamed)).transpose()?;
        let certificate = certified.as_ref().map(|certified| certified.certificate);
        let outdated = async {
            let connected = UnixTime::now().as_secs();
            let mut revocation = self.certificate.revocation();
            while !revocation.is_revoked(&chain, Usage::Client) {
                if certificate
                    .is_some_and(|it| it.warning_began(connected, UnixTime::now().as_secs()))
                {
                    return "its certificate expires soon, so it has to connect again with its current one";
                }
                time::sleep(ServerCertificate::RELOAD_EVERY).await;
            }
            "its certificate was revoked, or its authority was removed"
        };
        let peer = Peer { address, listener, encrypted: true, certified };
        tokio::select! {
            served = connection::serve(stream, &peer, shared) => served,
            why = outdated => Err(Closed::Because(why.to_owned())),
        }
    }
}

fn failed_handshake(error: io::Error) -> Closed {
    match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::InvalidMessage(_)) => Closed::Because(
            "it doesn't use TLS; set its security.protocol to SASL_SSL or SSL".to_owned(),
        ),
        Some(why) => Closed::Because(format!("the TLS handshake failed: {}", explain(why))),
        None => Closed::Gone,
    }
}

/// Presents an expired certificate to the cluster, which raises the alarm about it.
async fn report_expired(witness: &Witness, shared: &Shared) {
    let Some(certified) = witness.expired().and_then(Certified::of) else { return };
    // A refusal is the expected answer, and the connection is closed after any other too.
    let _ = shared.gateway.callers.log_in(&Credentials::Certified(certified)).await;
}
