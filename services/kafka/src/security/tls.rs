//! TLS on the listener. The files are reloaded when they change.

use std::{convert::Infallible, io, net::SocketAddr, path::Path, sync::Arc, time::Duration};

use quorate_kit::{
    exit::Failure,
    options::Global,
    service::{Cause, Service},
};
use quorate_tls::{
    UnixTime,
    material::{Files, Own},
    renewal::{Found, Renewal, Revocation},
    session::{self, Callers, Oldest, Protocol},
    trust::{Usage, explain},
    witness::Witness,
};
use tokio::{net::TcpStream, time};
use tokio_rustls::TlsAcceptor;

use super::callers::{Certified, Credentials};
use crate::{
    args::KafkaArgs,
    connection::{self, Peer, Shared},
    metrics::LoginFailure,
    wire::Closed,
};

const HANDSHAKE_WITHIN: Duration = Duration::from_secs(30);
const RELOAD_EVERY: Duration = Duration::from_secs(5);

pub(crate) struct Tls {
    files: Files,
    renewal: Arc<Renewal>,
    /// Clients' certificates count only if the cluster's authority is known.
    callers: Callers,
}

impl Tls {
    /// `None` if the listener doesn't use TLS.
    pub fn files(args: &KafkaArgs, global: &Global) -> Result<Option<Files>, Failure> {
        let Some(own) = args.kafka_certificate.clone().zip(args.kafka_key.clone()) else {
            return Ok(None);
        };
        let authorities = args.kafka_ca.clone().or_else(|| global.ca.clone()).ok_or_else(|| {
            Failure::usage(format!("the authority that issued {} is not known", own.0.display()))
                .advise("name its file with --kafka-ca")
        })?;
        let client_authorities = global.ca.clone();
        let revoked = args.kafka_crl.clone();
        Ok(Some(Files { own: Some(own), authorities, client_authorities, revoked }))
    }

    /// Publishes when the certificate in the files expires, and fails if it has.
    pub fn check_certificate(files: &Files, service: &Service) -> Result<(), Cause> {
        service.check_certificate("kafka_certificate", certificate_file(files))
    }

    /// `host` is the advertised one.
    pub fn open(files: Files, host: &str) -> Result<Self, Failure> {
        let host = host.to_owned();
        let renewal = Renewal::open(files.clone()).map_err(|why| {
            Failure::usage(why.to_string()).advise(
                "check the files of the --kafka options. If another authority has issued the \
                 certificate, such as the other site's, name it with --kafka-ca",
            )
        })?;
        let unfit = move |own: &Own| {
            (own.unfit_for == Some(Usage::Server) || !own.is_for(&host)).then(|| {
                format!(
                    "it is not valid for a server at {host}; \
                     quorate cert client NAME --address {host} issues one"
                )
            })
        };
        if let Some(why) = renewal.current().own.as_ref().and_then(&unfit) {
            return Err(Failure::usage(format!("{}: {why}", certificate_file(&files).display())));
        }
        let callers =
            if files.client_authorities.is_some() { Callers::MayShow } else { Callers::Anyone };
        Ok(Self { files, renewal: Arc::new(renewal.for_job(Box::new(unfit))), callers })
    }

    /// Follows the files until it is dropped.
    pub async fn reload(&self, service: &Service) -> Infallible {
        let mut step = service.step();
        loop {
            let renewal = self.renewal.clone();
            match tokio::task::spawn_blocking(move || renewal.look()).await {
                Ok(Found::New) => tracing::info!("loaded new certificates for Kafka clients"),
                Ok(Found::Unusable(why)) => {
                    tracing::warn!("the old certificates stay in use: {why}");
                }
                // It is cancelled only when the gateway exits.
                Ok(Found::Nothing) | Err(_) => {}
            }
            let refused = self.renewal.refused().map(|_| Cause::CredentialFile);
            match Self::check_certificate(&self.files, service).err().or(refused) {
                Some(cause) => {
                    if step.failed(cause) && cause == Cause::CertificateExpired {
                        let file = certificate_file(&self.files).display();
                        tracing::warn!("{file} has expired, so Kafka clients can't connect");
                    }
                }
                None => _ = step.succeeded(),
            }
            time::sleep(RELOAD_EVERY).await;
        }
    }

    /// Serves a connection until it ends, or its certificate is on the revocation list or nears its expiry.
    pub async fn serve(
        &self,
        stream: TcpStream,
        address: SocketAddr,
        shared: &Shared,
    ) -> Result<(), Closed> {
        let material = self.renewal.current();
        let config =
            session::witnessed_server(&material, self.callers, Protocol::Http2, Oldest::Tls12);
        let (mut config, witness) = config.map_err(|why| Closed::Because(why.to_string()))?;
        // Kafka's protocol has no name for ALPN.
        config.alpn_protocols.clear();
        let accepting = TlsAcceptor::from(Arc::new(config)).accept(stream);
        let stream = time::timeout(HANDSHAKE_WITHIN, accepting).await.map_err(|_| Closed::Gone)?;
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
            let mut revocation = Revocation::new(self.renewal.clone());
            while !revocation.is_revoked(&chain, Usage::Client) {
                if certificate
                    .is_some_and(|it| it.warning_began(connected, UnixTime::now().as_secs()))
                {
                    return "its certificate expires soon, so it has to connect again with its current one";
                }
                time::sleep(RELOAD_EVERY).await;
            }
            "its certificate was revoked"
        };
        let peer = Peer { address, encrypted: true, certified };
        tokio::select! {
            served = connection::serve(stream, &peer, shared) => served,
            why = outdated => Err(Closed::Because(why.to_owned())),
        }
    }
}

fn certificate_file(files: &Files) -> &Path {
    let (certificate, _) = files.own.as_ref().expect("a listener with TLS has a certificate");
    certificate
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
