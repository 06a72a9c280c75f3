//! Storage quotas cover the whole cluster. Apply sees only its own group, so the leader tells it
//! what principals store in the others.

use bytes::Bytes;

use super::{Action, Permission, PrincipalName, read_name};
use crate::{
    apply::{Applied, Context, Done, Session},
    codec::{Input, Malformed, Output, list, put_text, put_varint},
    command::{Kinds, Replicated, answer},
    keys,
    level::FormatLevel,
    view::{View, ViewError},
};

const SET_STORED_ELSEWHERE: u8 = 51;

/// Sets the bytes that these principals store in all other groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetStoredElsewhere {
    pub bytes: Vec<(PrincipalName, u64)>,
}

answer!(SetStoredElsewhere => Noted(count: usize));

impl Replicated for SetStoredElsewhere {
    const KINDS: Kinds = &[(SET_STORED_ELSEWHERE, FormatLevel::SAFEGUARDS)];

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

impl<V: View> Session<'_, V> {
    /// The bytes that count against a principal's quota.
    pub(crate) fn stored_in_cluster(&self, owner: &PrincipalName) -> Result<u64, ViewError> {
        let row = self.row(&keys::stored_elsewhere(owner.as_str()))?;
        let elsewhere = row.as_deref().map(decode).transpose()?.unwrap_or_default();
        Ok(self.stored(owner)?.saturating_add(elsewhere))
    }
}
