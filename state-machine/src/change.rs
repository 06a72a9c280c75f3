//! The writes of apply that matter to caches of recent state.

use crate::{
    keys::{BATCH, CURSOR, JOINT_STEP, LOG, RETRIES, TERM, parse_log, parse_term},
    outcome::LogDescription,
    read::StoredBatch,
    types::{Incarnation, LogIndex, LogName, Term},
    values::LogMeta,
    view::Write,
};

/// A change of something that readers ask for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// A batch was stored.
    Batch(Incarnation, StoredBatch),
    /// A log was created or changed, and is now like this.
    Log(LogDescription),
    /// The log with this name was deleted.
    Gone(LogName),
    /// A term began with this entry.
    Term(LogIndex, Term),
}

impl Change {
    /// The change that a write makes, if readers ask for it. Copies no batch.
    ///
    /// # Panics
    /// If apply did not make the write.
    #[must_use]
    pub fn of(write: &Write) -> Option<Self> {
        const OURS: &str = "apply writes rows in the form that it reads";
        let name = |key: &[u8]| LogName::new(parse_log(key).expect(OURS)).expect(OURS);
        match write {
            Write::Put(key, value) => match *key.first()? {
                BATCH => StoredBatch::of_write(write).map(|(log, batch)| Self::Batch(log, batch)),
                LOG => Some(Self::Log(LogMeta::decode(value).expect(OURS).describe(name(key)))),
                TERM => {
                    let term = u64::from_be_bytes(value.as_ref().try_into().expect(OURS));
                    Some(Self::Term(parse_term(key).expect(OURS), Term(term)))
                }
                _ => None,
            },
            Write::Delete(key) if key.first() == Some(&LOG) => Some(Self::Gone(name(key))),
            Write::Delete(_) | Write::DeleteRange(..) | Write::Trim(_) => None,
        }
    }
}

/// A log whose row, cursors or ties a write changes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Touched {
    Log(LogName),
    CursorsOf(Incarnation),
}

impl Touched {
    /// `None` for other writes. Batches and deleted ranges never change without their log's row.
    #[must_use]
    pub fn by(write: &Write) -> Option<Self> {
        let (Write::Put(key, _) | Write::Delete(key)) = write else { return None };
        match key.split_first()? {
            (&LOG, _) => LogName::new(parse_log(key).ok()?).ok().map(Self::Log),
            (&(CURSOR | JOINT_STEP | RETRIES), rest) => {
                Some(Self::CursorsOf(Incarnation(u64::from_be_bytes(*rest.first_chunk()?))))
            }
            _ => None,
        }
    }
}
