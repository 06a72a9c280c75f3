use proptest::prelude::*;
use prost::Message;
use quorate_proto::v1::RecordBatch;

use super::*;
use crate::input::split::{Framing, tests::Pieces};

fn rule(max_bytes: usize, max_records: u32) -> BatchRule {
    BatchRule { max_bytes, max_records, eager: false }
}

fn split<'a>(
    input: impl Read + Send + 'a,
    framing: Framing,
) -> Splitter<Box<dyn Read + Send + 'a>> {
    Splitter::new(Box::new(input), framing)
}

fn lines<'a>(input: impl Read + Send + 'a, rule: &BatchRule) -> Batches<'a> {
    Batches::new(split(input, Framing::Lines), Form::Value, rule.clone())
}

fn batches(input: impl Read + Send, rule: &BatchRule) -> Vec<InputBatch> {
    all(lines(input, rule))
}

fn all(mut source: Batches<'_>) -> Vec<InputBatch> {
    let mut all = Vec::new();
    while let Some(batch) = source.next_batch().unwrap() {
        all.push(batch);
    }
    all
}

fn values(batches: &[InputBatch]) -> Vec<Vec<u8>> {
    let decoded = batches.iter().map(|b| RecordBatch::decode(b.batch.bytes().clone()).unwrap());
    decoded.flat_map(|b| b.records).map(|r| r.value.to_vec()).collect()
}

/// The boundaries are part of the interface: a newer version must be able to resume a run of an older
/// one. If this fails, the rule has changed; don't change the numbers.
#[test]
fn the_rule_does_not_change() {
    let lines: String = (0..50u32).map(|i| "x".repeat((i as usize * 7) % 40) + "\n").collect();
    let sizes: Vec<u32> =
        batches(lines.as_bytes(), &rule(200, 8)).iter().map(|b| b.records).collect();
    assert_eq!(sizes, [5, 5, 5, 5, 5, 5, 5, 6, 5, 4]);
    let crcs = batches(lines.as_bytes(), &rule(200, 8))
        .iter()
        .fold(0, |crc, b| crc32c::crc32c_append(crc, b.batch.bytes()));
    assert_eq!(crcs, 0xa196f356);
}

/// The same holds for JSON lines: each counts with the length of its line.
#[test]
fn the_rule_for_json_lines_does_not_change() {
    let input: String = (0..50).map(|i| format!("{{\"value\":\"{}\"}}\n", "x".repeat(i))).collect();
    let sizes = |batches: Vec<InputBatch>| batches.iter().map(|b| b.records).collect::<Vec<_>>();
    let json = Batches::new(split(input.as_bytes(), Framing::Json), Form::Json, rule(200, 8));
    assert_eq!(sizes(all(json)), sizes(batches(input.as_bytes(), &rule(200, 8))));
}

#[test]
fn a_large_record_is_a_batch_of_its_own() {
    let input = format!("a\n{}\nb\n", "y".repeat(100));
    let sizes: Vec<u32> =
        batches(input.as_bytes(), &rule(64, 8)).iter().map(|b| b.records).collect();
    assert_eq!(sizes, [1, 1, 1]);
}

/// The records before it are returned first, even if it would be in the same batch.
#[test]
fn a_record_over_the_limit() {
    let input = format!("a\n{}\n", "y".repeat(quorate_client::MAX_RECORD_BYTES + 1));
    for rule in [rule(64, 8), rule(usize::MAX, 8)] {
        let mut source = lines(input.as_bytes(), &rule);
        assert_eq!(source.next_batch().unwrap().unwrap().records, 1);
        let error = source.next_batch().unwrap_err();
        assert!(error.to_string().starts_with("line 2: a record of "), "{error}");
        assert!(error.is_about_content());
    }
}

#[test]
fn the_largest_record_is_alone_in_its_batch_even_if_batches_end_late() {
    let input = format!("a\n{}\nb\n", "y".repeat(quorate_client::MAX_RECORD_BYTES));
    for is_late in [false, true] {
        let mut source = lines(input.as_bytes(), &rule(1 << 20, 8));
        if is_late {
            source.end_late();
        }
        assert_eq!(all(source).iter().map(|batch| batch.records).collect::<Vec<_>>(), [1, 1, 1]);
    }
}

#[test]
fn a_line_without_the_separator_ends_the_input_and_a_blank_one_is_skipped() {
    let form = Form::new(Framing::Lines, Some(b"="), None);
    let splitter = split(&b"a=1\n \r\nc=\n=d\ne\nf=2\n"[..], Framing::Lines);
    let mut source = Batches::new(splitter, form, rule(1000, 8));
    let batch = source.next_batch().unwrap().unwrap();
    assert_eq!((batch.records, batch.keyed), (3, 3));
    let error = source.next_batch().unwrap_err();
    assert_eq!(error.to_string(), "line 5: it lacks the key separator \"=\"");
}

#[test]
fn windows_line_ends_stay_only_in_exact_pieces() {
    let read = |reading| {
        values(&all(lines(&b"a\r\n\r\nb\rc\r\r\nd\r"[..], &rule(64, 8)).with_reading(reading)))
    };
    assert_eq!(read(Reading::PresumedLines), [&b"a"[..], b"", b"b\rc\r", b"d"]);
    assert_eq!(read(Reading::Exact), [&b"a\r"[..], b"\r", b"b\rc\r\r", b"d\r"]);
}

