//! An S3 server that is unreachable, refuses the keys, is read-only or is full.

use std::{
    io::{self, BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    thread,
};

use quorate_local::Ports;

use crate::cluster::{Cluster, text};

const SECRETS: [(&str, &str); 3] = [
    ("AWS_ACCESS_KEY_ID", "id-5e7d1c"),
    ("AWS_SECRET_ACCESS_KEY", "secret-90ab3f"),
    ("AWS_SESSION_TOKEN", "token-c4412e"),
];

/// The status and the code of an error.
type Refusal = (u16, &'static str);

/// Serves an empty bucket that refuses writes, and reads too if `reads` is given. Returns its port.
fn bucket(reads: Option<Refusal>, writes: Refusal) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = listener.local_addr().expect("an address").port();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            // The client drops its other requests after the first failure.
            thread::spawn(move || answer(&stream, reads, writes).ok());
        }
    });
    port
}

fn answer(mut stream: &TcpStream, reads: Option<Refusal>, writes: Refusal) -> io::Result<()> {
    let (mut reader, mut head) = (BufReader::new(stream), String::new());
    while reader.read_line(&mut head)? > "\r\n".len() {}
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    io::copy(&mut reader.take(length.unwrap_or(0)), &mut io::sink())?;
    // Real servers repeat the signed headers in some errors.
    let error = |(status, code): Refusal| {
        (status, format!("<Error><Code>{code}</Code><Message>{head}</Message></Error>"))
    };
    let is_head = head.starts_with("HEAD ");
    let (status, body) = match reads {
        _ if !is_head && !head.starts_with("GET ") => error(writes),
        Some(refusal) => error(refusal),
        None if head.contains("list-type=2") => (200, "<ListBucketResult/>".to_owned()),
        None => error((404, "NoSuchKey")),
    };
    let body = if is_head { "" } else { &body };
    let length = body.len();
    write!(
        stream,
        "HTTP/1.1 {status} \r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
    )
}

#[test]
fn each_failure_of_a_store_has_its_message_and_shows_no_secret() {
    let cluster = Cluster::of(1);
    let closed = Ports::reserve(1).expect("a free port");
    let (bad_keys, denied) = ((403, "SignatureDoesNotMatch"), (403, "AccessDenied"));
    // The service waits for a store that is unreachable or full.
    for (port, options, expected) in [
        (closed.first(), &["--once"][..], "is unreachable"),
        (bucket(None, (507, "InsufficientStorage")), &["--once"], "is out of space"),
        (bucket(Some(bad_keys), bad_keys), &[], "is denied (HTTP 403 SignatureDoesNotMatch)"),
        (bucket(None, denied), &[], "is denied (HTTP 403 AccessDenied)"),
    ] {
        let endpoint = format!("http://127.0.0.1:{port}");
        let args =
            ["archive", "run", "--to", "s3://b/p", "--timeout", "1s", "--s3-endpoint", &endpoint];
        let mut command = cluster.command(&[&args, options].concat());
        command.envs(SECRETS).env("NO_PROXY", "127.0.0.1");
        let output = command.output().unwrap();
        let message = text(&output.stdout) + &text(&output.stderr);
        assert!(output.status.code() == Some(1) && message.contains(expected), "{output:?}");
        assert!(SECRETS.iter().all(|(_, secret)| !message.contains(secret)), "{message}");
    }
}

#[test]
fn the_variable_for_s3_names_the_endpoint_before_that_for_all_services() {
    let cluster = Cluster::of(1);
    let endpoint = |code| format!("http://127.0.0.1:{}", bucket(Some((403, code)), (403, code)));
    let mut command = cluster.command(&["archive", "run", "--once", "--to", "s3://b/p"]);
    command.envs(SECRETS).env("NO_PROXY", "127.0.0.1");
    command.env_remove("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS");
    command.env("AWS_ENDPOINT_URL", endpoint("AccessDenied"));
    command.env("AWS_ENDPOINT_URL_S3", endpoint("SignatureDoesNotMatch"));
    let output = command.output().unwrap();
    let message = text(&output.stdout) + &text(&output.stderr);
    assert!(message.contains("HTTP 403 SignatureDoesNotMatch"), "{output:?}");
}

#[test]
fn requests_are_signed_with_the_keys_and_the_region_that_aws_tools_would_use() {
    let cluster = Cluster::of(1);
    let file = cluster.path("keys");
    let ini = "[default]\naws_access_key_id=ID\naws_secret_access_key=s\nregion = eu-west-1\n";
    let download = "\u{feff}Access key ID,Secret access key\r\nID,s\r\n";
    for (content, default_region, region) in
        [(ini, "", "eu-west-1"), (ini, "sa-east-1", "sa-east-1"), (download, "", "us-east-1")]
    {
        std::fs::write(&file, content).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let (sender, signatures) = std::sync::mpsc::channel();
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let head = BufReader::new(&stream).lines().map_while(Result::ok);
                let head: String = head.take_while(|line| !line.is_empty()).collect();
                // Both fail only after the first request has ended the command.
                sender.send(head).ok();
                stream.write_all(b"HTTP/1.1 403 \r\nconnection: close\r\n\r\n").ok();
            }
        });
        let mut command = cluster.command(&["archive", "status", "s3://b/p"]);
        command.args(["--s3-endpoint", &endpoint, "--s3-credentials"]).arg(&file);
        command.env("AWS_DEFAULT_REGION", default_region).env("NO_PROXY", "127.0.0.1");
        let output = command.env_remove("AWS_REGION").env_remove("AWS_PROFILE").output().unwrap();
        let head = signatures.try_recv().unwrap_or_else(|_| panic!("{output:?}"));
        assert!(head.contains("Credential=ID/") && head.contains(region), "{head}");
    }
}
