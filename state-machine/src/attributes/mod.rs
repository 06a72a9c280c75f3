//! Attributes: names and values that programs keep with a log.
//!
//! They have a row of their own, so that an append neither reads nor writes them. The log's row has only their
//! version, so it changes whenever they do.

pub(crate) mod commands;

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;

use crate::{
    apply::Session,
    codec::{Input, Malformed, Output, put_sized, put_varint, sized},
    keys::{self, ATTRIBUTES, Key},
    limits::{LimitExceeded, check_attributes},
    outcome::LogDescription,
    types::{Incarnation, LogName},
    values::LogMeta,
    view::{View, ViewError},
};

/// Number of the row's form ([`crate::level`]).
const FORM: u8 = 1;

/// Values by name, within the limits. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attributes(Arc<BTreeMap<String, String>>);

/// The attributes of a copy's original.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Versioned {
    /// At least 1.
    pub version: u64,
    pub attributes: Attributes,
}

impl Attributes {
    /// # Errors
    /// [`LimitExceeded`] if there are too many, if they are too large, or if a name is empty.
    pub fn new(entries: BTreeMap<String, String>) -> Result<Self, LimitExceeded> {
        check_attributes(&entries)?;
        Ok(Self(Arc::new(entries)))
    }

    #[must_use]
    pub fn entries(&self) -> &BTreeMap<String, String> {
        &self.0
    }

    pub(crate) fn encode(&self, out: &mut impl Output) {
        put_varint(out, self.0.len() as u64);
        for (name, value) in self.entries() {
            put_sized(out, name.as_bytes());
            put_sized(out, value.as_bytes());
        }
    }

    pub(crate) fn read(input: &mut Input<'_>) -> Result<Self, Malformed> {
        let text = |input: &mut Input<'_>| {
            let text = std::str::from_utf8(sized(input)?).map(str::to_owned);
            text.map_err(|_| Malformed("text that is not UTF-8"))
        };
        let mut entries = BTreeMap::new();
        for _ in 0..input.varint()? {
            let (name, value) = (text(input)?, text(input)?);
            if entries.last_key_value().is_some_and(|(last, _)| *last >= name) {
                return Err(Malformed("attributes that are not sorted by name"));
            }
            entries.insert(name, value);
        }
        Self::new(entries).map_err(|_| Malformed("attributes beyond their limits"))
    }

    /// Reads the stored form.
    pub(crate) fn decode(row: &[u8]) -> Result<Self, Malformed> {
        let mut input = Input(row);
        input.version(FORM)?;
        let this = Self::read(&mut input)?;
        input.end().map(|()| this)
    }

    /// From the row of a log that has attributes.
    pub(crate) fn of_row(row: Option<Bytes>) -> Result<Self, ViewError> {
        let row = row.ok_or(Malformed("it is missing"));
        row.and_then(|row| Self::decode(&row)).map_err(ViewError::damaged("a row of attributes"))
    }
}

impl Versioned {
    /// Version 0 stands for none.
    pub(crate) fn encode(this: Option<&Self>, out: &mut impl Output) {
        put_varint(out, this.map_or(0, |this| this.version));
        if let Some(this) = this.filter(|this| this.version > 0) {
            this.attributes.encode(out);
        }
    }

    pub(crate) fn read(input: &mut Input<'_>) -> Result<Option<Self>, Malformed> {
        Ok(match input.varint()? {
            0 => None,
            version => Some(Self { version, attributes: Attributes::read(input)? }),
        })
    }
}

pub(crate) fn key(of: Incarnation) -> Key {
    keys::of_incarnation(ATTRIBUTES, of)
}

pub(crate) fn load<V: View>(
    session: &Session<'_, V>,
    log: &LogMeta,
) -> Result<Option<Versioned>, ViewError> {
    let version = log.attributes_version;
    if version == 0 {
        return Ok(None);
    }
    let attributes = Attributes::of_row(session.row(&key(log.incarnation))?)?;
    Ok(Some(Versioned { version, attributes }))
}

/// Whether the log was created as a partition of a topic.
pub(crate) fn is_partition<V: View>(
    session: &Session<'_, V>,
    log: &LogMeta,
) -> Result<bool, ViewError> {
    Ok(crate::topic::is_marked(load(session, log)?.as_ref().map(|found| &found.attributes)))
}

/// The same for a log that has attributes. It reads them once per session, because each append may ask.
pub(crate) fn has_mark<V: View>(
    session: &mut Session<'_, V>,
    of: Incarnation,
) -> Result<bool, ViewError> {
    if session.partitions.contains(&of) {
        return Ok(true);
    }
    let is_marked = crate::topic::is_marked(Some(&Attributes::of_row(session.row(&key(of))?)?));
    session.partitions.extend(is_marked.then_some(of));
    Ok(is_marked)
}

/// The number of partitions, if the log is partition 0 of several. Otherwise 0.
pub(crate) fn partitions<V: View>(
    session: &Session<'_, V>,
    name: &str,
    log: &LogMeta,
) -> Result<u32, ViewError> {
    if !crate::topic::is_name(name) {
        return Ok(0);
    }
    Ok(load(session, log)?.map_or(0, |found| crate::topic::partitions(&found.attributes)))
}

/// Gives a log these attributes unless it has them, and adds a change to the digest. The caller stores the log.
pub(crate) fn store<V: View>(
    session: &mut Session<'_, V>,
    log: &mut LogMeta,
    new: Option<&Versioned>,
) -> Result<(), ViewError> {
    if load(session, log)?.as_ref() == new {
        return Ok(());
    }
    let row = new.map(|new| {
        assert!(new.version > 0, "only a log without attributes has version 0");
        let mut row = vec![FORM];
        new.attributes.encode(&mut row);
        Bytes::from(row)
    });
    session.fold(row.as_deref().unwrap_or(&[0]));
    session.set_row(key(log.incarnation), row);
    session.partitions.remove(&log.incarnation);
    log.attributes_version = new.map_or(0, |new| new.version);
    log.savings.in_topic = log.savings.total_bytes > 0
        && new.is_some_and(|new| crate::topic::is_part(&new.attributes));
    Ok(())
}

/// The log with its attributes, for the answer to a command.
pub(crate) fn describe<V: View>(
    session: &Session<'_, V>,
    name: &LogName,
    log: &LogMeta,
) -> Result<LogDescription, ViewError> {
    let attributes = load(session, log)?.map(|found| found.attributes);
    Ok(LogDescription { attributes, ..log.describe(name.clone()) })
}
