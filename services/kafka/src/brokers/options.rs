//! What gateways tell each other about their options. Clients use all gateways alike, and stall
//! without a message at one that expects something else.
//!
//! The cursor `options-ID` of the brokers' log has them as its state. Gateways of version 0.8.0
//! ignore that cursor, and write none.

use quorate_client::CursorInfo;
use serde::{Deserialize, Serialize};

/// What a client needs in order to connect, and what the other gateways need to share the work.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Options {
    pub tls: bool,
    pub require_token: bool,
    /// It serves metrics, so it can export the lag of consumer groups.
    #[serde(default)]
    pub metrics: bool,
    /// Its Metadata lists each zone's gateway among a partition's replicas. That of 0.9.0 doesn't.
    #[serde(default)]
    pub lists_zones: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
}

/// The state of the cursor.
#[derive(Serialize, Deserialize)]
struct Stored {
    /// The lease of the gateway that wrote this. A later holder of the id may be of an older release.
    claim: u64,
    options: Options,
    /// The gateway was shut down on purpose. The nodes then leave it off the status page.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    stopped: bool,
}

impl Stored {
    fn encoded(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("numbers, flags and text are JSON")
    }
}

const CURSOR_PREFIX: &str = "options-";

pub(super) fn cursor_name(id: i32) -> String {
    format!("{CURSOR_PREFIX}{id}")
}

/// The inverse of [`cursor_name`].
pub(super) fn id_of_cursor(name: &str) -> Option<i32> {
    name.strip_prefix(CURSOR_PREFIX)?.parse().ok()
}

impl Options {
    pub(super) fn state(&self, claim: u64) -> Vec<u8> {
        Stored { claim, options: self.clone(), stopped: false }.encoded()
    }

    /// The state that a gateway leaves behind when it is shut down.
    pub(super) fn last_state(&self, claim: u64) -> Vec<u8> {
        Stored { claim, options: self.clone(), stopped: true }.encoded()
    }

    /// The options of the gateway that has this id at the moment, if it has published them.
    pub(super) fn of(id: i32, cursors: &[CursorInfo]) -> Option<Self> {
        let named = |name: String| cursors.iter().find(|cursor| cursor.name == name);
        let stored: Stored = serde_json::from_slice(&named(cursor_name(id))?.state).ok()?;
        let lease = named(id.to_string())?.claims.first()?;
        (lease.claim == stored.claim).then_some(stored.options)
    }

    /// The option that only one of two gateways has.
    pub(super) fn difference(&self, other: &Self) -> Option<&'static str> {
        let tls = (self.tls != other.tls).then_some("--kafka-certificate");
        tls.or((self.require_token != other.require_token).then_some("--require-token"))
    }
}

#[cfg(test)]
mod tests {
    use quorate_client::CursorClaim;

    use super::*;

    #[test]
    fn options_count_only_for_the_lease_that_published_them() {
        let options = Options {
            tls: true,
            require_token: false,
            metrics: true,
            lists_zones: true,
            zone: Some("a".to_owned()),
        };
        let read = |claim, state: &[u8]| {
            let claims = vec![CursorClaim { claim, ..CursorClaim::default() }];
            let lease = CursorInfo { name: "7".to_owned(), claims, ..CursorInfo::default() };
            let state = state.to_vec().into();
            Options::of(
                7,
                &[lease, CursorInfo { name: cursor_name(7), state, ..Default::default() }],
            )
        };
        let stored = br#"{"claim":3,"options":{"tls":true,"require_token":false,"metrics":true,"lists_zones":true,"zone":"a"}}"#;
        assert_eq!(options.state(3), stored);
        let released =
            br#"{"claim":3,"options":{"tls":true,"require_token":false,"metrics":true}}"#;
        let without_zones = Options { lists_zones: false, zone: None, ..options.clone() };
        assert_eq!(read(3, released), Some(without_zones));
        assert_eq!([read(3, stored), read(4, stored), read(3, b"{")], [Some(options), None, None]);
    }
}
