//! Whom a gateway serves. All its listeners follow these options, for HTTP and for Kafka.
//!
//! A caller without credentials is anonymous to the cluster too, and the nodes decide what it may do. So no rule here
//! depends on whether the cluster is secured, which can change at any time and is unknown while the cluster is down.

use std::net::IpAddr;

use clap::Args;

/// The options about callers' credentials.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct Admission {
    /// Refuse callers without a token of their own (Kafka clients: a token or a certificate), even if
    /// the cluster is open
    #[arg(long)]
    pub require_token: bool,
    /// Let callers without credentials act with the certificate or token of this command. Anyone who
    /// can reach the port then has its permissions
    #[arg(long, conflicts_with = "require_token")]
    pub share_credentials: bool,
    /// Accept tokens from other machines without TLS, for a gateway behind a proxy that terminates TLS
    #[arg(long)]
    pub allow_plaintext_tokens: bool,
}

impl Admission {
    /// Whether tokens are accepted from a caller at this address, or from all callers of a port that is bound to it.
    #[must_use]
    pub fn accepts_tokens(self, address: IpAddr, has_tls: bool) -> bool {
        has_tls || address.to_canonical().is_loopback() || self.allow_plaintext_tokens
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_from_another_machine_needs_tls_or_the_option() {
        let allowing = Admission { allow_plaintext_tokens: true, ..Admission::default() };
        for (address, is_this_machine) in [
            ("127.0.0.1", true),
            ("::1", true),
            ("::ffff:127.0.0.1", true),
            ("10.0.0.1", false),
            ("::ffff:10.0.0.1", false),
            ("0.0.0.0", false),
        ] {
            let address = address.parse().unwrap();
            assert_eq!(Admission::default().accepts_tokens(address, false), is_this_machine);
            assert!(Admission::default().accepts_tokens(address, true));
            assert!(allowing.accepts_tokens(address, false));
        }
    }
}
