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

/// A format level. Groups start at the first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FormatLevel(pub u32);

impl FormatLevel {
    /// The level of the first release.
    pub const FIRST: Self = Self(1);
    /// Adds the end of producers, eviction of those that have been idle longest, the group's clock,
    /// and records that delete their key.
    pub const PRODUCERS: Self = Self(2);
    /// Principals: writes are checked against a table of permissions.
    pub const ACCESS: Self = Self(3);
    /// Retention trims old records automatically, and batches have the time of the group's clock.
    pub const RETENTION: Self = Self(4);
    /// Cursors, and limits on what principals store.
    pub const CURSORS: Self = Self(5);
    /// Records that no worker has tried don't count as delivered, and a last delivery is made alone.
    pub const DELIVERIES: Self = Self(6);
    /// A clock that catches up makes no record older, and trimmed records stay with the worker that has them.
    pub const LOSSES: Self = Self(7);
    /// Only administrators switch enforcement or raise limits; seals; a cursor's state never goes back;
    /// retention can trim acknowledged records; cursors count dead letters.
    pub const SEALS: Self = Self(8);
    /// Copies of logs; archivers' reports and cursors; reads from an archive.
    pub const COPIES: Self = Self(9);
    /// Links and mirrors; the action `replicate`; cursors that only record a writer's progress.
    pub const MIRRORS: Self = Self(10);
    /// Tables.
    pub const TABLES: Self = Self(11);
    /// What Kafka's protocol needs: records' own timestamps and null values, producers that count records, attributes
    /// of logs, and committed cursors.
    pub const KAFKA: Self = Self(12);
    /// Groups can be split, and placed on some of the nodes.
    pub const SPLITS: Self = Self(13);
    /// Everything that version 0.9.0 adds; `docs/reference/format-levels.md` lists it.
    pub const SAFEGUARDS: Self = Self(14);
    /// Everything that version 0.10.0 adds; `docs/reference/format-levels.md` lists it.
    pub const SERVICE: Self = Self(15);
    /// The highest that this build can apply.
    pub const HIGHEST: Self = Self::SERVICE;

