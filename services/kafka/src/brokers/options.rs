//! What gateways tell each other about their options. Clients use all gateways alike, and stall
//! without a message at one that expects something else.
//!
//! The cursor `options-ID` of the brokers' log has them as its state.

use std::sync::Arc;

use quorate_client::CursorInfo;
use serde::{Deserialize, Serialize};

use crate::listeners::{Listener, LoginRule};

/// What a client needs in order to connect, and what the other gateways need to share the work.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Options {
    /// Of the default listener, like `require_token`.
    pub tls: bool,
    pub require_token: bool,
    /// It serves metrics, so it can export the lag of consumer groups.
    #[serde(default)]
    pub metrics: bool,
    /// Always set. A gateway of 0.10.0 needs it from all others before it sends consumers to their zones, or names
    /// a transaction in its cursors.
    #[serde(default)]
    pub lists_zones: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub listeners: Vec<PublishedListener>,
}

/// A named listener, with its advertised address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PublishedListener {
    pub name: String,
    pub host: String,
    pub port: u16,
    pub tls: bool,
    pub login: LoginRule,
}

/// The state of the cursor.
#[derive(Serialize, Deserialize)]
struct Stored {
    /// The lease of the gateway that wrote this. A later holder of the id may have other options.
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
    /// The first of `listeners` is the default one.
    pub fn new(listeners: &[Arc<Listener>], metrics: bool, zone: Option<String>) -> Self {
        let publish = |listener: &Arc<Listener>| {
            Some(PublishedListener {
                name: listener.name.clone()?,
                host: listener.advertised.host.clone(),
                port: listener.advertised.port,
                tls: listener.tls.is_some(),
                login: listener.login,
            })
        };
        Self {
            tls: listeners[0].tls.is_some(),
            require_token: listeners[0].login != LoginRule::Optional,
            metrics,
            lists_zones: true,
            zone,
            listeners: listeners.iter().filter_map(publish).collect(),
        }
    }

    pub(super) fn listener(&self, name: &str) -> Option<&PublishedListener> {
        self.listeners.iter().find(|listener| listener.name == name)
    }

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

    /// A warning if clients can't use this gateway and another one alike. The ids are in that order.
    pub(super) fn conflict(&self, other: &Self, [own_id, id]: [i32; 2]) -> Option<String> {
        if let Some(option) = self.difference(other) {
            return Some(format!(
                "only one of the brokers {own_id} and {id} has {option}, so clients can stall at \
                 the other; give all gateways the same security options"
            ));
        }
        self.listeners.iter().find_map(|own| {
            let name = &own.name;
            match other.listener(name) {
                None => Some(format!(
                    "broker {id} lacks the listener {name}, whose clients wait for the groups and \
                     transactions that it coordinates; give every gateway the same listeners"
                )),
                Some(theirs) if (theirs.tls, theirs.login) != (own.tls, own.login) => Some(format!(
                    "the listener {name} has different security at the brokers {own_id} and {id}, \
                     so its clients can stall; give it the same TLS and login at every gateway"
                )),
                Some(theirs) if theirs == own => Some(format!(
                    "the brokers {own_id} and {id} advertise the same address for the listener \
                     {name}, so its clients can't reach both; give each its own advertise=HOST:PORT"
                )),
                Some(_) => None,
            }
        })
    }

    /// The option of the default listener that only one of two gateways has.
    fn difference(&self, other: &Self) -> Option<&'static str> {
        let tls = (self.tls != other.tls).then_some("--kafka-certificate");
        tls.or((self.require_token != other.require_token).then_some("--require-token"))
    }
}

#[cfg(test)]
mod tests {
    use quorate_client::CursorClaim;

    use super::*;
    use crate::{
        brokers::MAX_HOST_BYTES,
        listeners::{MAX_NAME_BYTES, MAX_NAMED_LISTENERS},
    };

    fn with_listener(port: u16, tls: bool, login: LoginRule) -> Options {
        let listener =
            PublishedListener { name: "out".to_owned(), host: "a".to_owned(), port, tls, login };
        Options { listeners: vec![listener], ..Options::default() }
    }

    #[test]
    fn listeners_are_a_further_field_that_fits_into_a_cursor() {
        let mut options = with_listener(1, true, LoginRule::Certificate);
        let stored = br#"{"claim":3,"options":{"tls":false,"require_token":false,"metrics":false,"lists_zones":false,"listeners":[{"name":"out","host":"a","port":1,"tls":true,"login":"certificate"}]}}"#;
        assert_eq!(options.state(3), stored);

        let name = "n".repeat(MAX_NAME_BYTES);
        let host = "h".repeat(MAX_HOST_BYTES);
        let longest =
            PublishedListener { name, host, port: u16::MAX, ..options.listeners[0].clone() };
        options.listeners = vec![longest; MAX_NAMED_LISTENERS];
        options.zone = Some("z".repeat(255));
        let max_cursor_state_bytes = 4096;
        assert!(options.last_state(u64::MAX).len() <= max_cursor_state_bytes);
    }

    #[test]
    fn a_listener_that_clients_cannot_use_at_both_gateways_is_named() {
        let own = with_listener(1, true, LoginRule::Required);
        assert_eq!(own.conflict(&with_listener(2, true, LoginRule::Required), [1, 2]), None);
        for (other, words) in [
            (Options::default(), "broker 2 lacks the listener out"),
            (with_listener(2, false, LoginRule::Required), "different security"),
            (with_listener(2, true, LoginRule::Optional), "different security"),
            (own.clone(), "the same address"),
        ] {
            let warning = own.conflict(&other, [1, 2]).expect(words);
            assert!(warning.contains(words), "{warning}");
        }
    }

    #[test]
    fn options_count_only_for_the_lease_that_published_them() {
        let options = Options {
            tls: true,
            require_token: false,
            metrics: true,
            lists_zones: true,
            zone: Some("a".to_owned()),
            listeners: Vec::new(),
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
        assert_eq!([read(3, stored), read(4, stored), read(3, b"{")], [Some(options), None, None]);
    }
}
