use proptest::prelude::*;

use super::*;

fn utf16(text: &str, order: fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(order).collect()
}

#[test]
fn a_mark_decides_and_otherwise_the_caller() {
    let table: [(&[u8], Option<&'static Encoding>, &str); 10] = [
        (b"", None, ""),
        (b"\xef\xbb\xbf", None, ""),
        (b"\xff\xfe", None, ""),
        (b"\xef\xbb\xbfa\r\n", None, "a\r\n"),
        (b"\xef\xbb\xbf\xef\xbf\xbd", None, "\u{fffd}"),
        (b"a\0", Some(UTF_16LE), "a"),
        (b"\0a", Some(UTF_16BE), "a"),
        (b"\xe9\x80", Some(WINDOWS_1252), "é€"),
        (b"\xef\xbb\xbf\xc3\xa9", Some(WINDOWS_1252), "é"),
        (b"\xfe\xff\0a", Some(UTF_16LE), "a"),
    ];
    for (bytes, chosen, want) in table {
        assert_eq!(decode(bytes, chosen).unwrap(), want, "{bytes:?}");
    }
}

#[test]
fn nothing_is_guessed_or_replaced() {
    let table: [(&[u8], &str); 8] = [
        (b"a\ncaf\xe9", "line 2 is not UTF-8"),
        (b"\xef\xbb\xbfcaf\xe9", "line 1 is not UTF-8"),
        (b"a\0b\0", "UTF-16 without a byte order mark"),
        (b"\xff\xfe\0\0a\0\0\0", "UTF-32"),
        (b"\0\0\xfe\xff\0\0\0a", "UTF-32"),
        (b"\xff\xfea\0\n\0b", "line 2 is not valid UTF-16LE"),
        (b"\xff\xfe\0\xd8", "line 1 is not valid UTF-16LE"),
        (b"\xfe\xff\xdc\0\0a", "line 1 is not valid UTF-16BE"),
    ];
    for (bytes, why) in table {
        let error = decode(bytes, None).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
        assert!(error.to_string().contains(why), "{bytes:?}: {error}");
    }
}

proptest! {
    /// The sizes of the reads, on either side, must not hide a broken character at the end.
    #[test]
    fn utf16_becomes_utf8_up_to_a_broken_character(
        want in "[a\né€😀]{0,40}",
        order in prop::sample::select(vec![u16::to_le_bytes as fn(u16) -> [u8; 2], u16::to_be_bytes]),
        is_cut: bool,
        input_bytes in 3usize..9,
        output_bytes in 1usize..9,
    ) {
        let mut saved = utf16(&format!("\u{feff}{want}"), order);
        saved.extend(is_cut.then_some(b'x'));
        let text = reader(BufReader::with_capacity(input_bytes, &saved[..]), None).unwrap();
        let mut got = Vec::new();
        let mut bytes = BufReader::with_capacity(output_bytes, text).bytes();
        let ended = bytes.try_for_each(|byte| byte.map(|byte| got.push(byte)));
        prop_assert_eq!(got, want.as_bytes());
        prop_assert_eq!(ended.is_err(), is_cut);
    }
}
