//! Tells a wrong authority file from an outage. The SDK reports both as an unavailable node.

use std::{
    error::Error,
    net::{TcpStream, ToSocketAddrs as _},
    path::Path,
    sync::Arc,
    time::Duration,
};

use quorate_tls::{
    material::{Files, Material},
    session::{self, Oldest, Protocol, Wanted},
};
use rustls::{
    CertificateError, ClientConnection,
    pki_types::{ServerName, UnixTime},
};

/// The longest wait for a connection, and for each read or write.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The first of these nodes whose certificate none of the `authorities` has issued. This blocks.
pub(super) fn first_untrusted(authorities: &Path, urls: Vec<String>) -> Option<String> {
    urls.into_iter().find(|url| match is_untrusted(authorities, url) {
        Ok(is_untrusted) => is_untrusted,
        Err(error) => {
            // The caller warns of the outage, which is the usual reason.
            tracing::debug!(%url, %error, "can't check who has issued the node's certificate");
            false
        }
    })
}

fn is_untrusted(authorities: &Path, url: &str) -> Result<bool, Box<dyn Error>> {
    let address = url.strip_prefix("https://").ok_or("the node is called without TLS")?;
    let (host, _port) = address.rsplit_once(':').ok_or("the address has no port")?;
    let name = ServerName::try_from(host.trim_matches(['[', ']']).to_owned())?;
    let socket = address.to_socket_addrs()?.next().ok_or("the name has no address")?;

    let files = Files { authorities: authorities.to_owned(), ..Files::default() };
    let material = Material::load(&files, UnixTime::now())?;
    let config = session::client(&material, Wanted::AnyNode, Protocol::Http2, Oldest::default())?;
    let mut session = ClientConnection::new(Arc::new(config), name)?;

    let mut stream = TcpStream::connect_timeout(&socket, TIMEOUT)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    let Err(failure) = session.complete_io(&mut stream) else { return Ok(false) };
    let refusal = failure.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
    // An authority that was created again has the same name, but another key.
    let has_other_issuer = matches!(
        refusal,
        Some(rustls::Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature
        ))
    );
    if has_other_issuer { Ok(true) } else { Err(failure.into()) }
}
