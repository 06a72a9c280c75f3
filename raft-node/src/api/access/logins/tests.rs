use std::time::Duration;

use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use futures::FutureExt as _;
use jsonwebtoken::AlgorithmFamily;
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
        Self::with(&[settings()])
    }

    /// The key and the login belong to the first of these issuers.
    fn with(issuers: &[IssuerSettings]) -> Self {
        let logins = Logins::new(issuers);
        let mut this = Self { logins, table: Table::default(), key: Key::new(Algorithm::Es256) };
        this.fetch(&[this.key.jwk()]);
        this.add_login("billing", "sub", "ann", u64::MAX);
        this
    }

    fn issuer(&self) -> &Issuer {
        &self.logins.issuers[0]
    }

    fn fetch(&self, keys: &[Value]) {
        self.fetch_of(0, keys);
    }

    fn fetch_of(&self, issuer: usize, keys: &[Value]) {
        let issuer = &self.logins.issuers[issuer];
        issuer.begin_fetch();
        issuer.end_fetch(KeySet::parse(json!({ "keys": keys })), NOW_MS);
    }

    /// The message for a token that is first held back, and refused when a fetch brings the same keys.
    #[track_caller]
    fn refusal_after_fetch(&self, token: &str) -> String {
        assert!(self.is_pending(token, NOW_MS));
        let keys = self.issuer().keys(NOW_MS).unwrap();
        self.fetch(keys.document["keys"].as_array().unwrap());
        self.refusal(token)
    }

    fn fail_to_fetch(&self) {
        self.issuer().begin_fetch();
        self.issuer().end_fetch(Err("it is down".to_owned()), NOW_MS);
    }

    fn add_login(&mut self, principal: &str, claim: &str, value: &str, expires_ms: u64) {
        self.add_label(principal, &format!("{URL} {claim} {value}"), expires_ms);
    }

    fn add_label(&mut self, principal: &str, label: &str, expires_ms: u64) {
        let login = wire::Login::from_label(label).unwrap();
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
fn each_asymmetric_algorithm_of_the_library_verifies_only_what_its_key_has_signed() {
    let families = [AlgorithmFamily::Rsa, AlgorithmFamily::Ec, AlgorithmFamily::Ed];
    for known in families.iter().flat_map(AlgorithmFamily::algorithms) {
        let is_same = |it: &Algorithm| it.name() == format!("{known:?}");
        let algorithm = Algorithm::ASYMMETRIC.into_iter().find(is_same).expect("a way to sign");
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
        assert!(node.refusal_after_fetch(&forged).contains("signature"), "{algorithm:?}");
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
        ("aud", json!(7), "audience is \"7\""),
        ("aud", json!("test prod"), "audience is \"test prod\""),
        ("aud", json!("test"), "audience is \"test\", but this cluster requires \"prod\""),
        ("aud", json!([]), "claim aud is missing"),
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
        ("sub", Value::Null, "has no text, whole number or boolean in sub or groups"),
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
    let token = own.sign_with_header(&header, &claims());
    assert!(node.refusal_after_fetch(&token).contains("signature"));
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
    assert!(node.refusal(&token).contains("matches no key of issuer id with the id"));
}

#[test]
fn each_rotation_is_fetched_although_the_keys_have_one_id_or_none() {
    for id in [json!("always the same"), Value::Null] {
        let node = Node::new();
        for _ in 0..3 {
            let key = Key::new(Algorithm::Es256);
            let mut jwk = key.jwk();
            jwk["kid"] = id.clone();
            let token = key.sign_with_header(&json!({ "alg": "ES256", "kid": id }), &claims());
            assert!(node.is_pending(&token, NOW_MS), "{id}");
            assert!(node.issuer().wanted.notified().now_or_never().is_some(), "{id}");
            node.fetch(&[jwk]);
            assert_eq!(node.principal(&token, NOW_MS).unwrap(), "billing");
        }
    }
}

#[test]
fn keys_in_plain_base64_work_and_each_dropped_key_is_named() {
    for algorithm in [Algorithm::Rs256, Algorithm::Es256, Algorithm::EdDsa] {
        let node = Node::new();
        let key = Key::new(algorithm);
        let mut jwk = key.jwk();
        for name in ["n", "e", "x", "y"] {
            if let Some(Value::String(number)) = jwk.get_mut(name) {
                *number = STANDARD.encode(URL_SAFE_NO_PAD.decode(&*number).unwrap());
            }
        }
        assert!(jwk.to_string().contains('='));
        node.fetch(&[jwk]);
        assert_eq!(node.principal(&key.sign(&claims()), NOW_MS).unwrap(), "billing");
    }

    let number = |bytes: usize| URL_SAFE_NO_PAD.encode(vec![0xff; bytes]);
    let rsa = |name: &str, value: &str| {
        let mut jwk = Key::new(Algorithm::Rs256).jwk();
        jwk[name] = value.into();
        jwk
    };
    for (jwk, expected) in [
        (json!(7), "key number 1 is ignored, because it is no JWK"),
        (json!({ "kty": "new", "kid": "a" }), "key \"a\" is ignored, because its type"),
        (json!({ "kty": "EC", "crv": "P-521", "x": number(66), "y": number(66) }), "its curve"),
        (Key::new(Algorithm::Hs256).jwk(), "a shared secret"),
        (rsa("n", &number(128)), "2,048 to 8,192 bits"),
        (rsa("n", "?"), "not in base64"),
        (rsa("use", "enc"), "not for signatures"),
        (rsa("alg", "HS256"), "its algorithm"),
    ] {
        let keys = KeySet::parse(json!({ "keys": [jwk] })).unwrap();
        assert!(keys.is_empty() && keys.dropped[0].contains(expected), "{:?}", keys.dropped);
    }
}

#[test]
fn logins_match_nested_values_numbers_and_single_scopes_but_no_other_words() {
    let names = ["sub", "groups", "realm_access.roles", "project_id", "scope", "scp"];
    let claims = names.map(str::to_owned).to_vec();
    let mut node = Node::with(&[IssuerSettings { claims, ..settings() }]);
    for (principal, claim, value) in [
        ("team", "groups", "sales"),
        ("role", "realm_access.roles", "writer"),
        ("project", "project_id", "42"),
        ("one-scope", "scope", "write"),
        ("one-scope", "scp", "write"),
        ("all-scopes", "scope", "read write"),
    ] {
        node.add_login(principal, claim, value, u64::MAX);
    }
    for (name, value, expected) in [
        ("realm_access", json!({ "roles": ["other", "writer"] }), Some("role")),
        ("project_id", json!(42), Some("project")),
        ("project_id", json!("42"), Some("project")),
        ("scope", json!("openid write"), Some("one-scope")),
        ("scp", json!("write openid"), Some("one-scope")),
        ("scope", json!("read write"), Some("all-scopes")),
        ("scope", json!("openid\twrite"), None),
        ("scope", json!(["openid write"]), None),
        ("sub", json!("ann smith"), None),
        ("groups", json!("former sales"), None),
        ("realm_access", json!({ "roles": "no writer" }), None),
    ] {
        let mut claims = with("sub", "bob".into());
        claims[name] = value;
        let principal = node.principal(&node.key.sign(&claims), NOW_MS).ok();
        assert_eq!(principal.as_deref(), expected, "{claims}");
    }
}

#[test]
fn another_claim_has_the_audience_only_in_a_token_without_aud() {
    let audience_claim = Some("client_id".to_owned());
    let node = Node::with(&[IssuerSettings { audience_claim, ..settings() }]);
    let token = |aud: Value, client_id: Value| {
        let mut claims = with("aud", aud);
        claims["client_id"] = client_id;
        node.key.sign(&claims)
    };
    node.principal(&token(Value::Null, "prod".into()), NOW_MS).unwrap();
    node.principal(&token("prod".into(), "other".into()), NOW_MS).unwrap();
    assert!(node.refusal(&token(Value::Null, "other".into())).contains("in the claim client_id"));
    assert!(node.refusal(&token(Value::Null, Value::Null)).contains("client_id is missing"));
    assert!(node.refusal(&token("other".into(), "prod".into())).contains("in the claim aud"));
}

/// A second issuer with the same URL.
fn second_issuer() -> IssuerSettings {
    IssuerSettings { name: "eu".to_owned(), instance: Some("eu".to_owned()), ..settings() }
}

#[test]
fn logins_of_issuers_with_one_url_and_one_key_id_never_mix() {
    let mut node = Node::with(&[settings(), second_issuer()]);
    let mut key = Key::new(Algorithm::Es256);
    key.id.clone_from(&node.key.id);
    let first = node.key.sign(&claims());
    let second = key.sign(&claims());
    assert_eq!(node.principal(&first, NOW_MS).unwrap(), "billing");
    assert!(node.is_pending(&second, NOW_MS));
    node.fetch(&[node.key.jwk()]);
    assert!(node.is_pending(&second, NOW_MS), "the second issuer's keys are still missing");

    node.fetch_of(1, &[key.jwk()]);
    assert!(node.refusal(&second).contains("--login eu:sub=VALUE"));
    node.add_label("europe", &format!("{URL}#eu sub ann"), u64::MAX);
    assert_eq!(node.principal(&second, NOW_MS).unwrap(), "europe");
    assert_eq!(node.principal(&first, NOW_MS).unwrap(), "billing");

    node.fetch_of(1, &[key.jwk(), node.key.jwk()]);
    assert!(node.refusal(&first).contains("belongs to the issuers id and eu"));

    let alone = Node::with(&[second_issuer()]);
    assert!(alone.refusal(&alone.key.sign(&claims())).contains("no principal"));
}

#[test]
fn the_audience_decides_between_issuers_with_one_url_and_the_same_keys() {
    let second = IssuerSettings { audience: "app".to_owned(), ..second_issuer() };
    let mut node = Node::with(&[settings(), second]);
    node.fetch_of(1, &[node.key.jwk()]);
    node.add_label("europe", &format!("{URL}#eu sub ann"), u64::MAX);
    let token = |aud: Value| node.key.sign(&with("aud", aud));
    assert_eq!(node.principal(&token(json!("prod")), NOW_MS).unwrap(), "billing");
    assert_eq!(node.principal(&token(json!("app")), NOW_MS).unwrap(), "europe");
    assert!(node.refusal(&token(json!(["prod", "app"]))).contains("can't be told apart"));
    assert!(node.refusal(&token(json!("other"))).contains("audience is"));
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
        tried: Vec::new(),
        subject: "x".repeat(GENERATION_BYTES / 4),
        not_before_ms: 0,
        expires_ms: 0,
        logins: Vec::new(),
    });
    for number in 0..100 {
        cache.insert([number; 32], Seen::Verified(quarter.clone()));
        assert!(cache.get(&[0; 32]).is_some());
        assert!(Arc::strong_count(&quarter) <= 1 + 2 * 4);
    }
    let fetches: Arc<[u64]> = Arc::new([0]);
    for number in 0..100_000_u32 {
        let hash = Sha256::digest(number.to_le_bytes()).into();
        cache.insert(hash, Seen::Unverified(fetches.clone()));
    }
    assert!(Arc::strong_count(&fetches) < 30_000);
}

#[test]
fn nodes_compare_their_issuers_in_any_order_and_without_their_files() {
    let other = IssuerSettings { name: "b".to_owned(), ..settings() };
    let with_file = IssuerSettings { ca: Some("ca.pem".into()), ..settings() };
    assert_eq!(issuers_digest(&[settings(), other.clone()]), issuers_digest(&[other, with_file]));
    let for_test = IssuerSettings { audience: "test".to_owned(), ..settings() };
    let instance = IssuerSettings { instance: Some("eu".to_owned()), ..settings() };
    let without_aud = IssuerSettings { audience_claim: Some("azp".to_owned()), ..settings() };
    for changed in [for_test, instance, without_aud] {
        assert_ne!(issuers_digest(&[settings()]), issuers_digest(&[changed]));
    }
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
