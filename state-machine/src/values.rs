//! The rows of groups, logs and digest marks: compact, with a version, and checked when they are
//! read.

mod group;
mod log;
mod mark;

pub use self::{
    group::{GroupMeta, Unreadable},
    log::LogMeta,
    mark::{DigestMark, MarkedLog},
};

/// The first format of each row.
const FORMAT: u8 = 1;

#[cfg(test)]
mod tests {
    use super::{group::FORMAT_LEVELLED, *};
    use crate::{
        clock::GroupClock,
        level::{FormatLevel, UNRELEASED},
        types::{
            Digest, Incarnation, LogIndex, LogName, LogPoint, Offset, ReadLevel, Term, TimestampMs,
            WriterEpoch,
        },
    };

    #[test]
    fn rows_come_back_as_they_went() {
        let group = GroupMeta {
            applied: Some(LogPoint { term: Term(3), index: LogIndex(u64::MAX) }),
            digest: Digest([7; 16]),
            log_time: TimestampMs(1 << 41),
            epoch_floor: 9,
            logs: 2,
            marks: vec![LogIndex(1), LogIndex(300)],
            ..GroupMeta::default()
        };
        assert_eq!(GroupMeta::decode(&group.encode()), Ok(group.clone()));
        let raised = GroupMeta {
            level: FormatLevel::V0_7,
            version: "0.7.0".to_owned(),
            clock: GroupClock::starting(TimestampMs(1 << 41), Term(3)),
            ..group
        };
        let unreleased = GroupMeta { level: FormatLevel(8), ..raised.clone() };
        assert_eq!(GroupMeta::decode(&unreleased.encode()), Err(UNRELEASED.into()));
        assert_eq!(GroupMeta::decode(&raised.encode()), Ok(raised));
        assert_eq!(GroupMeta::decode(&GroupMeta::default().encode()), Ok(GroupMeta::default()));
        let mut log = LogMeta::new(Incarnation(1 << 20), TimestampMs(5));
        log.next_offset = Offset(12);
        log.writer_epoch = Some(WriterEpoch(u64::MAX));
        assert_eq!(LogMeta::decode(&log.encode()), Ok(log.clone()));
        for level in [
            ReadLevel::Linearizable,
            ReadLevel::Bounded { max_staleness_ms: u64::MAX },
            ReadLevel::Eventual,
        ] {
            let log = LogMeta { read_level: Some(level), ..log.clone() };
            assert_eq!(LogMeta::decode(&log.encode()), Ok(log));
        }
        let mark = DigestMark {
            digest: Digest([1; 16]),
            logs: vec![MarkedLog {
                name: LogName::new("a/b").unwrap(),
                incarnation: log.incarnation,
                start_offset: Offset(1),
                next_offset: Offset(2),
                digest: Digest([2; 16]),
            }],
        };
        assert_eq!(DigestMark::decode(&mark.encode()), Ok(mark));
    }

    #[test]
    fn a_group_of_a_later_level_says_what_to_install() {
        let row = [&[FORMAT_LEVELLED, 99, 5][..], b"3.1.4", &[77; 30]].concat();
        let Err(Unreadable::Newer(newer)) = GroupMeta::decode(&row) else {
            panic!("it is not damaged");
        };
        let said = newer.to_string();
        assert!(said.contains("written by a newer version; install at least 3.1.4"), "{said}");
        for damaged in [&row[..4], &[FORMAT_LEVELLED, 1, 0], &[FORMAT_LEVELLED, 0, 0], &[3, 9, 0]] {
            assert!(matches!(GroupMeta::decode(damaged), Err(Unreadable::Malformed(_))));
        }
    }

    #[test]
    fn cut_and_lengthened_rows_are_refused() {
        let mut meta = LogMeta::new(Incarnation(1), TimestampMs(5));
        let log = meta.encode();
        meta.read_level = Some(ReadLevel::Bounded { max_staleness_ms: 500 });
        for row in [&log, &meta.encode()] {
            for cut in 0..row.len() {
                assert!(LogMeta::decode(&row[..cut]).is_err(), "{cut}");
            }
            assert!(LogMeta::decode(&[&row[..], &[0]].concat()).is_err());
        }
        let mut other = log;
        other[0] = 9;
        assert!(LogMeta::decode(&other).is_err());
    }
}
