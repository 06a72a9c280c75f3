//! Why a client's connection has failed, as far as its TLS settings may be the cause.

use std::{error::Error, io};

use rustls::InvalidMessage;

/// In TLS 1.3, a server refuses a certificate after the client's handshake has ended. HTTP/2 is
/// reading by then, and keeps only the kind and the text of an error. So an alert has its own kind.
const ALERT: io::ErrorKind = io::ErrorKind::PermissionDenied;

/// What went wrong with a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConnectionFailure {
    /// The server's answer to a handshake is not TLS.
    NotTls,
    /// The client doesn't accept the server's certificate.
    UntrustedServer,
    /// The server has sent an alert, usually about the client's certificate.
    RefusedClient,
    /// The server has reset an open connection. One that requires TLS does so to a plain client.
    Reset,
}

impl ConnectionFailure {
    /// Searches `error` and its causes.
    #[must_use]
    pub fn of(error: &(dyn Error + 'static)) -> Option<Self> {
        let mut causes = std::iter::successors(Some(error), |&error| error.source());
        causes.find_map(|cause| Self::of_io(cause.downcast_ref()?))
    }

    fn of_io(error: &io::Error) -> Option<Self> {
        match tls_error(error) {
            Some(rustls::Error::InvalidMessage(InvalidMessage::InvalidContentType)) => {
                Some(Self::NotTls)
            }
            Some(rustls::Error::InvalidCertificate(_)) => Some(Self::UntrustedServer),
            Some(rustls::Error::AlertReceived(_)) => Some(Self::RefusedClient),
            Some(_) => None,
            // It has not passed through HTTP/2, so the connection never opened.
            None if error.raw_os_error().is_some() => None,
            None if error.kind() == ALERT => Some(Self::RefusedClient),
            None => (error.kind() == io::ErrorKind::ConnectionReset).then_some(Self::Reset),
        }
    }
}

fn tls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

/// Gives the error of a read the kind [`ALERT`], if it is an alert.
pub(crate) fn mark_alert(error: io::Error) -> io::Error {
    match tls_error(&error) {
        Some(alert @ rustls::Error::AlertReceived(_)) => io::Error::new(ALERT, alert.clone()),
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_is_recognised_without_its_text() {
        let alert = rustls::Error::AlertReceived(rustls::AlertDescription::UnknownCA);
        let alert = mark_alert(io::Error::new(io::ErrorKind::InvalidData, alert));
        let table = [
            (io::Error::new(alert.kind(), "any text"), Some(ConnectionFailure::RefusedClient)),
            (io::ErrorKind::ConnectionReset.into(), Some(ConnectionFailure::Reset)),
            (io::Error::other("invalid peer certificate"), None),
            // EPERM, as from a firewall.
            (io::Error::from_raw_os_error(1), None),
        ];
        for (error, expected) in table {
            assert_eq!(ConnectionFailure::of(&error), expected, "{error}");
        }
    }
}
