//! The setting `auth.issuers`.

use super::{GOOD, IssuerSettings, try_load};

const ENTRY: &str = r#"name = "k8s", url = "https://id.example.com", audience = "prod""#;

pub(super) fn configured() -> Vec<IssuerSettings> {
    let list = format!("[{{ {ENTRY} }}]");
    try_load(GOOD, &[("QUORATE_AUTH_ISSUERS", &list)], &[]).unwrap().config.auth.issuers
}

#[test]
fn the_file_and_the_environment_give_the_same_issuers() {
    let file = format!("{GOOD}[[auth.issuers]]\n{}\n", ENTRY.replace(", ", "\n"));
    let loaded = try_load(&file, &[], &[]).unwrap();
    let issuers = &loaded.config.auth.issuers;
    assert_eq!(*issuers, configured());
    assert_eq!(issuers[0].claims, ["sub"]);
    assert_eq!(issuers[0].clock_skew_s, 60);
    assert_eq!(try_load(&loaded.render(), &[], &[]).unwrap().config, loaded.config);
}

#[test]
fn issuers_with_one_url_need_their_own_instance_and_their_own_keys_or_audience() {
    let load = |more: &str| {
        let list =
            format!("[{{ {ENTRY} }}, {{ name = 'eu', url = 'https://id.example.com', {more} }}]");
        try_load(GOOD, &[], &[("auth.issuers", &list)])
    };
    let shared_logins = load("audience = 'prod', keys = 'eu.json'").unwrap_err();
    assert!(shared_logins.contains("its own instance"), "{shared_logins}");
    let shared_tokens = load("audience = 'prod', instance = 'eu'").unwrap_err();
    assert!(shared_tokens.contains("every token would fit both"), "{shared_tokens}");
    for more in [
        "instance = 'eu', audience = 'prod', keys = 'eu.json'",
        "instance = 'eu', audience = 'app', audience_claim = 'client_id'",
    ] {
        let loaded = load(more).unwrap();
        assert_eq!(loaded.config.auth.issuers[1].login_url(), "https://id.example.com#eu");
        assert_eq!(try_load(&loaded.render(), &[], &[]).unwrap().config, loaded.config);
    }
}

#[test]
fn a_wrong_issuer_is_refused_with_its_key() {
    let with = |more: &str| format!("[{{ {ENTRY}, {more} }}]");
    let at = |url: &str| format!("[{{ name = 'a', audience = 'b', url = '{url}' }}]");
    for (list, expected) in [
        ("k8s".to_owned(), "must be a list in TOML"),
        (format!("{{ {ENTRY} }}"), "begin each entry with [[auth.issuers]]"),
        ("[{ name = 'a', url = 'https://a' }]".to_owned(), "audience is missing"),
        (format!("[{{ {ENTRY} }}, {{ {ENTRY} }}]"), "issuer 2 of auth.issuers: an earlier issuer"),
        (at("id.example.com"), "url must be a URL"),
        (at("http://id.example.com"), "url must begin with https://"),
        (at("http://127.0.0.1.example.com"), "url must begin with https://"),
        (at("https://ann:secret@id.example.com"), "url must not contain credentials"),
        (with("keys = 'http://id.example.com/keys'"), "keys must begin with https://"),
        (with("claims = []"), "must be a list of 1 to 8 names"),
        (with("claims = 'sub'"), "must be a list of 1 to 8 names"),
        (with("claims = ['/realm_access/roles']"), "with dots for nested values"),
        (with("claims = ['$.realm_access.roles']"), "with dots for nested values"),
        (with("claims = ['groups[0]']"), "with dots for nested values"),
        (with("claims = ['realm_access.']"), "with dots for nested values"),
        (with("audience_claim = ''"), "must be a claim's name"),
        (with("instance = 'a b'"), "up to 32 letters"),
        (with("claim = ['sub']"), "did you mean claims?"),
        (with("administrators = ['ann']"), "belong above [[auth.issuers]]"),
        (with("clock_skew_s = 301"), "from 0 to 300"),
    ] {
        let error = try_load(GOOD, &[], &[("auth.issuers", &list)]).unwrap_err();
        assert!(error.contains(expected) && !error.contains("secret"), "{list}: {error}");
    }
    let with_file = "[{ name = 'a', audience = 'b', url = 'kubernetes/sa', keys = 'keys.json' }]";
    for list in [at("http://127.0.0.1:8080"), at("http://[::1]/realm"), with_file.to_owned()] {
        try_load(GOOD, &[], &[("auth.issuers", &list)]).unwrap();
    }
}
