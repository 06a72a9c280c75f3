//! Decides whether an append travels packed or plain.
//!
//! The layers above keep the plain batch. They may offer a packed form in addition
//! ([`Batch::sent_as`](crate::Batch::sent_as)); only one of the two is sent.

use bytes::Bytes;
use quorate_packing::pack;
use quorate_proto::{
    rpc::AnyRequest,
    v1::{self as wire, AppendPart},
};

#[derive(Clone, Copy, Debug)]
pub(super) struct Packer {
    enabled: bool,
}

impl Packer {
    pub(super) fn new(enabled: bool) -> Self {
        Self { enabled }
    }

    /// Leaves each part with one form of its batch.
    fn choose_forms(self, parts: &mut [AppendPart]) {
        for part in parts.iter_mut().filter(|part| !part.batch.is_empty()) {
            let offered = part.packed.take();
            if !self.enabled || is_for_table(part) {
                continue;
            }
            part.packed = offered.or_else(|| pack(&part.batch).map(wire::Packed::from));
            if part.packed.is_some() {
                part.batch = Bytes::new();
            }
        }
    }

    /// The same for the batches of any request.
    pub(super) fn choose_forms_in(self, request: &mut AnyRequest) {
        match request {
            AnyRequest::Append(append)
            | AnyRequest::AppendStream(wire::AppendStreamRequest {
                append: Some(append), ..
            }) => {
                self.choose_forms(append.part.as_mut_slice());
            }
            AnyRequest::AppendMulti(append) => self.choose_forms(&mut append.parts),
            _ => {}
        }
    }
}

/// Tables are stored plain, so packing would only cost both sides time.
fn is_for_table(part: &AppendPart) -> bool {
    part.conditions
        .as_ref()
        .is_some_and(|conditions| conditions.table || !conditions.keys.is_empty())
}

#[cfg(test)]
mod tests;
