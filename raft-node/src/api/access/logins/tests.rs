use std::time::Duration;

use proptest::prelude::*;
use quorate_local::issuer::{Algorithm, Key};
use quorate_proto::v1::{ErrorKind, ErrorReason};
use serde_json::{Value, json};

use super::{cache::GENERATION_BYTES, issuer::KEYS_USABLE_MS, keys::KeySet, *};
use crate::api::errors::ApiError;

const URL: &str = "https://id.example.com";

/// 2030-01-01T00:00:00Z
const NOW_S: u64 = 1_893_456_000;
const NOW_MS: u64 = NOW_S * 1000;

fn settings() -> IssuerSettings {
    let text = format!("name = 'id'\nurl = '{URL}'\naudience = 'prod'\nclaims = ['sub', 'groups']");
    toml::from_str(&text).unwrap()
}

fn claims() -> Value {
    json!({ "iss": URL, "aud": "prod", "sub": "ann", "exp": NOW_S + 600 })
}

/// The valid claims with one changed. `null` removes it.
fn with(name: &str, value: Value) -> Value {
    let mut claims = claims();
    claims[name] = value;
    claims.as_object_mut().unwrap().retain(|_, value| !value.is_null());
    claims
}

fn jwt(token: &str) -> Jwt {
    Jwt::of(token, Sha256::digest(token).into()).expect("it has three parts")
}

/// A node that has fetched one key, and has a login for the subject `ann`.
struct Node {
    logins: Logins,
    table: Table,
    key: Key,
}

impl Node {
    fn new() -> Self {
        let logins = Logins::new(&[settings()]);
        let mut this = Self { logins, table: Table::default(), key: Key::new(Algorithm::Es256) };
        this.fetch(&[this.key.jwk()]);
        this.add_login("billing", "sub", "ann", u64::MAX);
        this
    }

    fn issuer(&self) -> &Issuer {
        &self.logins.issuers[0]
    }

    fn fetch(&self, keys: &[Value]) {
        self.issuer().begin_fetch();
        self.issuer().end_fetch(KeySet::parse(json!({ "keys": keys })), NOW_MS);
    }

    fn fail_to_fetch(&self) {
        self.issuer().begin_fetch();
        self.issuer().end_fetch(Err("it is down".to_owned()), NOW_MS);
    }

    fn add_login(&mut self, principal: &str, claim: &str, value: &str, expires_ms: u64) {
        let login = wire::Login::from_label(&format!("{URL} {claim} {value}")).unwrap();
        let hash = login.sha256();
        let principal = PrincipalName::new(principal).unwrap();
        self.table.logins.insert(hash, Arc::new(KnownLogin { principal, login, expires_ms }));
    }

    fn principal(&self, token: &str, now_ms: u64) -> Result<String, ApiError> {
        Ok(self.logins.log_in(&self.table, &jwt(token), now_ms)?.principal().to_string())
    }

    /// The message of a final refusal.
    #[track_caller]
    fn refusal(&self, token: &str) -> String {
        let error = self.principal(token, NOW_MS).unwrap_err().0;
        assert_eq!(error.kind(), ErrorKind::NotAuthenticated, "{error:?}");
        let mut parts = token.split('.').filter(|part| part.len() > 8);
        assert!(!parts.any(|part| error.message.contains(part)), "{error:?}");
        error.message
    }

    fn is_pending(&self, token: &str, now_ms: u64) -> bool {
        self.principal(token, now_ms).is_err_and(|error| error.0.kind() == ErrorKind::Unavailable)
    }
}

#[test]
fn each_accepted_algorithm_verifies_only_what_its_key_has_signed() {
    for algorithm in [Algorithm::Rs256, Algorithm::Ps256, Algorithm::Es256, Algorithm::EdDsa] {
        let node = Node::new();
        let key = Key::new(algorithm);
        node.fetch(&[json!({ "kty": "unheard of" }), node.key.jwk(), key.jwk()]);
        let token = key.sign(&claims());
        assert_eq!(node.principal(&token, NOW_MS).unwrap(), "billing", "{algorithm:?}");
        let unnamed = key.sign_with_header(&json!({ "alg": algorithm.name() }), &claims());
        assert_eq!(node.principal(&unnamed, NOW_MS).unwrap(), "billing", "{algorithm:?}");

        let other = key.sign(&with("sub", "eve".into()));
        let forged =
            format!("{}.{}", token.rsplit_once('.').unwrap().0, other.rsplit_once('.').unwrap().1);
        assert!(node.refusal(&forged).contains("signature"), "{algorithm:?}");
    }
}

