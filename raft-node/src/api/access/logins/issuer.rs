//! The keys that this node has of one issuer, and what it knows about those that it lacks.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};

use parking_lot::RwLock;
use sha2::{Digest, Sha256};
use tokio::sync::{Notify, watch};

use super::{Refusal, keys::KeySet, refusal::time};
use crate::config::IssuerSettings;

/// How long keys are used while they can't be fetched. After that, the provider may have withdrawn them long ago.
pub(super) const KEYS_USABLE_MS: u64 = 24 * 3_600_000;

/// Keys of this age raise the alarm. One or two fetches may fail unnoticed.
const KEYS_STALE_MS: u64 = 15 * 60_000;

/// Anybody can present an unknown key id, so only this many are remembered.
const MAX_MISSED: usize = 1024;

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
    /// By the hash of an unknown key id, the number of fetches that had begun when it was first presented.
    missed: HashMap<[u8; 32], u64>,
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

    /// Whether these are still its keys.
    pub(super) fn has(&self, keys: &Weak<KeySet>, now_ms: u64) -> bool {
        self.state.read().usable_keys(now_ms).is_some_and(|own| Arc::as_ptr(own) == keys.as_ptr())
    }

    /// Changes whenever a fetch ends, or stored keys are loaded.
    pub(super) fn fetches(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// Asks for a fetch, because `tried` lacks the key of a token. Clients give up after a refusal, so it is
    /// final only if a fetch has succeeded that began after the key was first needed.
    pub(super) fn miss(&self, key_id: Option<&str>, tried: Option<&Arc<KeySet>>) -> Refusal {
        self.wanted.notify_one();
        let hash: [u8; 32] = Sha256::digest(key_id.unwrap_or_default()).into();
        let mut state = self.state.write();
        if state.missed.len() >= MAX_MISSED && !state.missed.contains_key(&hash) {
            state.missed.clear();
        }
        let begun = state.begun;
        let missed_at = *state.missed.entry(hash).or_insert(begun);
        let was_sought = state.ended > missed_at;
        let are_latest = tried.zip(state.keys.as_ref()).is_some_and(|(a, b)| Arc::ptr_eq(a, b));
        let issuer = self.settings.name.clone();
        if was_sought && are_latest && state.failure.is_none() {
            return Refusal::UnknownKey { issuer, key_id: key_id.map(str::to_owned) };
        }
        let has_failed = state.failure.is_some();
        Refusal::KeyPending { issuer, has_failed, may_arrive: !(was_sought && has_failed) }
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
            let text = format!("Issuer {name} has no key for RS256, PS256, ES256 or EdDSA.");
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
