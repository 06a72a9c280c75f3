//! Where a request has repeated fields, and how much memory their elements take.

use super::{Undecoded, fields};

/// A vector that is not empty has space for at least this many elements.
const LEAST_CAPACITY: usize = 4;

/// The fields of a message that are repeated, or contain a repeated field.
pub(crate) type Shape = &'static [Field];

pub(crate) struct Field {
    pub(super) number: u32,
    /// Such as `AppendPart.records`.
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    pub(super) inner: Shape,
}

pub(super) enum Kind {
    Single,
    /// Each element takes this many bytes.
    List(usize),
    /// A list of numbers, which may be packed.
    Numbers,
}

/// The request of an RPC. `build_shapes.rs` implements this for all of them.
pub(crate) trait Shaped: prost::Message + Default + 'static {
    const SHAPE: Shape;
}

include!(concat!(env!("OUT_DIR"), "/shapes.rs"));

/// The memory that the elements of a request may still take.
pub(super) struct Budget {
    left_bytes: usize,
    /// A field that will not be decoded with the others.
    exempt: Option<&'static str>,
}

impl Budget {
    pub(super) fn new(bytes: usize) -> Self {
        Self { left_bytes: bytes, exempt: None }
    }

    pub(super) fn except(self, field: &'static str) -> Self {
        Self { exempt: Some(field), ..self }
    }

    /// A malformed message is an error too, because prost may decode much of it before it fails.
    pub(super) fn charge(&mut self, shape: Shape, mut message: &[u8]) -> Result<(), Undecoded> {
        // The elements of a list are normally adjacent. If they are not, this only overestimates.
        let mut previous = None;
        let mut earlier = 0;
        while let Some(found) = fields::next(&mut message)? {
            let field = shape.iter().find(|field| field.number == found.number);
            let Some(field) = field.filter(|field| Some(field.name) != self.exempt) else {
                continue;
            };
            earlier = if previous == Some(field.number) { earlier + 1 } else { 0 };
            previous = Some(field.number);
            let bytes = match field.kind {
                Kind::Single => 0,
                Kind::List(each) if earlier == 0 => LEAST_CAPACITY * each,
                Kind::List(_) if earlier < LEAST_CAPACITY => 0,
                Kind::List(each) => each,
                Kind::Numbers => size_of::<u64>() * found.content.map_or(1, <[u8]>::len),
            };
            self.left_bytes =
                self.left_bytes.checked_sub(bytes).ok_or(Undecoded::TooHeavy(field.name))?;
            if let Some(content) = found.content.filter(|_| !field.inner.is_empty()) {
                self.charge(field.inner, content)?;
            }
        }
        Ok(())
    }
}
