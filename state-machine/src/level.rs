//! Format levels: what the entries and the stored rows of a group may contain.
//!
//! Replicas with different builds apply the same entries and must get the same state. So nothing
//! new may appear in an entry or a row until every member of the group can apply it. The group's
//! level defines what may appear. It is part of the replicated state, and only
//! [`crate::command::RaiseLevel`] raises it. Each command lists its kinds with the levels that
//! introduced them, and [`SINCE`] lists all other forms.
//!
//! Rules for a new form:
//! - It gets a new number. A known number never gets a new option or meaning: all builds that know
//!   the number decode its bytes, and must get the same outcome.
//! - Code that decides outcomes in a new way checks the group's level first.
//! - A released level is frozen. The next form belongs to the next level.
//!
//! A build that meets a number higher than those it knows stops before it records anything
//! ([`Newer`]). In a group of a lower level, a form of a higher one is refused exactly as older
//! builds refuse it, with the same digest.

use std::fmt;

use crate::codec::Malformed;

/// A format level. Groups start at the first. No release has used the numbers between the named levels.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FormatLevel(pub u32);

impl FormatLevel {
    /// The level of release 0.1.0.
    pub const FIRST: Self = Self(1);
    /// The level of release 0.7.0. It adds the group's clock, the end and the eviction of producers, records that
    /// delete their key, principals, retention, and cursors.
    pub const V0_7: Self = Self(7);
    /// The level of release 0.8.0. It adds seals, queues, dead letters, copies and archives, mirrors, tables, what
    /// Kafka's protocol needs, splits, and placement.
    pub const V0_8: Self = Self(13);
    /// The level of release 0.9.0. It adds rows that expire, compacted topics, packed batches, lineages, and ties.
    pub const V0_9: Self = Self(14);
    /// The level of release 0.10.0. It adds the agreed clock, schedules, large records, sponsors, logins, and pages of
    /// retries.
    pub const V0_10: Self = Self(15);
    /// The level of release 0.11.0.
    pub const V0_11: Self = Self(16);

    /// The lowest at which a group serves calls. A group below it only applies its entries and raises its level.
    pub const FLOOR: Self = Self::V0_10;
    /// The highest that this build can apply.
    pub const HIGHEST: Self = Self::V0_11;

    /// The first version that can apply it; `None` if this build does not know the level.
    #[must_use]
    pub fn version(self) -> Option<&'static str> {
        match self {
            Self::FIRST => Some("0.1.0"),
            Self::V0_7 => Some("0.7.0"),
            Self::V0_8 => Some("0.8.0"),
            Self::V0_9 => Some("0.9.0"),
            Self::V0_10 => Some("0.10.0"),
            Self::V0_11 => Some("0.11.0"),
            _ => None,
        }
    }
}

const _: () = assert!(FormatLevel::FLOOR.0 <= FormatLevel::HIGHEST.0);

/// Why a group can't be at a level between the named ones: this build lacks the rules of such a level.
pub(crate) const UNRELEASED: Malformed = Malformed("a format level that no release has used");

impl Default for FormatLevel {
    fn default() -> Self {
        Self::FIRST
    }
}

impl fmt::Display for FormatLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Kinds of data. The first byte of each is the number of its form.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// An entry's version.
    Entry,
    /// A command's kind.
    Command,
    /// The row of a group.
    Group,
    /// The row of a log.
    Log,
    /// The row of a log's attributes.
    Attributes,
    /// The row of a producer.
    Producer,
    /// A producer's older appends.
    Chunk,
    /// A digest mark.
    Mark,
    /// The stored part of an append.
    Part,
    /// A record. Its numbers are those of its fields, and they are checked where a batch enters.
    Record,
    /// The row of a principal.
    Principal,
    /// The row about the table of principals.
    Access,
    /// The row of a cursor.
    Cursor,
    /// The row about the cursors of a log.
    Cursors,
    /// The row about a cursor's pages of retries.
    Retries,
    /// The row about archives.
    Archives,
    /// The row about links, and the rows of their forks and lanes.
    Links,
    /// A row of a table.
    Row,
    /// The row about the latest atomic step across routing keys.
    JointStep,
    /// The row with the placement map.
    Placement,
    /// The rows about ties between logs.
    Ties,
    /// The list of placeholders.
    Placeholders,
}