#[test]
fn the_advice_fits_the_cause() {
    let table: [(&[u8], Framing, Option<&[u8]>, &str); 4] = [
        (b"h\0\r\0\n\0", Framing::Lines, None, "--encoding utf-16le"),
        (b"[\r\n1]", Framing::Lines, None, "--format documents"),
        (b"\"a,b\",1", Framing::Lines, Some(b","), "--format csv"),
        (b"hello", Framing::Json, None, "--format lines"),
    ];
    for (input, framing, separator, want) in table {
        let form = Form::new(framing, separator, None);
        let source = Batches::new(split(input, framing), form, rule(64, 8));
        let error = source.with_reading(Reading::PresumedLines).next_batch().unwrap_err();
        assert!(error.advice().is_some_and(|advice| advice.contains(want)), "{error}");
    }
}

/// With a pipe that has two lines, and blocks after them.
#[test]
fn eager_does_not_wait_for_a_full_batch() {
    struct Pipe(Vec<&'static [u8]>);
    impl Read for Pipe {
        fn read(&mut self, out: &mut [u8]) -> std::io::Result<usize> {
            assert!(!self.0.is_empty(), "would block");
            let piece = self.0.remove(0);
            out[..piece.len()].copy_from_slice(piece);
            Ok(piece.len())
        }
    }
    let eager = BatchRule { eager: true, ..rule(1000, 100) };
    let mut source = lines(Pipe(vec![b"a\nb\nc"]), &eager);
    let batch = source.next_batch().unwrap().unwrap();
    assert_eq!(values(&[batch]), [b"a", b"b"]);
    let splitter = split(Pipe(vec![b"[\"a\",\n{\"value\":\"b\"},\n{"]), Framing::Json);
    let batch = Batches::new(splitter, Form::Json, eager).next_batch().unwrap().unwrap();
    assert_eq!(values(&[batch]), [b"a", b"b"]);
}

proptest! {
    #[test]
    fn same_content_same_batches(
        input in proptest::collection::vec(prop_oneof![2 => Just(b'\n'), 5 => any::<u8>()], 0..600),
        cuts in proptest::collection::vec(1usize..40, 1..8),
        max_bytes in 1usize..300,
        max_records in 1u32..20,
    ) {
        let rule = rule(max_bytes, max_records);
        let whole = batches(&input[..], &rule);
        prop_assert_eq!(&whole, &batches(Pieces(&input, cuts, 0), &rule));

        // Nothing is lost, repeated or reordered; numbers have no gaps; limits are kept.
        let lines: Vec<Vec<u8>> = {
            let mut l: Vec<Vec<u8>> = input.split(|&b| b == b'\n').map(<[u8]>::to_vec).collect();
            if l.last().is_some_and(Vec::is_empty) { l.pop(); }
            l
        };
        prop_assert_eq!(values(&whole), lines);
        let mut records = 0;
        for (i, b) in whole.iter().enumerate() {
            prop_assert_eq!(b.sequence, i as u64);
            prop_assert_eq!(b.first_record, records);
            prop_assert!(b.records >= 1 && b.records <= max_records);
            prop_assert_eq!(b.batch.crc32c(), crc32c::crc32c(b.batch.bytes()));
            records += u64::from(b.records);
        }
        prop_assert_eq!(whole.last().map_or(0, |b| b.input_end), input.len() as u64);
    }

    /// Resuming relies on this: a longer input begins with the same full batches.
    #[test]
    fn appending_to_the_input_keeps_all_but_the_last_batch(
        input in proptest::collection::vec(prop_oneof![1 => Just(b'\n'), 5 => any::<u8>()], 0..400),
        more in proptest::collection::vec(prop_oneof![1 => Just(b'\n'), 5 => any::<u8>()], 0..200),
    ) {
        let rule = rule(60, 5);
        let short = batches(&input[..], &rule);
        let long = batches(&[&input[..], &more[..]].concat()[..], &rule);
        let kept = short.len().saturating_sub(1);
        prop_assert_eq!(&short[..kept], &long[..kept]);
    }

    /// This is how a later run notices that the log has other batches than the rule makes: wherever the
    /// rule starts, no two of its batches in a row are batches that ended late.
    #[test]
    fn the_rule_never_makes_two_late_batches_in_a_row(
        input in proptest::collection::vec(prop_oneof![1 => Just(b'\n'), 3 => Just(b'x')], 0..300),
        max_bytes in 1usize..100,
        max_records in 1u32..6,
    ) {
        let rule = rule(max_bytes, max_records);
        let mut source = lines(&input[..], &rule);
        source.end_late();
        let late = all(source);
        let starts = input.iter().enumerate().filter(|(_, b)| **b == b'\n').map(|(at, _)| at + 1);
        for start in std::iter::once(0).chain(starts) {
            let of_the_rule = batches(&input[start..], &rule);
            for (ruled, late) in of_the_rule.windows(2).flat_map(|r| late.windows(2).map(move |l| (r, l))) {
                prop_assert!((0..2).any(|n| ruled[n].batch != late[n].batch));
            }
        }
        prop_assert_eq!(values(&late), values(&batches(&input[..], &rule)));
    }
}
