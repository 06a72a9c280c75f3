//! What the audit log tells about each principal: what it has lost, and where the rest has come from.
//!
//! Only changes of principals and links append to that log, in the same step, so no principal can forge it.

use std::collections::{BTreeMap, BTreeSet};

use quorate_state_machine::access::{Action, Token};
use serde::Deserialize;
use uuid::Uuid;

/// Something that a principal can lose.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Item {
    /// Its existence.
    Principal,
    /// An action, and the text of the logs that it is allowed on.
    Grant(Action, String),
    /// A token or a login, by the start of its hash.
    Token(u32),
}

impl Item {
    pub(super) fn of_token(token: &Token) -> Self {
        Self::Token(u32::from_be_bytes(*token.hash.first_chunk().expect("a hash has 32 bytes")))
    }
}

/// The cluster that something was copied from, and the end of its audit log at that time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub(super) struct Origin {
    #[serde(deserialize_with = "cluster_id")]
    pub cluster_id: [u8; 16],
    pub audit_offset: u64,
}

fn cluster_id<'de, D: serde::Deserializer<'de>>(text: D) -> Result<[u8; 16], D::Error> {
    let id = Uuid::parse_str(&String::deserialize(text)?);
    id.map(Uuid::into_bytes).map_err(serde::de::Error::custom)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Provenance {
    /// It was given here, by the record at this offset.
    Local(u64),
    Copied(Origin),
    /// The record that has given it was trimmed or lost.
    Forgotten,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Held {
    pub provenance: Provenance,
    pub expires_ms: u64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Lost {
    pub audit_offset: u64,
    pub was: Held,
}

#[derive(Debug, Default)]
pub(super) struct Past {
    held: BTreeMap<Item, Held>,
    /// What it has got again is not among these.
    pub lost: BTreeMap<Item, Lost>,
    /// When a principal of this name was last removed.
    pub removed_ms: Option<u64>,
}

#[derive(Debug, Default)]
pub(super) struct History {
    pub next_offset: u64,
    /// Includes those that were removed.
    pub principals: BTreeMap<String, Past>,
    has_gap: bool,
    /// The links in which this site has been both the source and the mirror of its present peer.
    switched_links: BTreeSet<String>,
}

/// A record has either `changes`, or a `link` and its `event`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Record {
    time_ms: u64,
    changes: Vec<Change>,
    origin: Option<Origin>,
    carried_by_link: Option<String>,
    link: String,
    event: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Change {
    principal: String,
    created: bool,
    copied: bool,
    before: Option<Described>,
    #[serde(flatten)]
    after: Described,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Described {
    removed: bool,
    /// Each has the form `ACTION,ACTION on LOGS`.
    rules: Vec<String>,
    token_ids: Vec<DescribedToken>,
}

#[derive(Deserialize)]
struct DescribedToken {
    id: String,
    expires_ms: u64,
}

impl Described {
    /// Each with its expiry.
    fn items(&self) -> BTreeMap<Item, u64> {
        let mut items = BTreeMap::new();
        if !self.removed {
            items.insert(Item::Principal, u64::MAX);
        }
        for (names, logs) in self.rules.iter().filter_map(|rule| rule.split_once(" on ")) {
            let is_named = |action: &&Action| names.split(',').any(|name| name == action.name());
            for action in Action::ALL.iter().filter(is_named) {
                items.insert(Item::Grant(*action, logs.to_owned()), u64::MAX);
            }
        }
        for token in &self.token_ids {
            let id = u32::from_str_radix(&token.id, 16).ok();
            items.extend(id.map(|id| (Item::Token(id), token.expires_ms)));
        }
        items
    }
}

impl History {
    /// Takes in the next record.
    pub(super) fn add(&mut self, offset: u64, record: &[u8]) {
        self.has_gap |= offset != self.next_offset;
        self.next_offset = offset + 1;
        // A record that was given up after damage is empty.
        let Ok(record) = serde_json::from_slice::<Record>(record) else {
            self.has_gap = true;
            return;
        };
        match record.event.as_str() {
            "sealed" | "switched" | "promoted" => self.switched_links.insert(record.link),
            "created" | "deleted" | "redirected" => self.switched_links.remove(&record.link),
            _ => false,
        };
        for change in record.changes {
            let copied = record.origin.filter(|_| change.copied).map(Provenance::Copied);
            // A link adds a rule only in the place of a wider one that was copied.
            let carried = record.origin.filter(|_| record.carried_by_link.is_some());
            let may_be_older = self.has_gap
                && !change.created
                && change.before.is_none()
                && !self.principals.contains_key(&change.principal);
            let of_new = match carried {
                Some(origin) => Provenance::Copied(origin),
                None if may_be_older => Provenance::Forgotten,
                None => Provenance::Local(offset),
            };
            let past = self.principals.entry(change.principal).or_default();
            for (item, expires_ms) in change.before.iter().flat_map(Described::items) {
                let held = Held { provenance: Provenance::Forgotten, expires_ms };
                past.held.entry(item).or_insert(held);
            }
            if change.after.removed {
                past.removed_ms = Some(record.time_ms);
            }
            let mut earlier = std::mem::take(&mut past.held);
            for (item, expires_ms) in change.after.items() {
                let known = earlier.remove(&item).map(|held| held.provenance);
                let provenance = copied.or(known).unwrap_or(of_new);
                past.lost.remove(&item);
                past.held.insert(item, Held { provenance, expires_ms });
            }
            let lose = |(item, was)| (item, Lost { audit_offset: offset, was });
            past.lost.extend(earlier.into_iter().map(lose));
        }
    }

    /// For an item that the principal has.
    pub(super) fn provenance(&self, principal: &str, item: &Item) -> Provenance {
        let held = self.principals.get(principal).and_then(|past| past.held.get(item));
        held.map_or(Provenance::Forgotten, |held| held.provenance)
    }

    pub(super) fn has_switched(&self, link: &str) -> bool {
        self.switched_links.contains(link)
    }
}
