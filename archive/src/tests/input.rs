//! Locations, credentials, the answers of S3 servers, and arbitrary bytes.

use std::{fs, io, time::Duration};

use bytes::Bytes;
use proptest::prelude::*;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::TcpListener,
};

use super::*;
use crate::{
    Error, Manifest, StoreOptions,
    codec::{self, Unreadable},
    format::{Block, Index, Mark, Round},
    store::{credentials::Keys, failure},
};

const SECRET: &str = "s3cr3t/+=";

fn keys(name: &str) -> Option<String> {
    ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"].contains(&name).then(|| SECRET.to_owned())
}

fn options(endpoint: &str) -> StoreOptions {
    let retry_for = Some(Duration::from_millis(500));
    StoreOptions { endpoint: Some(endpoint.to_owned()), retry_for, ..StoreOptions::default() }
}

fn folder(path: &std::path::Path) -> Store {
    Store::new(path.to_str().unwrap(), &StoreOptions::default()).unwrap()
}

#[test]
fn bad_locations_and_options_are_refused_without_quoting_secrets() {
    let (local, file) = ("http://127.0.0.1:1", tempfile::NamedTempFile::new().unwrap());
    for (location, endpoint, expected) in [
        ("", local, "it is empty"),
        ("s3://", local, "a bucket's name"),
        ("s3:/bucket", local, "two slashes"),
        ("s3://bucket/a/../b", local, "the prefix"),
        ("s3://id:s3cr3t@bucket", local, "must not contain credentials"),
        ("s3://id:s3cr3t/+=@bucket/prefix", local, "must not contain credentials"),
        ("s3://bucket?key=s3cr3t", local, "must not contain credentials"),
        ("https://id:s3cr3t@127.0.0.1/bucket", local, "must begin with s3://"),
        ("s3://bucket", "http://id:s3cr3t@127.0.0.1:1", "no credentials"),
        ("s3://bucket", "127.0.0.1:1", "https://HOST:PORT"),
        (file.path().to_str().unwrap(), local, "is not a folder"),
    ] {
        let options = options(endpoint);
        let error = Store::with_variables(location, &options, &keys).unwrap_err();
        let text = format!("{error} {error:?} {options:?}");
        assert!(text.contains(expected) && !text.contains("s3cr3t"), "{location}: {text}");
    }
    let store = Store::with_variables("s3://bucket/a/b/", &options(local), &keys).unwrap();
    assert_eq!(format!("{store:?}"), r#"Store("s3://bucket/a/b")"#);
    let without_keys = Store::with_variables("s3://bucket", &options(local), &|_| None);
    assert!(matches!(without_keys, Err(Error::NoCredentials { .. })));
}

#[test]
fn credentials_are_read_as_people_save_them() {
    let plain = format!("[default]\naws_access_key_id = ID\naws_secret_access_key = {SECRET}\n");
    let wide = format!("\u{feff}{plain}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let files: [Vec<u8>; 6] = [
        format!("\u{feff}{}", plain.replace('\n', "\r\n")).into(),
        plain.replace("default", "backup").replace("ID", "ID  # ours").into(),
        format!("[other]\naws_access_key_id=X\n; aws_access_key_id=Y\n{plain}").into(),
        format!("export AWS_ACCESS_KEY_ID=\"ID\"\nAWS_SECRET_ACCESS_KEY='{SECRET}'").into(),
        wide,
        plain.clone().into(),
    ];
    for file in files {
        let keys = Keys::parse(&file, None).unwrap();
        assert_eq!((&keys.id[..], &keys.secret[..], keys.token), ("ID", SECRET, None));
    }
    for (file, profile, expected) in [
        (SECRET.repeat(2), None, "AWS_ACCESS_KEY_ID is not set"),
        (plain.replace("ID", "I D"), None, "contains a space"),
        (plain, Some("backup"), "\"backup\" has no keys"),
    ] {
        let problem = Keys::parse(file.as_bytes(), profile).err().unwrap();
        assert!(problem.contains(expected) && !problem.contains("s3cr3t"), "{problem}");
    }
}

/// The error of opening an archive at a server that gives this answer, or none.
async fn error_for(answer: Option<(u16, &'static str)>) -> Error {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut options = options(&format!("http://{}", listener.local_addr().unwrap()));
    if answer.is_some_and(|(status, _)| status < 500) {
        // These aren't retried, so only a busy machine could reach the timeout.
        options.retry_for = None;
    }
    let serve = async {
        let Some((status, code)) = answer else { return std::future::pending().await };
        loop {
            let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
            while lines.next_line().await.unwrap().is_some_and(|line| !line.is_empty()) {}
            let body = format!("<Error><Code>{code}</Code><Token>{SECRET}</Token></Error>");
            let answer = format!("HTTP/1.1 {status} No\r\nConnection: close\r\n\r\n{body}");
            lines.get_mut().write_all(answer.as_bytes()).await.unwrap();
        }
    };
    let store = Store::with_variables("s3://bucket/prefix", &options, &keys).unwrap();
    tokio::select! {
        opened = Archive::open(store) => opened.unwrap_err(),
        never = serve => never,
    }
}

#[tokio::test]
async fn the_failures_of_a_server_are_told_apart() {
    for (answer, expected, is_retryable) in [
        (Some((403, "SignatureDoesNotMatch")), "is denied (HTTP 403 SignatureDoesNotMatch)", false),
        (Some((404, "NoSuchBucket")), "the bucket of s3://bucket/prefix doesn't exist", false),
        (Some((404, "NoSuchKey")), "it has no archive.json", false),
        (Some((403, "QuotaExceeded")), "is out of space", true),
        (Some((503, "SlowDown")), "is unreachable", true),
        (None, "is unreachable", true),
    ] {
        let error = error_for(answer).await;
        assert!(error.to_string().contains(expected), "{error}");
        assert!(!format!("{error:?}").contains("s3cr3t"), "{error}");
        assert_eq!(error.is_retryable(), is_retryable, "{error}");
    }
    let source = Box::new(io::Error::from(io::ErrorKind::StorageFull));
    let full = object_store::Error::Generic { store: "folder", source };
    assert!(matches!(failure::classify("folder", &full), Error::Full { .. }));
}

#[tokio::test]
async fn a_wrong_folder_is_refused_and_left_alone() {
    let parent = tempfile::tempdir().unwrap();
    let path = parent.path().join("archive");
    assert!(matches!(Archive::open(folder(&path)).await, Err(Error::NotAnArchive { .. })));
    assert!(!path.exists());
    let (a, b) = tokio::try_join!(create(folder(&path)), create(folder(&path))).unwrap();
    assert_eq!(a.manifest(), b.manifest());
    assert_eq!(a.manifest().name().len(), "_archive.".len() + 8);
    assert!(matches!(create(folder(parent.path())).await, Err(Error::NotAnArchive { .. })));
    assert_eq!(fs::read_dir(parent.path()).unwrap().count(), 1);

    let other = Archive::open_or_create(folder(&path), b"other", GROUPS, &["*".into()]).await;
    assert!(matches!(other, Err(Error::OtherCluster { .. })));
    let other = Archive::open_or_create(folder(&path), b"cluster", GROUPS, &["a".into()]).await;
    assert!(matches!(other, Err(Error::OtherPatterns { .. })));

    let json = fs::read_to_string(path.join("archive.json")).unwrap();
    let changed = |from, to| Manifest::decode(json.replace(from, to).as_bytes()).unwrap_err();
    assert!(
        changed("\"format\": 1", "\"format\": 9").to_string().ends_with("install a newer version")
    );
    assert_eq!(changed("\"groups\": 2", "\"groups\": 3").damage().unwrap().object, "archive.json");

    let mut writer = new_chain(&a, 0).await;
    fs::remove_dir_all(&path).unwrap();
    let outcome = cluster::Cluster::default().round(&mut writer).await;
    assert!(matches!(outcome, Err(Error::Unmounted { .. })));
    assert!(matches!(a.store.put("late", "x".into()).await, Err(Error::Unmounted { .. })));
    assert!(matches!(a.store.get("000001/begun").await, Err(Error::Unmounted { .. })));
    assert!(!path.exists());
}

/// An object with a correct checksum.
fn object(format: u32, raw_bytes: u32, body: &[u8]) -> Vec<u8> {
    let content = [b"QARC", &format.to_be_bytes()[..], &raw_bytes.to_be_bytes(), body].concat();
    [&content[..], &codec::sha256(&content)].concat()
}

#[test]
fn an_object_of_a_later_format_is_not_taken_for_damage() {
    assert_eq!(codec::unseal::<Mark>(&object(9, 0, b"")), Err(Unreadable::NewerFormat(9)));
}

proptest! {
    #[test]
    fn decoders_refuse_arbitrary_bytes(bytes: Vec<u8>, raw_bytes: u32) {
        prop_assert!(codec::unseal::<Round>(&bytes).is_err());
        prop_assert!(codec::unseal::<Index>(&object(1, raw_bytes, &bytes)).is_err());
        prop_assert!(Manifest::decode(&bytes).is_err());
        prop_assert!(Keys::parse(&bytes, None).is_err());
        let (stored_bytes, crc32c) = (bytes.len() as u32, crc32c::crc32c(&bytes));
        for raw_bytes in [stored_bytes, stored_bytes + 100, raw_bytes] {
            let block = Block { stored_bytes, crc32c, raw_bytes, next_offset: 1, ..Block::default() };
            prop_assert!(codec::unpack(&block, &Bytes::from(bytes.clone()), 0).is_err());
        }
    }

    #[test]
    fn any_key_survives_a_credentials_file(
        secret in "[A-Za-z0-9/+=#;]{1,40}",
        quote in "[\"']?",
        space in "[ \t]{0,2}",
        newline in "\r?\n",
    ) {
        let file = format!(
            "[a]{newline}aws_access_key_id=ID{newline}\
             {space}aws_secret_access_key{space}={space}{quote}{secret}{quote}{space}{newline}"
        );
        prop_assert_eq!(Keys::parse(file.as_bytes(), None).unwrap().secret, secret);
    }
}
