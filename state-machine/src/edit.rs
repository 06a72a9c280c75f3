//! What a change does to one limit of a set, such as a log's retention.

use crate::codec::{Input, Malformed, Output, put_varint};

/// What a change does to one limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Edit {
    /// The change doesn't name the limit.
    #[default]
    Keep,
    /// The limit gets this value.
    Set(u64),
    /// The limit is removed, or gets its default.
    Unset,
}

impl Edit {
    /// The limit after the change.
    #[must_use]
    pub fn applied_to(self, limit: Option<u64>) -> Option<u64> {
        match self {
            Self::Keep => limit,
            Self::Set(value) => Some(value),
            Self::Unset => None,
        }
    }

    /// Whether the change doesn't name a limit that has the value `limit`.
    pub(crate) fn leaves_out(self, limit: Option<u64>) -> bool {
        self == Self::Keep && limit.is_some()
    }

    pub(crate) fn encode(self, out: &mut impl Output) {
        match self {
            Self::Keep => out.push(0),
            Self::Set(value) => {
                out.push(1);
                put_varint(out, value);
            }
            Self::Unset => out.push(2),
        }
    }

    pub(crate) fn read(input: &mut Input<'_>) -> Result<Self, Malformed> {
        match input.u8()? {
            0 => Ok(Self::Keep),
            1 => Ok(Self::Set(input.varint()?)),
            2 => Ok(Self::Unset),
            _ => Err(Malformed("a limit is neither kept, set nor unset")),
        }
    }
}