/// Every form except the kinds of commands, by its number, with the level that introduced it.
pub const SINCE: &[(Form, u8, FormatLevel)] = &[
    (Form::Entry, 1, FormatLevel::FIRST),
    // With the leader's tenure.
    (Form::Entry, 2, FormatLevel::V0_7),
    // With an agreed time.
    (Form::Entry, 3, FormatLevel::V0_10),
    (Form::Group, 1, FormatLevel::FIRST),
    // Begins with the level and the version that it needs, like the rows of all later levels.
    (Form::Group, 2, FormatLevel::V0_7),
    (Form::Log, 1, FormatLevel::FIRST),
    (Form::Log, 2, FormatLevel::FIRST), // with a read level
    (Form::Log, 3, FormatLevel::V0_7),  // with any of several additions
    (Form::Log, 4, FormatLevel::V0_7),  // with an owner
    (Form::Log, 5, FormatLevel::V0_8),  // 3, with retention that trims acknowledged records
    (Form::Log, 6, FormatLevel::V0_8),  // 4, with such retention
    (Form::Log, 7, FormatLevel::V0_8),  // what concerns copies and archives, then another form
    (Form::Log, 8, FormatLevel::V0_8),  // what concerns other sites, then another form
    (Form::Log, 9, FormatLevel::V0_8),  // a table's totals, then another form
    (Form::Log, 11, FormatLevel::V0_8), // the version of its attributes, then another form
    (Form::Attributes, 1, FormatLevel::V0_8),
    (Form::Log, 10, FormatLevel::V0_8), // the index of record times, then another form
    (Form::Producer, 1, FormatLevel::FIRST),
    (Form::Producer, 2, FormatLevel::V0_8), // counts records
    (Form::Chunk, 1, FormatLevel::FIRST),
    (Form::Mark, 1, FormatLevel::FIRST),
    (Form::Part, 1, FormatLevel::FIRST),
    (Form::Part, 2, FormatLevel::V0_8), // counts records, or has their fields 5 or 6
    (Form::Record, 1, FormatLevel::FIRST), // value
    (Form::Record, 2, FormatLevel::FIRST), // key
    (Form::Record, 3, FormatLevel::FIRST), // headers
    (Form::Record, 4, FormatLevel::V0_7), // deletes its key
    (Form::Record, 5, FormatLevel::V0_8), // timestamp
    (Form::Record, 6, FormatLevel::V0_8), // null value, also in headers
    (Form::Principal, 1, FormatLevel::V0_7),
    (Form::Principal, 2, FormatLevel::V0_7), // with a limit on what it stores
    (Form::Principal, 3, FormatLevel::V0_8), // with the action `replicate`
    (Form::Principal, 4, FormatLevel::V0_8), // with the action `delegate`
    (Form::Principal, 5, FormatLevel::V0_9), // with a rule about a topic, or the action `view`
    (Form::Principal, 6, FormatLevel::V0_9), // with revoked certificates, or a token's time of issue
    (Form::Principal, 7, FormatLevel::V0_10), // with a sponsor, the action `own`, or a prefix `NAME-*`
    (Form::Principal, 8, FormatLevel::V0_10), // with logins
    (Form::Principal, 9, FormatLevel::V0_11), // with a certificate that is revoked under any name
    (Form::Access, 1, FormatLevel::V0_7),
    (Form::Cursor, 1, FormatLevel::V0_7),
    (Form::Cursor, 2, FormatLevel::V0_8), // with states that were stored without records
    (Form::Cursor, 3, FormatLevel::V0_8), // with dead letters
    (Form::Cursor, 4, FormatLevel::V0_8), // with a commit
    (Form::Cursor, 5, FormatLevel::V0_10), // its worker reads compacted records, then another form
    (Form::Cursor, 6, FormatLevel::V0_11), // its owner, then another form
    (Form::Cursors, 1, FormatLevel::V0_7),
    (Form::Cursors, 2, FormatLevel::V0_10), // with the lease of a lock whose cursor was deleted
    (Form::Archives, 1, FormatLevel::V0_8),
    (Form::Archives, 2, FormatLevel::V0_9), // with partial topics
    (Form::Archives, 3, FormatLevel::V0_10), // with a fingerprint
    (Form::Archives, 4, FormatLevel::V0_10), // with missing groups
    (Form::Links, 1, FormatLevel::V0_8),
    (Form::Links, 2, FormatLevel::V0_9), // with a topic's pattern
    (Form::Row, 1, FormatLevel::V0_8),
    (Form::Log, 12, FormatLevel::V0_9), // 9, for a table whose rows expire
    (Form::Part, 3, FormatLevel::V0_9), // its records have field 7
    (Form::Record, 7, FormatLevel::V0_9), // time to live
    (Form::JointStep, 1, FormatLevel::V0_8),
    (Form::Placement, 1, FormatLevel::V0_8),
    (Form::Ties, 1, FormatLevel::V0_9),
    (Form::Log, 13, FormatLevel::V0_9), // its lineage, then another form
    (Form::Log, 14, FormatLevel::V0_9), // its savings, then another form
    (Form::Part, 4, FormatLevel::V0_9), // packed, or with a sent size
    (Form::Log, 15, FormatLevel::V0_10), // how it ages, then another form
    (Form::Placeholders, 1, FormatLevel::V0_10),
    (Form::Row, 2, FormatLevel::V0_10), // only its head
    (Form::Retries, 1, FormatLevel::V0_10),
    (Form::Log, 16, FormatLevel::V0_10), // 12, for a schedule
    (Form::Part, 5, FormatLevel::V0_10), // with a record of more than 1 MiB
];