    /// The first version that can apply it; `None` if this build does not know the level.
    #[must_use]
    pub fn version(self) -> Option<&'static str> {
        match self {
            Self::FIRST => Some("0.1.0"),
            Self::PRODUCERS => Some("0.2.0"),
            Self::ACCESS => Some("0.3.0"),
            Self::RETENTION => Some("0.4.0"),
            Self::CURSORS => Some("0.5.0"),
            Self::DELIVERIES => Some("0.6.0"),
            Self::LOSSES => Some("0.7.0"),
            Self::SEALS
            | Self::COPIES
            | Self::MIRRORS
            | Self::TABLES
            | Self::KAFKA
            | Self::SPLITS => Some("0.8.0"),
            Self::SAFEGUARDS => Some("0.9.0"),
            Self::SERVICE => Some("0.10.0"),
            _ => None,
        }
    }
}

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
    (Form::Entry, 2, FormatLevel::PRODUCERS),
    // With an agreed time.
    (Form::Entry, 3, FormatLevel::SERVICE),
    (Form::Group, 1, FormatLevel::FIRST),
    // Begins with the level and the version that it needs, like the rows of all later levels.
    (Form::Group, 2, FormatLevel::PRODUCERS),
    (Form::Log, 1, FormatLevel::FIRST),
    (Form::Log, 2, FormatLevel::FIRST),     // with a read level
    (Form::Log, 3, FormatLevel::RETENTION), // with any of several additions
    (Form::Log, 4, FormatLevel::CURSORS),   // with an owner
    (Form::Log, 5, FormatLevel::SEALS),     // 3, with retention that trims acknowledged records
    (Form::Log, 6, FormatLevel::SEALS),     // 4, with such retention
    (Form::Log, 7, FormatLevel::COPIES),    // what concerns copies and archives, then another form
    (Form::Log, 8, FormatLevel::MIRRORS),   // what concerns other sites, then another form
    (Form::Log, 9, FormatLevel::TABLES),    // a table's totals, then another form
    (Form::Log, 11, FormatLevel::KAFKA),    // the version of its attributes, then another form
    (Form::Attributes, 1, FormatLevel::KAFKA),
    (Form::Log, 10, FormatLevel::KAFKA), // the index of record times, then another form
    (Form::Producer, 1, FormatLevel::FIRST),
    (Form::Producer, 2, FormatLevel::KAFKA), // counts records
    (Form::Chunk, 1, FormatLevel::FIRST),
    (Form::Mark, 1, FormatLevel::FIRST),
    (Form::Part, 1, FormatLevel::FIRST),
    (Form::Part, 2, FormatLevel::KAFKA), // counts records, or has their fields 5 or 6
    (Form::Record, 1, FormatLevel::FIRST), // value
    (Form::Record, 2, FormatLevel::FIRST), // key
    (Form::Record, 3, FormatLevel::FIRST), // headers
    (Form::Record, 4, FormatLevel::PRODUCERS), // deletes its key
    (Form::Record, 5, FormatLevel::KAFKA), // timestamp
    (Form::Record, 6, FormatLevel::KAFKA), // null value, also in headers
    (Form::Principal, 1, FormatLevel::ACCESS),
    (Form::Principal, 2, FormatLevel::CURSORS), // with a limit on what it stores
    (Form::Principal, 3, FormatLevel::MIRRORS), // with the action `replicate`
    (Form::Principal, 4, FormatLevel::KAFKA),   // with the action `delegate`
    (Form::Principal, 5, FormatLevel::SAFEGUARDS), // with a rule about a topic, or the action `view`
    (Form::Principal, 6, FormatLevel::SAFEGUARDS), // with revoked certificates, or a token's time of issue
    (Form::Principal, 7, FormatLevel::SERVICE), // with a sponsor, the action `own`, or a prefix `NAME-*`
    (Form::Principal, 8, FormatLevel::SERVICE), // with logins
    (Form::Access, 1, FormatLevel::ACCESS),
    (Form::Cursor, 1, FormatLevel::CURSORS),
    (Form::Cursor, 2, FormatLevel::SEALS), // with states that were stored without records
    (Form::Cursor, 3, FormatLevel::SEALS), // with dead letters
    (Form::Cursor, 4, FormatLevel::KAFKA), // with a commit
    (Form::Cursor, 5, FormatLevel::SERVICE), // its worker reads compacted records, then another form
    (Form::Cursors, 1, FormatLevel::CURSORS),
    (Form::Cursors, 2, FormatLevel::SERVICE), // with the lease of a lock whose cursor was deleted
    (Form::Archives, 1, FormatLevel::COPIES),
    (Form::Archives, 2, FormatLevel::SAFEGUARDS), // with partial topics
    (Form::Archives, 3, FormatLevel::SERVICE),    // with a fingerprint
    (Form::Archives, 4, FormatLevel::SERVICE),    // with missing groups
    (Form::Links, 1, FormatLevel::MIRRORS),
    (Form::Links, 2, FormatLevel::SAFEGUARDS), // with a topic's pattern
    (Form::Row, 1, FormatLevel::TABLES),
    (Form::Log, 12, FormatLevel::SAFEGUARDS), // 9, for a table whose rows expire
    (Form::Part, 3, FormatLevel::SAFEGUARDS), // its records have field 7
    (Form::Record, 7, FormatLevel::SAFEGUARDS), // time to live
    (Form::JointStep, 1, FormatLevel::SPLITS),
    (Form::Placement, 1, FormatLevel::SPLITS),
    (Form::Ties, 1, FormatLevel::SAFEGUARDS),
    (Form::Log, 13, FormatLevel::SAFEGUARDS), // its lineage, then another form
    (Form::Log, 14, FormatLevel::SAFEGUARDS), // its savings, then another form
    (Form::Part, 4, FormatLevel::SAFEGUARDS), // packed, or with a sent size
    (Form::Log, 15, FormatLevel::SERVICE),    // how it ages, then another form
    (Form::Placeholders, 1, FormatLevel::SERVICE),
    (Form::Row, 2, FormatLevel::SERVICE), // only its head
    (Form::Retries, 1, FormatLevel::SERVICE),
    (Form::Log, 16, FormatLevel::SERVICE), // 12, for a schedule
    (Form::Part, 5, FormatLevel::SERVICE), // with a record of more than 1 MiB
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
        let counts = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13]
            .map(|level| levels.iter().filter(|of| **of == level).count());
        assert_eq!(counts, [7, 2, 2, 3, 6, 2, 0, 4, 3, 3, 5, 6, 6]);
    }

    #[test]
    fn every_level_names_the_version_that_brought_it() {
        for level in 1..=FormatLevel::HIGHEST.0 {
            assert!(FormatLevel(level).version().is_some(), "level {level}");
        }
        assert_eq!(FormatLevel(FormatLevel::HIGHEST.0 + 1).version(), None);
        // Otherwise a message would ask people to install a version that they already run.
        let numbers = |version: &str| -> Vec<u32> {
            version.split('.').map(|n| n.parse().expect("a number")).collect()
        };
        let newest = FormatLevel::HIGHEST.version().expect("checked above");
        assert!(numbers(env!("CARGO_PKG_VERSION")) >= numbers(newest));
    }
}
