//! Storage quotas cover the whole cluster, and a principal's dependants. Apply counts only what a
//! principal itself stores in this group, so the leader tells it the rest.

use bytes::Bytes;
use smallvec::SmallVec;

use super::{Action, Permission, PrincipalName, read_name};
use crate::{
    apply::{Applied, Context, Done, Session},
    codec::{Input, Malformed, Output, list, put_text, put_varint},
    command::{Kinds, Replicated, answer},
    keys,
    level::FormatLevel,
    limits::MAX_SPONSORS,
    outcome::Refused,
    retention::exceeds_whole,
    view::{View, ViewError},
};

const SET_STORED_ELSEWHERE: u8 = 51;

/// Sets the bytes that these principals store in all other groups, and their dependants in any group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetStoredElsewhere {
    pub bytes: Vec<(PrincipalName, u64)>,
}

answer!(SetStoredElsewhere => Noted(count: usize));

impl Replicated for SetStoredElsewhere {
    const KINDS: Kinds = &[(SET_STORED_ELSEWHERE, FormatLevel::V0_9)];

    fn encode(&self, out: &mut impl Output) {
        out.push(SET_STORED_ELSEWHERE);
        put_varint(out, self.bytes.len() as u64);
        for (owner, bytes) in &self.bytes {
            put_text(out, owner.as_str());
            put_varint(out, *bytes);
        }
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        let bytes = list(input, |input| {
            let owner = PrincipalName::new(read_name(input)?).expect("reading checks the name");
            Ok((owner, input.varint()?))
        })?;
        Ok(Self { bytes })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_cluster(Action::Admin).or_a_node()
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, _: Context<'_>) -> Applied<Self> {
        for (owner, bytes) in &self.bytes {
            let row = (*bytes > 0).then(|| Bytes::copy_from_slice(&bytes.to_le_bytes()));
            session.set_row(keys::stored_elsewhere(owner.as_str()), row);
        }
        Ok(Done::accepted(None, self.bytes.len()))
    }
}

pub(crate) fn decode(row: &[u8]) -> Result<u64, ViewError> {
    let bytes = row.try_into().map(u64::from_le_bytes);
    bytes.map_err(|_| ViewError::corrupt("what a principal stores elsewhere", "not a number"))
}

/// A principal's limit on stored bytes, and what counts against it.
pub(crate) struct Quota {
    payer: PrincipalName,
    limit: u64,
    used: u64,
}

impl Quota {
    pub(crate) fn limit(&self) -> u64 {
        self.limit
    }

    pub(crate) fn left(&self) -> u64 {
        self.limit.saturating_sub(self.used)
    }
}

impl<V: View> Session<'_, V> {
    /// The quotas in which a principal's logs count: its own, and those of its sponsors.
    pub(crate) fn storage_quotas(
        &mut self,
        owner: &str,
    ) -> Result<SmallVec<[Quota; 2]>, ViewError> {
        let mut payers = SmallVec::<[(PrincipalName, Option<u64>); 2]>::new();
        let Some(first) = self.principal(owner)? else { return Ok(SmallVec::new()) };
        if first.quotas.stored_bytes.is_none() && first.sponsor.is_none() {
            return Ok(SmallVec::new());
        }
        let mut next = PrincipalName::new(owner).ok();
        // A table that is being copied in parts can have a cycle, or lack a sponsor.
        while let Some(name) = next.filter(|name| payers.iter().all(|(seen, _)| seen != name))
            && payers.len() <= MAX_SPONSORS
            && let Some(principal) = self.principal(name.as_str())?
        {
            next = principal.sponsor.clone();
            payers.push((name, principal.quotas.stored_bytes));
        }
        let counted = payers.iter().rposition(|(_, limit)| limit.is_some()).map_or(0, |at| at + 1);
        let mut quotas = SmallVec::new();
        let mut used = 0;
        for (payer, limit) in payers.into_iter().take(counted) {
            let row = self.row(&keys::stored_elsewhere(payer.as_str()))?;
            let reported = row.as_deref().map(decode).transpose()?.unwrap_or_default();
            // The leader's figure lags, and has to include what the previous payer uses.
            used = self.stored(&payer)?.saturating_add(reported.max(used));
            quotas.extend(limit.map(|limit| Quota { payer, limit, used }));
        }
        Ok(quotas)
    }
}

/// What one command adds to the logs of principals.
#[derive(Default)]
pub(crate) struct Charges(SmallVec<[(PrincipalName, u64); 2]>);

impl Charges {
    /// Adds `bytes` in the logs of `owner`. Returns the refusal if that exceeds a quota.
    pub(crate) fn add<V: View>(
        &mut self,
        session: &mut Session<'_, V>,
        owner: &PrincipalName,
        bytes: u64,
    ) -> Result<Option<Refused>, ViewError> {
        if bytes == 0 {
            return Ok(None);
        }
        let mut quotas = session.storage_quotas(owner.as_str())?;
        // A quota that can never hold the bytes is the one to report.
        quotas.sort_by_key(|quota| !exceeds_whole(bytes, quota.limit));
        for quota in quotas {
            let earlier = self.0.iter().filter(|(payer, _)| *payer == quota.payer);
            let wanted = earlier.fold(bytes, |sum, (_, bytes)| sum.saturating_add(*bytes));
            if quota.used.saturating_add(wanted) > quota.limit {
                let Quota { payer, limit, used } = quota;
                let owner = payer.to_string();
                let oversized_bytes = exceeds_whole(wanted, limit).then_some(wanted);
                let refused = Refused::NoRoom { owner, stored_bytes: used, limit, oversized_bytes };
                return Ok(Some(refused));
            }
            self.0.push((quota.payer, bytes));
        }
        Ok(None)
    }
}