#[test]
fn a_wrong_or_missing_claim_is_refused_with_its_reason() {
    let node = Node::new();
    for (name, value, expected) in [
        ("iss", Value::Null, "claim iss is missing"),
        ("iss", json!([URL]), "claim iss is missing, or has the wrong type"),
        ("iss", json!(format!("{URL}/")), "issuer \"https://id.example.com/\" is not"),
        ("iss", json!("\u{1b}[2J"), "issuer \"\\u{1b}[2J\" is not"),
        ("aud", Value::Null, "claim aud is missing"),
        ("aud", json!(7), "claim aud is missing, or has the wrong type"),
        ("aud", json!("test"), "audience is \"test\", but this cluster requires \"prod\""),
        ("aud", json!([]), "audience is \"[]\""),
        ("exp", Value::Null, "claim exp is missing"),
        ("exp", json!("tomorrow"), "claim exp is missing, or has the wrong type"),
        ("exp", json!(-1), "has expired"),
        (
            "exp",
            json!(NOW_S - 60),
            "2029-12-31T23:59:00Z; this node's time is 2030-01-01T00:00:00Z",
        ),
        ("nbf", json!(NOW_S + 61), "not valid before 2030-01-01T00:01:01Z; this node's time is"),
        ("nbf", json!("today"), "claim nbf"),
        ("sub", Value::Null, "no principal has a login for its sub or groups"),
        ("sub", json!("Ann"), "subject \"Ann\" is valid, but no principal"),
        ("padding", json!("x".repeat(12 << 10)), "the limit is 12288"),
    ] {
        let message = node.refusal(&node.key.sign(&with(name, value)));
        assert!(message.contains(expected), "{expected}: {message}");
    }
    for (name, value) in [
        ("aud", json!(["test", "prod"])),
        ("exp", json!(NOW_S as f64 - 59.5)),
        ("nbf", json!(NOW_S + 60)),
    ] {
        node.principal(&node.key.sign(&with(name, value)), NOW_MS).expect(name);
    }
}

#[test]
fn unsigned_tokens_shared_secrets_and_keys_in_the_token_are_refused() {
    let node = Node::new();
    for algorithm in [Algorithm::None, Algorithm::Hs256] {
        let key = Key::new(algorithm);
        node.fetch(&[node.key.jwk(), key.jwk()]);
        let expected = format!("the algorithm {:?}", algorithm.name());
        assert!(node.refusal(&key.sign(&claims())).contains(&expected));
    }
    let own = Key::new(Algorithm::Es256);
    let header = json!({ "alg": "ES256", "kid": node.key.id, "jwk": own.jwk() });
    assert!(node.refusal(&own.sign_with_header(&header, &claims())).contains("signature"));
    let header = json!({ "alg": "ES256", "kid": node.key.id, "crit": ["x"], "x": 1 });
    assert!(node.refusal(&node.key.sign_with_header(&header, &claims())).contains("well-formed"));
}

#[test]
fn a_cached_token_ends_with_its_time_its_key_and_its_login() {
    let mut node = Node::new();
    let token = node.key.sign(&claims());
    node.principal(&token, NOW_MS + 659_999).unwrap();
    let expired = node.principal(&token, NOW_MS + 660_000).unwrap_err();
    assert_eq!(expired.0.reason(), ErrorReason::ExpiredToken);

    node.add_login("billing", "sub", "ann", NOW_MS);
    node.principal(&token, NOW_MS - 1).unwrap();
    assert!(node.refusal(&token).contains("no principal"));

    node.fetch(&[]);
    assert!(node.is_pending(&token, NOW_MS - 1));
    assert!(node.issuer().trouble(NOW_MS).unwrap().contains("has no key"));
}

