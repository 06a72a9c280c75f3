//! Certificates and TLS, as servers, clients and tools of Quorate use them.
//!
//! - `identity`: the node or the client that a certificate names.
//! - `certificate`: what a certificate says, in plain values.
//! - `trust`: which certificates are accepted, at a given time; `clock`: which time that is.
//! - `material`: certificate, key and authorities from files, accepted as a whole or not at all.
//! - `renewal`: the files are read again while the program runs.
//! - `session`: rustls' settings for both ends of a connection.
//! - `presented`: a client certificate's id, and when its expiry is announced; `witness`: which one a handshake had.
//! - `pinned`: connections to a cluster of which only the authority's hash is known.
//! - `private`: keeps a machine's other users away from files with records, keys or tokens.
//! - `connector` (feature): connections of gRPC clients.
//! - `failure` (with `connector`): why such a connection has failed.
//! - `net` (with `connector`): sockets and HTTP/2 frames, which know nothing of TLS.
//! - `authority` (feature): issues certificates.
#[cfg(feature = "authority")]
pub mod authority;
pub mod certificate;
pub mod clock;
#[cfg(feature = "connector")]
pub mod connector;
#[cfg(feature = "connector")]
pub mod failure;
pub mod identity;
pub mod material;
#[cfg(feature = "connector")]
pub mod net;
pub mod pinned;
pub mod presented;
pub mod private;
pub mod renewal;
pub mod session;
pub mod trust;
pub mod witness;

pub use rustls::pki_types::{CertificateDer, UnixTime};

use std::sync::{Arc, OnceLock};

use rustls::crypto::CryptoProvider;

/// The cryptography of every connection.
#[expect(deprecated, reason = "the successor costs a first build more than all of TLS does")]
pub(crate) fn provider() -> Arc<CryptoProvider> {
    static PROVIDER: OnceLock<Arc<CryptoProvider>> = OnceLock::new();
    PROVIDER.get_or_init(|| rustls::crypto::ring::default_provider().into()).clone()
}
