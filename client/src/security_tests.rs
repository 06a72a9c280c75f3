use quorate_tls::{
    authority::{Authority, Wanted as Certificate},
    identity::Identity,
};
use uuid::Uuid;

use super::*;
use crate::{Client, ClientBuilder};

fn refused(builder: ClientBuilder) -> String {
    let error = builder.build().expect_err("it is refused");
    assert_eq!(error.kind(), ErrorKind::Invalid);
    error.message().to_owned()
}

fn at(address: &str) -> ClientBuilder {
    Client::builder().endpoints([address])
}

#[test]
fn a_token_is_sent_in_plaintext_to_this_machine_only() {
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
    let call = crate::Transport::status(&transport, &to, request, Duration::from_secs(1));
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
    assert!(!retryable());
    let message = refused(at("localhost:1").token_file(&path));
    assert!(message.contains(path.to_str().unwrap()) && message.contains("wrong or missing"));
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