/// The meaning of a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Found {
    /// A form, introduced by this level.
    Since(FormatLevel),
    /// A form of a later build.
    Later,
    /// Nothing, in any build: the bytes are damaged.
    Never,
}

/// Looks a number up.
#[must_use]
pub fn find(form: Form, number: u8) -> Found {
    match form {
        Form::Command => search(crate::command::KINDS.iter().copied().flatten().copied(), number),
        _ => search(
            SINCE.iter().filter(|(of, ..)| *of == form).map(|(_, known, level)| (*known, *level)),
            number,
        ),
    }
}

fn search(mut forms: impl Iterator<Item = (u8, FormatLevel)> + Clone, number: u8) -> Found {
    match forms.clone().find(|(known, _)| *known == number) {
        Some((_, level)) => Found::Since(level),
        // Numbers are assigned in order.
        None if forms.all(|(known, _)| known < number) => Found::Later,
        None => Found::Never,
    }
}

/// Something that a later build wrote. It is neither damage nor an outcome: this build can't know
/// how the other replicas apply it, so it has to stop.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{what} was written by a newer version; install at least {install}")]
pub struct Newer {
    /// What it is.
    pub what: String,
    /// The first version that knows it.
    pub install: String,
}

impl Newer {
    /// For data that doesn't name the version that it needs.
    pub(crate) fn unnamed(what: impl Into<String>) -> Self {
        Self { what: what.into(), install: "the version that the other nodes run".to_owned() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        access::{AccessMeta, Principal},
        cursor::{Cursor, Summary},
        entry, producers, values,
    };

    /// Whether this build reads the form. What follows the first byte is wrong on purpose: only a
    /// form that is not known is refused for its first byte.
    fn is_read(form: Form, number: u8) -> bool {
        const UNKNOWN: [&str; 2] = [
            "a format version this build does not know",
            "a kind of command this build does not know",
        ];
        let bytes = [number];
        let why = match form {
            Form::Entry => {
                entry::EntryView::parse(&bytes.to_vec().into()).err().map(|why| match why {
                    entry::EntryError::Version(_) => UNKNOWN[0].to_owned(),
                    other => other.to_string(),
                })
            }
            Form::Command => {
                let entry = bytes.to_vec().into();
                entry::CommandView::decode(&entry, &entry).err().map(|why| why.to_string())
            }
            Form::Group => values::GroupMeta::decode(&bytes).err().map(|why| why.to_string()),
            Form::Log => values::LogMeta::decode(&bytes).err().map(|why| why.to_string()),
            Form::Attributes => {
                crate::attributes::Attributes::decode(&bytes).err().map(|why| why.to_string())
            }
            Form::Producer => producers::Head::decode(&bytes).err().map(|why| why.to_string()),
            Form::Chunk => producers::decode_chunk(&bytes).err().map(|why| why.to_string()),
            Form::Mark => values::DigestMark::decode(&bytes).err().map(|why| why.to_string()),
            Form::Part => entry::PartHeader::parse(&bytes).err().map(|why| why.to_string()),
            Form::Principal => Principal::decode(&bytes).err().map(|why| why.to_string()),
            Form::Access => AccessMeta::decode(&bytes).err().map(|why| why.to_string()),
            Form::Cursor => Cursor::decode(&bytes).err().map(|why| why.to_string()),
            Form::Cursors => Summary::decode(&bytes).err().map(|why| why.to_string()),
            Form::Archives => {
                crate::archive::row::decode(Some(&bytes)).err().map(|why| why.to_string())
            }
            Form::Links => crate::mirror::Link::decode_all(&bytes).err().map(|why| why.to_string()),
            Form::Row => crate::table::head::RowHead::decode(&bytes.to_vec().into(), &[], false)
                .err()
                .map(|why| why.to_string()),
            Form::JointStep => {
                match crate::split::joint::refusal(Some(&bytes), &Default::default()) {
                    Err(crate::view::ViewError::Corrupt { why, .. }) => Some(why),
                    _ => None,
                }
            }
            Form::Placement => match crate::command::SetPlacement::of_row(&bytes) {
                Err(crate::view::ViewError::Corrupt { why, .. }) => Some(why),
                _ => None,
            },
            Form::Ties => crate::split::ties::decode(Some(&bytes)).err().map(|why| why.to_string()),
            Form::Placeholders => match crate::lost::decode(Some(&bytes)) {
                Err(crate::view::ViewError::Corrupt { why, .. }) => Some(why),
                _ => None,
            },
            Form::Retries => {
                crate::cursor::retries::Totals::decode(&bytes).err().map(|why| why.to_string())
            }
            Form::Record => return reads_field(number),
        };
        why.is_none_or(|why| !UNKNOWN.contains(&why.as_str()))
    }

    /// Whether a record may have this field, in one of the forms that fields have.
    fn reads_field(number: u8) -> bool {
        // Further ones have tags of two bytes.
        let one_byte = 1..=15;
        one_byte.contains(&number)
            && [vec![number << 3 | 2, 0], vec![number << 3, 1]].into_iter().any(|field| {
                let batch = [vec![0x0a, 2], field].concat();
                let record = crate::batch::records(&batch).next().expect("there is one");
                !record.is_err_and(|why| why.to_string().contains("an unknown field"))
            })
    }

    /// Fails when a form was added to the code and not to the table, or the other way round.
    #[test]
    fn the_table_lists_what_this_build_reads() {
        use Form::{
            Access, Archives, Attributes, Chunk, Command, Cursor, Cursors, Entry, Group, Links,
            Log, Mark, Part, Principal, Producer, Record, Row,
        };
        for form in [
            Entry,
            Command,
            Group,
            Log,
            Producer,
            Chunk,
            Mark,
            Part,
            Record,
            Principal,
            Access,
            Cursor,
            Cursors,
            Archives,
            Links,
            Row,
            Attributes,
            Form::JointStep,
            Form::Placement,
            Form::Ties,
            Form::Placeholders,
            Form::Retries,
        ] {
            for number in 0..=u8::MAX {
                let listed = matches!(find(form, number), Found::Since(_));
                assert_eq!(is_read(form, number), listed, "{form:?} {number}");
            }
        }
        assert!(SINCE.iter().all(|(.., level)| *level <= FormatLevel::HIGHEST));
        assert_eq!(find(Command, 0), Found::Never);
        assert_eq!(find(Command, 200), Found::Later);
    }

    /// Released kinds keep their levels, and no two commands share a kind.
    #[test]
    fn kinds_are_numbered_in_order_and_keep_their_levels() {
        let mut kinds = crate::command::KINDS.concat();
        kinds.sort_unstable();
        assert!(kinds.iter().zip(1..).all(|((kind, _), expected)| *kind == expected), "{kinds:?}");
        let levels: Vec<_> = kinds.iter().map(|(_, level)| level.0).collect();
        assert!(levels.is_sorted() && levels.last() <= Some(&FormatLevel::HIGHEST.0), "{kinds:?}");
        let counts = [1, 7, 13].map(|level| levels.iter().filter(|of| **of == level).count());
        assert_eq!(counts, [7, 15, 27]);
    }

    #[test]
    fn every_level_names_the_version_that_brought_it() {
        let numbers = 0..=FormatLevel::HIGHEST.0 + 1;
        let named: Vec<_> = numbers.filter(|n| FormatLevel(*n).version().is_some()).collect();
        assert_eq!(named, [1, 7, 13, 14, 15, 16]);
        // Otherwise a message would ask people to install a version that they already run.
        let numbers = |version: &str| -> Vec<u32> {
            version.split('.').map(|n| n.parse().expect("a number")).collect()
        };
        let newest = FormatLevel::HIGHEST.version().expect("the highest level has a name");
        assert!(numbers(env!("CARGO_PKG_VERSION")) >= numbers(newest));
    }
}
