//! A site's revocations on the wire, in both directions.

use std::{cmp::Reverse, collections::BTreeMap};

use prost::Message;
use quorate_proto::{
    admin::v1::{AccessOrigin, CertificateRevocation, Rule as WireRule},
    copy::v1::{self as wire, revoked_item},
};
use quorate_state_machine::access::{Principal, PrincipalName};
use quorate_tls::presented::CertificateId;

use super::history::{History, Item, Lost, Origin, Provenance};
use crate::api::{
    access::{Table, revocation, service},
    errors::ApiError,
};

/// What a site has taken away from one principal.
pub(super) struct Revoked {
    pub name: PrincipalName,
    pub items: BTreeMap<Item, Loss>,
    pub certificates: Vec<CertificateId>,
    /// The rules that the principal still has there.
    pub remaining: Principal,
}

#[derive(Clone, Copy)]
pub(super) struct Loss {
    pub audit_offset: u64,
    /// Where the revoking site had copied the item from.
    pub origin: Option<Origin>,
}

fn item_to_wire((item, lost): (&Item, &Lost)) -> wire::RevokedItem {
    let item = match item {
        Item::Principal => revoked_item::Item::Principal(true),
        Item::Grant(action, logs) => revoked_item::Item::Rule(WireRule {
            actions: vec![action.name().to_owned()],
            logs: logs.clone(),
        }),
        Item::Token(id) => revoked_item::Item::TokenId(*id),
    };
    let origin = match lost.was.provenance {
        Provenance::Copied(origin) => Some(AccessOrigin {
            cluster_id: origin.cluster_id.to_vec().into(),
            audit_offset: origin.audit_offset,
            own: Vec::new(),
        }),
        Provenance::Local(_) | Provenance::Forgotten => None,
    };
    wire::RevokedItem { item: Some(item), audit_offset: lost.audit_offset, origin }
}

/// What this site has revoked, as far as it has not expired and fits into `max_bytes`.
pub(super) fn of_site(
    history: &History,
    table: &Table,
    now_ms: u64,
    max_bytes: usize,
) -> Vec<wire::RevokedAccess> {
    let mut all = BTreeMap::<&str, wire::RevokedAccess>::new();
    for (name, past) in &history.principals {
        let unexpired = past.lost.iter().filter(|(_, lost)| lost.was.expires_ms > now_ms);
        let items: Vec<_> = unexpired.map(item_to_wire).collect();
        if items.is_empty() {
            continue;
        }
        let has_lost_a_rule = past.lost.keys().any(|item| matches!(item, Item::Grant(..)));
        let current = table.principals.get(name.as_str()).filter(|_| has_lost_a_rule);
        let rules = current.into_iter().flat_map(|principal| &principal.rules);
        let revoked = all.entry(name.as_str()).or_default();
        revoked.items = items;
        revoked.remaining_rules = rules.map(service::wire_rule).collect();
    }
    for (name, principal) in &table.principals {
        for certificate in principal.revoked_certificates.iter().filter(|it| it.expires.0 > now_ms)
        {
            let id = revocation::id_of(certificate).to_string();
            all.entry(name.as_str()).or_default().certificates.push(id);
        }
    }
    let named = all
        .into_iter()
        .map(|(name, revoked)| wire::RevokedAccess { principal: name.to_owned(), ..revoked });
    let mut newest_first: Vec<_> = named.collect();
    newest_first.sort_by_key(|revoked| {
        let latest = revoked.items.iter().map(|item| item.audit_offset).max();
        (revoked.certificates.is_empty(), Reverse(latest))
    });
    truncate(&mut newest_first, max_bytes);
    newest_first
}

/// Keeps the first of them, up to `max_bytes`.
pub(super) fn truncate(principals: &mut Vec<wire::RevokedAccess>, max_bytes: usize) {
    let mut bytes = 0;
    principals.retain(|revoked| {
        bytes += revoked.encoded_len();
        bytes <= max_bytes
    });
}

pub(super) fn cluster_id(bytes: &[u8]) -> Result<[u8; 16], ApiError> {
    bytes.try_into().map_err(|_| ApiError::invalid("a cluster id has 16 bytes"))
}

impl Revoked {
    pub(super) fn from_wire(wire: &wire::RevokedAccess) -> Result<Self, ApiError> {
        let mut items = BTreeMap::new();
        for revoked in &wire.items {
            let origin = match &revoked.origin {
                Some(origin) => Some(Origin {
                    cluster_id: cluster_id(&origin.cluster_id)?,
                    audit_offset: origin.audit_offset,
                }),
                None => None,
            };
            let loss = Loss { audit_offset: revoked.audit_offset, origin };
            match &revoked.item {
                Some(revoked_item::Item::Principal(true)) => {
                    items.insert(Item::Principal, loss);
                }
                Some(revoked_item::Item::TokenId(id)) => {
                    items.insert(Item::Token(*id), loss);
                }
                Some(revoked_item::Item::Rule(rule)) => {
                    let rule = service::rule(rule)?;
                    let grant = |action| (Item::Grant(action, rule.logs.to_string()), loss);
                    items.extend(rule.actions.iter().map(grant));
                }
                Some(revoked_item::Item::Principal(false)) | None => {
                    return Err(ApiError::invalid("a revocation names nothing that is revoked"));
                }
            }
        }
        let certificate = |id: &String| CertificateRevocation {
            principal: wire.principal.clone(),
            id: id.clone(),
            any_name: false,
        };
        let certificates: Vec<_> = wire.certificates.iter().map(certificate).collect();
        let rules = wire.remaining_rules.iter().map(service::rule);
        Ok(Self {
            name: PrincipalName::new(&wire.principal)?,
            items,
            certificates: revocation::parse(&certificates)?.iter().map(|it| it.id).collect(),
            remaining: Principal {
                rules: rules.collect::<Result<_, _>>()?,
                ..Principal::default()
            },
        })
    }
}
