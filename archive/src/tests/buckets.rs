//! The ways in which buckets differ, against a scripted server.

use std::{fs, sync::Arc};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpListener,
};

use crate::{Store, StoreOptions};

struct Server {
    options: StoreOptions,
    /// The first line and the headers of each request.
    requests: Arc<Mutex<Vec<String>>>,
}

impl Server {
    /// `script` returns the answer to a request, from its status on.
    async fn start(mut script: impl FnMut(&str) -> String + Send + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = Some(format!("http://{}", listener.local_addr().unwrap()));
        let requests = Arc::<Mutex<Vec<String>>>::default();
        let seen = requests.clone();
        tokio::spawn(async move {
            loop {
                let mut stream = BufReader::new(listener.accept().await.unwrap().0);
                let mut head = String::new();
                while stream.read_line(&mut head).await.unwrap() > 2 {}
                let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
                let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
                stream.read_exact(&mut body).await.unwrap();
                let answer = format!("HTTP/1.1 {}", script(&head));
                seen.lock().push(head);
                stream.write_all(answer.as_bytes()).await.unwrap();
            }
        });
        Self { options: StoreOptions { endpoint, ..StoreOptions::default() }, requests }
    }

    fn store(&self) -> Store {
        let keys = |name: &str| name.contains("ACCESS_KEY").then(|| "static".to_owned());
        Store::with_variables("s3://bucket", &self.options, &keys).unwrap()
    }

    fn count(&self, part: &str) -> usize {
        self.requests.lock().iter().filter(|request| request.contains(part)).count()
    }
}

fn answer(status: &str, body: &str) -> String {
    format!("{status}\r\nETag: \"1\"\r\nConnection: close\r\n\r\n{body}")
}

fn ok() -> String {
    answer("200 OK", "")
}

fn refusal(status: u16, code: &str) -> String {
    answer(&format!("{status} No"), &format!("<Error><Code>{code}</Code></Error>"))
}

/// Names that end with a slash are folders.
fn listing(names: &[&str]) -> String {
    let entry = |name: &&str| match name.ends_with('/') {
        true => format!("<CommonPrefixes><Prefix>{name}</Prefix></CommonPrefixes>"),
        false => format!(
            "<Contents><Key>{name}</Key><Size>1</Size>\
             <LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
        ),
    };
    let entries: String = names.iter().map(entry).collect();
    answer("200 OK", &format!("<ListBucketResult>{entries}</ListBucketResult>"))
}

#[tokio::test]
async fn every_upload_has_a_checksum_that_the_store_accepts() {
    for (to_sha256, with_md5) in
        [(ok(), 0), (refusal(400, "InvalidArgument"), 2), (refusal(501, "NotImplemented"), 2)]
    {
        let script = move |request: &str| match request.contains("x-amz-checksum-sha256: ") {
            true => to_sha256.clone(),
            false if request.contains("content-md5: ") => ok(),
            false => refusal(400, "InvalidRequest"),
        };
        let server = Server::start(script).await;
        let store = server.store();
        assert!(store.create("small", Bytes::from("abc")).await.unwrap());
        store.put("large", vec![7; 300_000].into()).await.unwrap();
        assert_eq!(server.count("content-md5: "), with_md5);
        assert_eq!(server.count("content-md5: kAFQmDzST7DWlj99KOF/cg=="), with_md5 / 2);
        assert_eq!(server.count("PUT /bucket/large"), 1, "the store's choice is remembered");
    }
}

#[tokio::test]
async fn a_conflict_does_not_mean_that_the_object_exists() {
    let mut answers = [refusal(409, "ConditionalRequestConflict"), ok()].into_iter();
    let server = Server::start(move |_| answers.next().unwrap()).await;
    assert!(server.store().create("round", Bytes::from("x")).await.unwrap());
}

#[tokio::test]
async fn uploads_use_the_latest_valid_keys_and_ask_for_encryption() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let keys = |id: &str| format!("aws_access_key_id={id}\naws_secret_access_key=static\n");
    fs::write(&file, keys("first")).unwrap();
    let mut server = Server::start(|_| ok()).await;
    server.options.credentials_file = Some(file.path().to_owned());
    server.options.kms_key = Some("alias/backups".to_owned());
    let store = server.store();
    for content in [keys("first"), keys("second"), String::new()] {
        fs::write(&file, content).unwrap();
        store.put("object", Bytes::from("x")).await.unwrap();
    }
    assert_eq!(server.count("Credential=first/"), 1);
    assert_eq!(server.count("Credential=second/"), 2);
    assert_eq!(server.count("x-amz-server-side-encryption: aws:kms"), 3);
    assert_eq!(server.count("-aws-kms-key-id: alias/backups"), 3);
}

#[tokio::test]
async fn a_store_without_bulk_deletion_deletes_one_by_one() {
    let script = |request: &str| match request.split(' ').next() {
        Some("GET") => listing(&["1/a", "1/b"]),
        Some("DELETE") => answer("204 No Content", ""),
        _ => refusal(400, "NotImplemented"),
    };
    let server = Server::start(script).await;
    server.store().delete_folder("1").await.unwrap();
    assert_eq!(server.count("DELETE /bucket/1/"), 2);
}

#[tokio::test]
async fn an_emptied_folder_is_not_listed() {
    let script = |request: &str| {
        let chain = request.split_once("prefix=").and_then(|(_, rest)| rest.chars().next());
        match (chain, request.contains("delimiter=")) {
            (Some('1'), true) => listing(&["1/data/"]),
            (Some('1'), false) => listing(&[]),
            (Some('2'), true) => listing(&["2/data/"]),
            (Some('2'), false) => listing(&["2/data/x"]),
            _ => listing(&["1/", "2/"]),
        }
    };
    assert_eq!(Server::start(script).await.store().list("").await.unwrap(), ["2"]);
}

#[tokio::test]
async fn errors_name_their_cause_also_for_requests_without_a_body() {
    let elsewhere = "<Code>AuthorizationHeaderMalformed</Code><Region>eu-west-2</Region>";
    for (given, expected) in [
        (answer("301 Moved\r\nx-amz-bucket-region: eu-west-1", ""), "--s3-region eu-west-1"),
        (refusal(301, "PermanentRedirect"), "--s3-region"),
        (answer("400 No", elsewhere), "--s3-region eu-west-2"),
        (refusal(403, "RequestTimeTooSkewed"), "clock"),
        (refusal(403, "InvalidObjectState"), "Glacier"),
        (refusal(403, "SecondLevelDomainForbidden"), "--s3-virtual-hosted"),
        (refusal(400, "KMS.DisabledException"), "kms:Decrypt"),
    ] {
        let store = Server::start(move |_| given.clone()).await.store();
        for error in [store.get("x").await.unwrap_err(), store.exists("x").await.unwrap_err()] {
            assert!(error.to_string().contains(expected), "{error}");
        }
    }
}
