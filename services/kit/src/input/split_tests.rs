use proptest::prelude::*;

use super::*;

/// Returns its bytes in pieces of the given lengths, which repeat.
pub(crate) struct Pieces<'a>(pub &'a [u8], pub Vec<usize>, pub usize);

impl Read for Pieces<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let want = self.1.get(self.2 % self.1.len().max(1)).copied().unwrap_or(1).max(1);
        self.2 += 1;
        let n = want.min(out.len()).min(self.0.len());
        out[..n].copy_from_slice(&self.0[..n]);
        self.0 = &self.0[n..];
        Ok(n)
    }
}

fn all(input: impl Read, framing: Framing) -> Result<Vec<Vec<u8>>, SplitError> {
    let mut splitter = Splitter::new(input, framing);
    let mut records = Vec::new();
    while let Some(record) = splitter.peek()? {
        records.push(record.to_vec());
        splitter.advance();
    }
    Ok(records)
}

#[test]
fn lines() {
    let table: [(&[u8], &[&[u8]]); 6] = [
        (b"", &[]),
        (b"\n", &[b""]),
        (b"a\nb\n", &[b"a", b"b"]),
        (b"a\nb", &[b"a", b"b"]),
        (b"a\r\n\n\xff\0", &[b"a\r", b"", b"\xff\0"]),
        (b"\n\nx", &[b"", b"", b"x"]),
    ];
    for (input, want) in table {
        assert_eq!(all(input, Framing::Lines).unwrap(), want, "{input:?}");
    }
}

#[test]
fn other_framings() {
    assert_eq!(all(&b"a\nb\0c\0"[..], Framing::Null).unwrap(), [b"a\nb".to_vec(), b"c".to_vec()]);
    assert_eq!(all(&b"a\nb\0c\n"[..], Framing::Whole).unwrap(), [b"a\nb\0c\n".to_vec()]);
    assert_eq!(all(&b""[..], Framing::Whole).unwrap(), Vec::<Vec<u8>>::new());
    let framed = b"\0\0\0\x02ab\0\0\0\0\0\0\0\x01\n";
    assert_eq!(
        all(&framed[..], Framing::LenPrefixed).unwrap(),
        [b"ab".to_vec(), vec![], b"\n".to_vec()]
    );
}

#[test]
fn an_incomplete_record_with_a_length_is_an_error() {
    for cut in 1..6 {
        let err = all(&b"\0\0\0\x02ab"[..cut], Framing::LenPrefixed).unwrap_err();
        assert!(matches!(err, SplitError::Cut { number: 1, have, .. } if have == cut), "{err}");
    }
}

#[test]
fn an_endless_record_does_not_fill_the_memory() {
    let endless = io::repeat(b'x');
    let err = all(endless, Framing::Lines).unwrap_err();
    assert!(matches!(err, SplitError::TooLong { number: 1, .. }), "{err}");
    let err = all((&b"\""[..]).chain(io::repeat(b'x')), Framing::Json).unwrap_err();
    assert!(matches!(err, SplitError::TooLong { number: 1, .. }), "{err}");
    // A length over the limit is refused before anything is read.
    let err = all(&b"\xff\xff\xff\xff...."[..], Framing::LenPrefixed).unwrap_err();
    assert!(matches!(err, SplitError::TooLong { number: 1, .. }), "{err}");
}

#[test]
fn a_long_array_is_not_kept_in_memory() {
    let input = format!("[{}{{}}]", "{\"value\":1},".repeat(100_000));
    let mut splitter = Splitter::new(input.as_bytes(), Framing::Json);
    while splitter.peek().unwrap().is_some() {
        splitter.advance();
    }
    assert_eq!((splitter.records, splitter.consumed_bytes()), (100_001, input.len() as u64));
    assert!(splitter.buffer.capacity() <= 2 * READ_BYTES);
}

proptest! {
    /// However the operating system delivers the input, the records are the same.
    #[test]
    fn pieces_do_not_matter(
        input in proptest::collection::vec(prop_oneof![Just(b'\n'), Just(0u8), any::<u8>()], 0..400),
        cuts in proptest::collection::vec(1usize..20, 1..8),
    ) {
        for framing in [Framing::Lines, Framing::Null, Framing::Whole] {
            let whole = all(&input[..], framing).unwrap();
            let pieces = all(Pieces(&input, cuts.clone(), 0), framing).unwrap();
            prop_assert_eq!(&whole, &pieces);
        }
        // Joined with line feeds, the lines are the input again.
        let mut joined = all(&input[..], Framing::Lines).unwrap().join(&b'\n');
        if input.last() == Some(&b'\n') {
            joined.push(b'\n');
        }
        prop_assert_eq!(joined, input);
    }

    #[test]
    fn has_buffered_is_true_only_if_no_read_follows(
        input in proptest::collection::vec(prop_oneof![Just(b'\n'), any::<u8>()], 0..200),
        cuts in proptest::collection::vec(1usize..20, 1..8),
    ) {
        let mut splitter = Splitter::new(Pieces(&input, cuts, 0), Framing::Lines);
        loop {
            let ready = splitter.has_buffered();
            let reads_before = splitter.input.2;
            if splitter.peek().unwrap().is_none() {
                break;
            }
            splitter.advance();
            prop_assert_eq!(ready, splitter.input.2 == reads_before);
        }
        prop_assert_eq!(splitter.consumed_bytes(), input.len() as u64);
    }
}
