//! The placement map, which group 0 stores. Apply only orders its revisions; the node interprets the content.

use bytes::Bytes;

use crate::{
    access::{Action, Permission},
    apply::{Applied, Context, Done, Session},
    codec::{Input, Malformed, Output, put_varint},
    command::{Kinds, Replicated, answer},
    keys,
    level::FormatLevel,
    outcome::Refused,
    view::{View, ViewError},
};

const SET: u8 = 49;
const FORM: u8 = 1;

/// Replaces the map. It is refused unless the stored one has the revision before this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetPlacement {
    /// The first map has revision 1.
    pub revision: u64,
    pub map: Bytes,
}

answer!(SetPlacement => PlacementSet(revision: u64));

impl SetPlacement {
    fn write(&self, first: u8, out: &mut impl Output) {
        out.push(first);
        put_varint(out, self.revision);
        out.extend_from_slice(&self.map);
    }

    /// The command that wrote this row.
    pub(crate) fn of_row(row: &[u8]) -> Result<Self, ViewError> {
        let mut input = Input(row);
        let read = input.version(FORM).and_then(|_| Self::decode(SET, &mut input));
        read.map_err(ViewError::damaged("the placement map"))
    }
}

impl Replicated for SetPlacement {
    const KINDS: Kinds = &[(SET, FormatLevel::V0_8)];

    fn encode(&self, out: &mut impl Output) {
        self.write(SET, out);
    }

    fn decode(_: u8, input: &mut Input<'_>) -> Result<Self, Malformed> {
        let revision = input.varint()?;
        Ok(Self { revision, map: Bytes::copy_from_slice(std::mem::take(&mut input.0)) })
    }

    fn permission(&self) -> Permission<'_> {
        Permission::on_cluster(Action::Operate).or_a_node()
    }

    fn apply<V: View>(&self, session: &mut Session<'_, V>, _: Context<'_>) -> Applied<Self> {
        let stored = session.row(&keys::placement())?.as_deref().map(Self::of_row).transpose()?;
        if stored.map_or(0, |stored| stored.revision) + 1 != self.revision {
            return Ok(Done::refused(None, Refused::PlacementChanged));
        }
        let mut row = Vec::new();
        self.write(FORM, &mut row);
        session.fold(&row);
        session.set_row(keys::placement(), Some(row.into()));
        Ok(Done::accepted(None, self.revision))
    }
}
