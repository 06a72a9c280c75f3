//! The keys that this node has of one issuer, and whether newer ones may exist.

use std::sync::{Arc, Weak};

use parking_lot::RwLock;
use tokio::sync::{Notify, watch};

use super::{keys::KeySet, refusal::time};
use crate::config::IssuerSettings;

/// How long keys are used while they can't be fetched. After that, the provider may have withdrawn them long ago.
pub(super) const KEYS_USABLE_MS: u64 = 24 * 3_600_000;

/// Keys of this age raise the alarm. One or two fetches may fail unnoticed.
const KEYS_STALE_MS: u64 = 15 * 60_000;

/// The keys that an issuer had when a JWT was checked.
#[derive(Debug)]
pub(super) struct Tried {
    /// The issuer's place in the settings.
    pub issuer: usize,
    keys: Weak<KeySet>,
}

impl Tried {
    pub(super) fn new(issuer: usize, keys: Option<&Arc<KeySet>>) -> Self {
        Self { issuer, keys: keys.map(Arc::downgrade).unwrap_or_default() }
    }

    fn is(&self, keys: Option<&Arc<KeySet>>) -> bool {
        self.keys.ptr_eq(&Self::new(self.issuer, keys).keys)
    }
}

/// Why an issuer may have a key for a JWT that this node can't verify.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::api::access) struct Pending {
    /// The last fetch has failed.
    pub has_failed: bool,
    /// The node has not yet tried in vain to fetch that key.
    pub may_arrive: bool,
}

#[derive(Default)]
struct State {
    keys: Option<Arc<KeySet>>,
    /// When the provider last confirmed them, in milliseconds since the Unix epoch.
    fetched_ms: u64,
    /// Why the last fetch has failed, if it has.
    failure: Option<String>,
    /// How many fetches have begun, and how many have ended.
    begun: u64,
    ended: u64,
}

impl State {
    fn usable_keys(&self, now_ms: u64) -> Option<&Arc<KeySet>> {
        self.keys.as_ref().filter(|_| now_ms.saturating_sub(self.fetched_ms) < KEYS_USABLE_MS)
    }
}

pub(super) struct Issuer {
    pub settings: IssuerSettings,
    state: RwLock<State>,
    /// Asks for a fetch.
    pub wanted: Notify,
    changed: watch::Sender<()>,
}

impl Issuer {
    pub(super) fn new(settings: IssuerSettings) -> Self {
        let changed = watch::Sender::new(());
        Self { settings, state: RwLock::default(), wanted: Notify::new(), changed }
    }

    pub(super) fn keys(&self, now_ms: u64) -> Option<Arc<KeySet>> {
        self.state.read().usable_keys(now_ms).cloned()
    }

    /// Whether its keys are still those that were tried.
    pub(super) fn has(&self, tried: &Tried, now_ms: u64) -> bool {
        tried.is(self.state.read().usable_keys(now_ms))
    }

    pub(super) fn fetches_begun(&self) -> u64 {
        self.state.read().begun
    }

    /// Changes whenever a fetch ends, or stored keys are loaded.
    pub(super) fn fetches(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// Asks for a fetch, because none of the `tried` keys verifies a JWT. `begun` fetches had begun when
    /// the JWT was first seen. Returns `None` only if a later one has confirmed those keys.
    pub(super) fn miss(&self, tried: &Tried, begun: u64) -> Option<Pending> {
        self.wanted.notify_one();
        let state = self.state.read();
        let was_sought = state.ended > begun;
        let has_failed = state.failure.is_some();
        if was_sought && !has_failed && tried.is(state.keys.as_ref()) {
            return None;
        }
        Some(Pending { has_failed, may_arrive: !(was_sought && has_failed) })
    }

    /// Uses the keys that an earlier process has stored.
    pub(super) fn restore(&self, keys: KeySet, fetched_ms: u64) {
        let mut state = self.state.write();
        state.keys = Some(Arc::new(keys));
        state.fetched_ms = fetched_ms;
        drop(state);
        self.changed.send_replace(());
    }

    pub(super) fn begin_fetch(&self) {
        self.state.write().begun += 1;
    }

    /// Returns whether the previous fetch had the same failure, or had none either.
    pub(super) fn end_fetch(&self, result: Result<KeySet, String>, now_ms: u64) -> bool {
        let mut state = self.state.write();
        state.ended = state.begun;
        let is_as_before = state.failure.as_ref() == result.as_ref().err();
        match result {
            Ok(keys) => {
                // A new set makes the node verify all tokens again.
                if state.keys.as_ref().is_none_or(|old| old.document != keys.document) {
                    state.keys = Some(Arc::new(keys));
                }
                state.fetched_ms = now_ms;
                state.failure = None;
            }
            Err(why) => state.failure = Some(why),
        }
        drop(state);
        self.changed.send_replace(());
        is_as_before
    }

    /// A sentence for the alarm, if logins fail or will fail.
    pub(super) fn trouble(&self, now_ms: u64) -> Option<String> {
        let name = &self.settings.name;
        let state = self.state.read();
        let keys = state.usable_keys(now_ms);
        let Some(why) = &state.failure else {
            let text =
                format!("Issuer {name} has no key that can be used; the node's log says why.");
            return keys.is_some_and(|keys| keys.is_empty()).then_some(text);
        };
        if keys.is_none() {
            return Some(format!(
                "Logins of issuer {name} fail, because its keys are missing: {why}."
            ));
        }
        let end = time(state.fetched_ms.saturating_add(KEYS_USABLE_MS));
        let is_stale = now_ms.saturating_sub(state.fetched_ms) >= KEYS_STALE_MS;
        is_stale
            .then(|| format!("The keys of issuer {name} are stale, and work until {end}: {why}."))
    }
}
