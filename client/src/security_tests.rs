use std::fs;

use proptest::prelude::*;
use quorate_tls::{
    authority::{Authority, Wanted as Certificate},
    identity::Identity,
};
use uuid::Uuid;

use super::*;
use crate::{AccessToken, Client, ClientBuilder, runtime};

fn refused(builder: ClientBuilder) -> String {
    let error = builder.build().expect_err("it is refused");
    assert_eq!(error.kind(), ErrorKind::Invalid);
    error.message().to_owned()
}

fn at(address: &str) -> ClientBuilder {
    Client::builder().endpoints([address])
}

#[tokio::test]
async fn a_token_is_sent_in_plaintext_to_this_machine_only() {
    let token = AccessToken::generate();
    for address in ["127.0.0.1:1", "http://[::1]:1", "localhost:1", "http://LOCALHOST:1"] {
        at(address).token(token.secret()).build().expect(address);
    }
    for address in ["node1:1", "http://10.0.0.1:1", "localhost.example:1", "http://localhost@a:1"] {
        let message = refused(at(address).token(token.secret()));
        assert!(message.contains("use https://") && !message.contains(token.secret()), "{message}");
    }
    // A hint from a node leads to no other place either.
    let transport = at("127.0.0.1:1").token(token.secret()).build_transport().unwrap();
    let request = quorate_proto::admin::v1::StatusRequest {};
    let to = Endpoint::new("node1:1").unwrap();
    let call = transport.call(&to, request, Duration::from_secs(1));
    let error = runtime::at_once(call).expect("nothing is sent").unwrap_err();
    assert_eq!((error.kind(), error.is_retryable()), (ErrorKind::Invalid, false));
}

#[test]
fn a_token_has_no_wrong_character() {
    let token = AccessToken::generate();
    let text = token.secret();
    assert_eq!(text.parse::<AccessToken>().unwrap(), token);
    assert_eq!(format!(" {text}\n").parse::<AccessToken>().unwrap(), token);
    assert_ne!(AccessToken::generate(), token);
    assert!(!format!("{token:?}").contains(&text[4..]));
    for at in 0..text.len() {
        let mut wrong = text.to_owned();
        let other = if &text[at..=at] == "A" { "B" } else { "A" };
        wrong.replace_range(at..=at, other);
        assert!(wrong.parse::<AccessToken>().is_err(), "{wrong}");
        assert!(text[..at].parse::<AccessToken>().is_err());
    }
}

#[test]
fn a_new_token_in_the_file_is_used() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("token");
    let write = |text: &str| fs::write(&path, text).unwrap();
    let (old, new) = (AccessToken::generate(), AccessToken::generate());
    write(&format!("{}\n", old.secret()));
    let source = TokenSource::File(path.clone());
    let security = Settings { token: Some(source), ..Settings::default() }.open().unwrap();
    let shown = security.show(&Endpoint::new("localhost:1").unwrap()).unwrap();
    let retryable = || {
        let refusal = Error::of(ErrorKind::NotAuthenticated, "the token is not known");
        shown.check_refusal(refusal).is_retryable()
    };
    assert!(!retryable(), "it would be the same token");
    write(new.secret());
    assert!(retryable());
    // Whoever replaces a file may be in the middle of it.
    write(&new.secret()[..20]);
    assert!(retryable(), "the last whole token stays in use");
    let message = refused(at("localhost:1").token_file(&path));
    assert!(message.contains(path.to_str().unwrap()) && message.contains("wrong or missing"));
}

/// Has the form of a JWT, and this length. Its header is `{"alg":"ES256"}`.
fn jwt(bytes: usize) -> String {
    format!("{:A<bytes$}", "eyJhbGciOiJFUzI1NiJ9.e30.")
}