#[test]
fn the_first_claim_with_a_match_decides_and_must_name_one_principal() {
    let mut node = Node::new();
    for (principal, group) in [("shop", "sales"), ("shop", "web team"), ("audit", "legal")] {
        node.add_login(principal, "groups", group, u64::MAX);
    }
    let token = |subject: &str, groups: Value| {
        let mut claims = with("sub", subject.into());
        claims["groups"] = groups;
        node.key.sign(&claims)
    };
    let principal = |subject, groups| node.principal(&token(subject, groups), NOW_MS).unwrap();
    assert_eq!(principal("bob", json!(["other", 7, "sales", "web team"])), "shop");
    assert_eq!(principal("bob", json!("legal")), "audit");
    assert_eq!(principal("ann", json!(["sales", "legal"])), "billing");
    assert!(node.refusal(&token("bob", json!(["sales", "legal"]))).contains("(audit, shop)"));
    assert!(node.refusal(&token("sales", json!(["ann"]))).contains("no principal"));
}

#[test]
fn an_unknown_key_is_refused_only_after_a_later_fetch_has_succeeded() {
    let node = Node::new();
    let token = Key::new(Algorithm::EdDsa).sign(&claims());
    node.issuer().begin_fetch();
    assert!(node.is_pending(&token, NOW_MS));
    node.issuer().end_fetch(KeySet::parse(json!({ "keys": [node.key.jwk()] })), NOW_MS);
    assert!(node.is_pending(&token, NOW_MS), "that fetch began before the key was needed");
    node.fail_to_fetch();
    assert!(node.is_pending(&token, NOW_MS));
    node.fetch(&[node.key.jwk()]);
    assert!(node.refusal(&token).contains("is not among the signing keys of issuer id"));
}

#[test]
fn keys_outlast_their_provider_for_a_day_with_an_alarm() {
    let node = Node::new();
    let token = node.key.sign(&with("exp", json!(2 * NOW_S)));
    node.fail_to_fetch();
    let trouble = |after: Duration| node.issuer().trouble(NOW_MS + after.as_millis() as u64);
    assert_eq!(trouble(Duration::from_secs(600)), None);
    let stale = trouble(Duration::from_secs(900)).unwrap();
    assert!(stale.contains("until 2030-01-02T00:00:00Z: it is down"), "{stale}");
    node.principal(&token, NOW_MS + KEYS_USABLE_MS - 1).unwrap();
    assert!(node.is_pending(&token, NOW_MS + KEYS_USABLE_MS));
    assert!(trouble(Duration::from_millis(KEYS_USABLE_MS)).unwrap().contains("fail"));
}

#[test]
fn the_cache_of_tokens_is_bounded_and_keeps_those_in_use() {
    let cache = Cache::default();
    let quarter = Arc::new(Verified {
        issuer: 0,
        keys: std::sync::Weak::new(),
        subject: "x".repeat(GENERATION_BYTES / 4),
        not_before_ms: 0,
        expires_ms: 0,
        logins: Vec::new(),
    });
    for number in 0..100 {
        cache.insert([number; 32], quarter.clone());
        assert!(cache.get(&[0; 32]).is_some());
        assert!(Arc::strong_count(&quarter) <= 1 + 2 * 4);
    }
}

#[test]
fn nodes_compare_their_issuers_in_any_order_and_without_their_files() {
    let other = IssuerSettings { name: "b".to_owned(), ..settings() };
    let with_file = IssuerSettings { ca: Some("ca.pem".into()), ..settings() };
    assert_eq!(issuers_digest(&[settings(), other.clone()]), issuers_digest(&[other, with_file]));
    let for_test = IssuerSettings { audience: "test".to_owned(), ..settings() };
    assert_ne!(issuers_digest(&[settings()]), issuers_digest(&[for_test]));
}

#[test]
fn the_limits_of_logins_agree_with_those_of_clients() {
    assert_eq!(wire::Login::MAX_LABEL_BYTES, quorate_state_machine::limits::MAX_LOGIN_BYTES);
    assert_eq!(verify::MAX_JWT_BYTES, quorate_client::AccessToken::MAX_JWT_BYTES);
}

proptest! {
    #[test]
    fn a_token_with_a_changed_character_is_not_accepted(
        at in any::<prop::sample::Index>(),
        other in "[A-Za-z0-9_=+/ -]",
    ) {
        let node = Node::new();
        let token = node.key.sign(&claims());
        let at = at.index(token.len());
        let changed = format!("{}{other}{}", &token[..at], &token[at + 1..]);
        prop_assume!(changed != token && &token[at..=at] != ".");
        prop_assert!(node.principal(&changed, NOW_MS).is_err());
    }
}
