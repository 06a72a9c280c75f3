//! The versions of one key, and writes that replace them.

use std::time::Duration;

use bytes::Bytes;

use super::context::{CONTEXT_HEADER, Context, DraftId};
use crate::{
    append::IntoBatch,
    batch::{Batch, BatchBuilder, Record},
    errors::{Error, Result},
};

/// A version of a key that no write has replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Sibling {
    /// The site whose log has it.
    pub site: String,
    /// Its offset in that log.
    pub offset: u64,
    /// That site's time when it was appended, in milliseconds since the Unix epoch.
    pub timestamp_ms: u64,
    /// `None` for a deletion.
    pub value: Option<Bytes>,
}

/// What a view had for one key; from [`View::get`](super::View::get). Pass it to the write that replaces it.
#[derive(Clone, Debug)]
pub struct Seen {
    pub(super) view: String,
    pub(super) key: Bytes,
    pub(super) siblings: Vec<Sibling>,
    pub(super) context: Context,
    pub(super) age: Option<Duration>,
}

impl Seen {
    /// Returns the concurrent versions, deletions included, sorted by timestamp, site and offset.
    #[must_use]
    pub fn siblings(&self) -> &[Sibling] {
        &self.siblings
    }

    /// Returns the value of the last sibling (last write wins), or `None` if it is a deletion or there is none. A wrong
    /// clock can only choose among concurrent writes.
    #[must_use]
    pub fn last(&self) -> Option<&Bytes> {
        self.siblings.last()?.value.as_ref()
    }

    /// Returns the result of `merge` for the siblings' values, in their order and without deletions.
    pub fn merge<T>(&self, merge: impl FnOnce(Vec<&[u8]>) -> T) -> T {
        merge(self.siblings.iter().filter_map(|sibling| sibling.value.as_deref()).collect())
    }

    /// Returns the view's [age](super::View::age) at the time of the read.
    #[must_use]
    pub fn age(&self) -> Option<Duration> {
        self.age
    }

    /// Builds a write that replaces these siblings, without sending it. A `value` of `None` deletes the key.
    #[must_use]
    pub fn draft(&self, value: Option<Bytes>) -> Draft {
        let context = Context { id: Some(DraftId::random()), ..self.context.clone() };
        Draft { key: self.key.clone(), value, context: context.to_string() }
    }
}

/// A write that has not been sent. Append it to the [log of your site](super::View::own_log), usually through an outbox.
///
/// A view shows it only after it is delivered, so two drafts from the same [`Seen`] become siblings. To edit a key again
/// while offline, keep the draft (store its fields to survive a restart) and [revise](Self::revise) it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Draft {
    /// The key.
    pub key: Bytes,
    /// `None` for a deletion.
    pub value: Option<Bytes>,
    /// The value of the header [`CONTEXT_HEADER`].
    pub context: String,
}

impl Draft {
    /// Builds a write that replaces this draft and everything that it replaces. Append it to the same log, after this
    /// one; otherwise the two become siblings.
    ///
    /// # Errors
    /// [`Invalid`](crate::ErrorKind::Invalid) if `context` is not that of a draft.
    pub fn revise(&self, value: Option<Bytes>) -> Result<Self> {
        let earlier = Context::parse(self.context.as_bytes()).filter(|c| c.id.is_some());
        let earlier = earlier.ok_or_else(|| Error::invalid("only a draft can be revised"))?;
        let context = Context { id: Some(DraftId::random()), after: earlier.id, ..earlier };
        Ok(Self { key: self.key.clone(), value, context: context.to_string() })
    }
}

impl IntoBatch for Draft {
    fn into_batch(self) -> Result<Batch> {
        let headers = vec![(CONTEXT_HEADER.to_owned(), self.context.into())];
        let mut batch = BatchBuilder::new();
        match self.value {
            Some(value) => batch.push(Record { value, key: Some(self.key), headers })?,
            None => batch.push_deletion_with_headers(self.key, headers)?,
        }
        batch.build()
    }
}