#[test]
fn a_jwt_is_a_token_up_to_its_limit() {
    for text in [jwt(0), jwt(900), jwt(AccessToken::MAX_JWT_BYTES)] {
        let token: AccessToken = format!("{text}\r\n").parse().unwrap();
        assert!(token.is_jwt() && token.secret() == text);
    }
    assert!(!AccessToken::generate().is_jwt());
    let good = jwt(90);
    for (text, why) in [
        (jwt(AccessToken::MAX_JWT_BYTES + 1), "12289 bytes, and the limit is 12288"),
        (format!("Bearer {good}"), "nothing around it"),
        (format!("{{\"access_token\": \"{good}\"}}"), "nothing around it"),
        (format!("{good}.AAAA.AAAA"), "signed JWT"),
        (format!("{good}\nAAAA"), "signed JWT"),
        ("mail.example.org".to_owned(), "signed JWT"),
    ] {
        let message = refused(at("localhost:1").token(text));
        assert!(message.contains(why) && !message.contains("eyJ"), "{message}");
    }
}

proptest! {
    #[test]
    fn whatever_is_taken_for_a_token_fits_into_a_header(
        text in "(qrt_|e30\\.|eyJ9\\.A\\.)?[-_.A= é\n\0]{0,6}",
    ) {
        if let Ok(header) = token_file::header(&text) {
            prop_assert_eq!(header.to_str().unwrap(), format!("Bearer {}", text.trim()));
            prop_assert_eq!(text.matches('.').count(), 2);
        }
    }
}

/// The kubelet writes a new folder, and then replaces the link through which the file's own link leads.
#[cfg(unix)]
#[test]
fn a_token_stays_in_use_until_another_one_is_behind_the_files_links() {
    use std::os::unix::fs::symlink;
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    let project = |folder: &str, content: &[u8]| {
        fs::create_dir(path(folder)).unwrap();
        fs::write(path(folder).join("token"), content).unwrap();
        symlink(folder, path("..next")).unwrap();
        fs::rename(path("..next"), path("..data")).unwrap();
    };
    project("first", jwt(100).as_bytes());
    symlink("..data/token", path("token")).unwrap();
    let token = Some(TokenSource::File(path("token")));
    let security = Settings { token, ..Settings::default() }.open().unwrap();
    let show = || security.show(&Endpoint::new("localhost:1").unwrap()).unwrap();
    let first = show();
    let refusal = || first.check_refusal(Error::of(ErrorKind::NotAuthenticated, "it has expired"));

    project("empty", b"");
    assert!(!refusal().is_retryable());
    assert!(refusal().message().contains("still uses its old token"), "{}", refusal());
    assert_eq!(show().header, first.header);

    let longest = jwt(AccessToken::MAX_JWT_BYTES);
    let as_powershell_saves_it: Vec<u8> =
        format!("\u{feff}{longest}\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
    project("second", &as_powershell_saves_it);
    assert!(refusal().is_retryable());
    assert_eq!(show().header.unwrap(), format!("Bearer {longest}"));
}

#[test]
fn what_is_missing_for_tls_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name: &str| dir.path().join(name);
    let cluster = Uuid::from_u128(7);
    let issued = Authority::create(cluster, 10).unwrap();
    let identity = Identity::client(cluster, "billing").unwrap();
    let wanted = Certificate { identity, addresses: Vec::new(), days: 10 };
    let own = Authority::open(&issued).unwrap().issue(&wanted).unwrap();
    for (name, text) in
        [("ca.pem", &issued.certificate), ("own.pem", &own.certificate), ("own.key", &own.key)]
    {
        fs::write(path(name), text).unwrap();
    }
    let client = at("node1:1").ca_file(path("ca.pem"));
    let client = client.certificate_files(path("own.pem"), path("own.key")).build().unwrap();
    assert_eq!(client.endpoints()[0].as_str(), "https://node1:1", "an authority means TLS");

    for (builder, what) in [
        (at("https://node1:1"), "trusts no certificate authority"),
        (at("HTTPS://node1:1"), "trusts no certificate authority"),
        (at("a:1").certificate_files(path("own.pem"), path("own.key")), "name the file"),
        (at("a:1").ca_file(path("none.pem")), "none.pem"),
        (at("a:1").ca_file(path("own.pem")), "is not a CA certificate"),
    ] {
        let message = refused(builder);
        assert!(message.contains(what), "{message}");
    }
}
