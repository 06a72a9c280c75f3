use axum::http::HeaderValue;

use super::*;

fn content(kind: &str) -> Result<Content, Problem> {
    let mut headers = HeaderMap::new();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_str(kind).unwrap());
    Content::of(&headers)
}

fn batch(kind: &str, body: &[u8]) -> Result<Batch, Problem> {
    content(kind).and_then(|content| content.batch(Bytes::copy_from_slice(body)))
}

fn utf16(text: &str, marked: bool) -> Vec<u8> {
    let mark = marked.then_some(0xfeff);
    mark.into_iter().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect()
}

#[test]
fn the_same_records_in_every_form() {
    let want = Batch::of(["größer", "zwei"]).unwrap();
    let same = [
        ("text/plain", "größer\nzwei\n".into()),
        ("text/plain; charset=UTF-8", "größer\nzwei".into()),
        ("text/plain", "größer\r\nzwei\r\n".into()),
        ("text/plain", "\u{feff}größer\r\nzwei\r\n".into()),
        ("text/plain", utf16("größer\r\nzwei\r\n", true)),
        ("text/plain;charset=\"utf-16le\"", utf16("größer\r\nzwei", false)),
        ("application/json", "[\"größer\", {\"value\": \"zwei\"}]".into()),
        ("application/json", "\u{feff}[\r\n\"größer\",\r\n\"zwei\"]\r\n".into()),
        ("application/json", utf16("[\"größer\",\"zwei\"]", true)),
        ("application/json; charset=utf-16le", utf16("[\"größer\",\"zwei\"]", false)),
        (
            "application/x-ndjson",
            "\u{feff}\"größer\"\r\n\r\n{\"value_base64\":\"endlaQ==\"}".into(),
        ),
        ("application/json", "{\"value\":\"größer\"}\n{\n \"value\": \"zwei\"\n}".into()),
        ("application/x-ndjson", "[\"größer\",\n\"zwei\"]\n".into()),
        ("application/vnd.api+json; charset=ISO-8859-1", r#"["gr\u00f6\u00dfer","zwei"]"#.into()),
        ("application/jsonl", utf16("\"größer\"\n\"zwei\"", true)),
    ];
    for (kind, body) in same {
        let body: Vec<u8> = body;
        assert_eq!(batch(kind, &body).unwrap(), want, "{kind} {}", String::from_utf8_lossy(&body));
    }
    let raw = batch("application/octet-stream", b"\xff\r\n").unwrap();
    assert_eq!(raw, Batch::of([&b"\xff\r\n"[..]]).unwrap());
}

#[test]
fn documents_are_records_as_they_are() {
    let records = |kind: &str, body: &str| {
        let content = content(kind)?.of_documents(None)?;
        content.batch(Bytes::copy_from_slice(body.as_bytes()))
    };
    let want = Batch::of([r#"{"a": [1, "],"]}"#, "2.50", "\"x\"", "null", "[]"]).unwrap();
    let array = r#" [ {"a": [1, "],"]} ,2.50,"x" , null,[]] "#;
    assert_eq!(records("application/json", array).unwrap(), want);
    let one = Batch::of([r#"{"op": "c"}"#]).unwrap();
    assert_eq!(records("application/json", "{\"op\": \"c\"}\n").unwrap(), one);
    assert_eq!(records("application/x-ndjson", "{\"op\": \"c\"}\n").unwrap(), one);
    assert_eq!(records("application/cloudevents+json", "{\"op\": \"c\"}").unwrap(), one);
    let lines = Batch::of(["[1, 2]", " {} "]).unwrap();
    assert_eq!(records("application/x-ndjson", "\n[1, 2]\r\n \n {} \n\n").unwrap(), lines);
    let pretty = Batch::of(["{\n}", "{}"]).unwrap();
    assert_eq!(records("application/x-ndjson", "[\n{\n},\n{}\n]").unwrap(), pretty);
    for (kind, body, why) in [
        ("application/json", "[]", "there is no record"),
        ("application/json", "[1,]", "trailing comma at column 4"),
        ("application/x-ndjson", "{}\n{\"id\":", "line 2: invalid JSON: it ends in the middle"),
        ("application/json", "[1 2]", "expected `,` or `]`"),
        ("text/plain", "1", "format=documents is for application/json"),
    ] {
        let problem = records(kind, body).expect_err(body).text();
        assert!(problem.contains(why), "{body}: {problem}");
        assert!(!problem.contains("add ?format=documents"), "it was given: {problem}");
    }
}

#[test]
fn what_is_wrong_is_named() {
    let latin1 = b"eins\ngr\xf6\xdfer\n";
    let table: [(&str, &[u8], &str); 21] = [
        ("text/plain", b"", "there is no record"),
        ("application/json", b"[]", "there is no record"),
        ("application/octet-stream", b"", "there is no record"),
        ("text/plain", latin1, "line 2 is not UTF-8"),
        ("application/json", b"[\"gr\xf6\"]", "line 1 is not UTF-8"),
        ("text/plain", &utf16("hi\n", false), "may be UTF-16 without a byte order mark"),
        ("application/json", &utf16("[1]", false), "may be UTF-16 without a byte order mark"),
        ("text/plain", b"a\rb\r", "line 1: it has a carriage return"),
        ("text/plain; charset=utf-8", &utf16("hi", false), "charset=utf-16le"),
        ("text/plain", b"\xff\xfeh", "line 1 is not valid UTF-16LE"),
        ("text/plain", b"\xff\xfe\0\0h\0\0\0", "UTF-32"),
        ("text/plain; charset=latin1", latin1, "latin1 is not supported unless it is all ASCII"),
        ("application/x-www-form-urlencoded", b"x", "--data-binary"),
        ("image/png", b"x", "image/png is not supported"),
        ("application/json", b"{\"id\":1}", "add ?format=documents"),
        ("application/json", b"[{\"id\":1}]", "unknown field `id`"),
        ("application/json", b"[1]", "invalid type: integer `1`, expected a record"),
        ("application/json", b"[\"a\"] x", "invalid JSON: expected value at column 7"),
        (
            "application/json",
            b"[\"a\",\n{\"key\":\"k\"}]",
            "line 2, record 2: the record has no value",
        ),
        ("application/x-ndjson", b"\"a\"\n{\"value\":", "line 2: invalid JSON: it ends"),
        ("application/x-ndjson", b"[[\"b\"]]", "not a record: invalid type: sequence"),
    ];
    for (kind, body, why) in table {
        let problem = batch(kind, body).expect_err(kind).text();
        assert!(problem.contains(why), "{kind}: {problem}");
        assert!(!problem.contains("--encoding"), "an option of the command line: {problem}");
    }
}

#[test]
fn the_largest_record_fits_a_body_in_every_form() {
    let text = "x".repeat(MAX_RECORD_BYTES);
    let utf16 = format!("\u{feff}{text}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let base64 = format!(r#"{{"value_base64": "{}AA=="}}"#, "AAAA".repeat(MAX_RECORD_BYTES / 3));
    let escaped = format!(r#""{}""#, r"\u00e9".repeat(MAX_RECORD_BYTES / 2));
    for (kind, body) in [
        ("text/plain", utf16),
        ("application/json", base64.into_bytes()),
        ("application/json", escaped.into_bytes()),
        ("application/octet-stream", text.into_bytes()),
    ] {
        let headers = HeaderMap::from_iter([(header::CONTENT_TYPE, kind.parse().unwrap())]);
        let content = Content::of(&headers).unwrap();
        assert!(body.len() <= content.limit().max_bytes, "{kind}");
        assert_eq!(content.record(body.into()).unwrap().record.size_bytes(), MAX_RECORD_BYTES);
    }
}

#[test]
fn limits_are_named() {
    let long = vec![b'x'; MAX_RECORD_BYTES + 1];
    let lines = [b"short\n", &long[..]].concat();
    let json = [b"[\"short\",\"", &long[..], b"\"]"].concat();
    for (kind, body, at) in [
        ("text/plain", &lines, "line 2: a record of 10485761"),
        ("application/json", &json, "record 2: a record of 10485761"),
        ("application/octet-stream", &long, "a record of 10485761 bytes"),
    ] {
        let problem = batch(kind, body).unwrap_err().text();
        assert!(problem.contains(at), "{problem}");
        assert!(problem.contains("\"limit\":{\"name\":\"MAX_RECORD_BYTES\",\"value\":10485760}"));
        assert!(problem.contains("\"status\":413"), "{problem}");
    }
    let many = "x\n".repeat(quorate_client::MAX_BATCH_RECORDS + 1);
    let problem = batch("text/plain", many.as_bytes()).unwrap_err().text();
    assert!(problem.contains("MAX_BATCH_RECORDS") && !problem.contains("batch 65537"), "{problem}");
}
