//! Tables of good and bad configurations, with the exact messages.

mod bad;
mod issuers;
mod page;

use std::{
    collections::BTreeSet,
    ffi::OsString,
    os::unix::ffi::OsStringExt,
    path::{Path, PathBuf},
};

use quorate_state_machine::access::PrincipalName;

use super::{
    layers::Layers,
    schema::{KEYS, Kind},
    *,
};

const GOOD: &str = r#"cluster_id = "4c5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10"
node_id = 1
data_dir = "data/1"

[listen]
client = "127.0.0.1:7101"
peer = "127.0.0.1:7201"
http = "127.0.0.1:7301"

[[nodes]]
id = 1
peer = "127.0.0.1:7201"
client = "127.0.0.1:7101"
[[nodes]]
id = 2
peer = "127.0.0.1:7202"
client = "127.0.0.1:7102"
[[nodes]]
id = 3
peer = "127.0.0.1:7203"
client = "127.0.0.1:7103"
"#;

fn try_load(
    file: &str,
    environment: &[(&str, &str)],
    flags: &[(&str, &str)],
) -> Result<Loaded, String> {
    let mut layers = Layers::default();
    layers.file(Path::new("n.toml"), file);
    for (name, value) in environment {
        layers.variable(name.as_ref(), value.as_ref());
    }
    for (key, value) in flags {
        let flag = format!("--set {key}");
        layers.flag(&Override { flag, key: (*key).into(), value: (*value).into() });
    }
    layers.finish(Some(Path::new("n.toml"))).map_err(|e| e.to_string())
}

fn good() -> Config {
    try_load(GOOD, &[], &[]).unwrap().config
}

#[test]
fn what_is_not_set_has_its_default() {
    let config = good();
    assert_eq!((config.node_id, config.groups, config.nodes.len()), (1, 1, 3));
    assert_eq!(
        config.raft,
        Raft { heartbeat_ms: 75, election_min_ms: 225, election_max_ms: 450, threads: 0 }
    );
    assert_eq!(config.log.segment_bytes(), 64 * 1024 * 1024);
    assert_eq!(config.limits.max_request_bytes(), 12 * 1024 * 1024);
    assert_eq!(config.advertise_peer(), "127.0.0.1:7201");
    assert_eq!(config.others().map(|n| n.id).collect::<Vec<_>>(), [2, 3]);
}

#[test]
fn the_default_size_of_a_request_fits_into_a_small_limit_on_appends_in_flight() {
    let config = try_load(GOOD, &[], &[("limits.inflight_mb", "8")]).unwrap().config;
    assert_eq!(config.limits.max_request_mb, 8);
}

#[test]
fn plaintext_needs_a_setting_with_certificates_or_beyond_loopback() {
    use super::Plaintext::{Allow, Forbid};
    let plaintext = |flags: &[&[(&str, &str)]]| {
        try_load(GOOD, &[], &flags.concat()).map(|loaded| loaded.config.listen.plaintext)
    };
    let certificates = [("tls.certificate", "a"), ("tls.key", "b"), ("tls.ca", "c")];
    let allow = [("listen.plaintext", "allow")];
    assert_eq!(plaintext(&[]), Ok(Allow));
    assert_eq!(plaintext(&[&certificates]), Ok(Forbid));
    assert_eq!(plaintext(&[&certificates, &allow]), Ok(Allow));
    let exposed: [&[(&str, &str)]; 3] = [
        &[("listen.client", "0.0.0.0:7101"), ("listen.advertise_client", "127.0.0.1:7101")],
        &[("listen.peer", "[::]:7201"), ("listen.advertise_peer", "127.0.0.1:7201")],
        &[("listen.http", "node1.example:7301")],
    ];
    for port in exposed {
        let refusal = plaintext(&[port]).unwrap_err();
        for way_out in ["set tls.certificate", "listen.plaintext = \"allow\""] {
            assert!(refusal.contains(way_out), "{refusal}");
        }
        assert_eq!(plaintext(&[port, &certificates]), Ok(Forbid));
        assert_eq!(plaintext(&[port, &allow]), Ok(Allow));
    }
}

#[test]
fn flags_over_environment_over_file_over_default() {
    let file =
        format!("{GOOD}[raft]\nheartbeat_ms = 50\nelection_min_ms = 300\n[log]\ncache_mb = 9");
    let environment = [
        ("QUORATE_RAFT_HEARTBEAT_MS", "60"),
        ("QUORATE_RAFT_ELECTION_MIN_MS", "350"),
        // Not set: what a compose file passes then.
        ("QUORATE_LOG_CACHE_MB", ""),
        ("QUORATE_LOG_OUTPUT_FORMAT", "json"),
        // Not ours.
        ("QUORATE_LOG", "debug"),
        ("QUORATE_SERVICE_HOST", "10.0.0.1"),
        ("QUORATE_PORT_7101_TCP", "tcp://10.0.0.1:7101"),
        ("QUORATE_ARCHIVE_TO", "./backup"),
        ("QUORATE_CRASH_AT", "apply.begin"),
        ("QUORATE_ENDPOINTS", "http://127.0.0.1:7101"),
        ("PATH", "/bin"),
    ];
    let loaded = try_load(&file, &environment, &[("raft.heartbeat_ms", "70")]).unwrap();
    let config = &loaded.config;
    assert_eq!((config.raft.heartbeat_ms, config.raft.election_min_ms), (70, 350));
    assert_eq!((config.log.cache_mb, config.log_output.format), (9, LogFormat::Json));
    let origin = |key| loaded.origin(key).to_string();
    assert_eq!(origin("raft.heartbeat_ms"), "--set raft.heartbeat_ms");
    assert_eq!(origin("raft.election_min_ms"), "environment QUORATE_RAFT_ELECTION_MIN_MS");
    assert_eq!(origin("log.cache_mb"), "n.toml:26");
    assert_eq!(origin("log.segment_mb"), "default");
}

/// The variables that Kubernetes sets in every container of a namespace for a service in it, with a
/// named port and one port of each protocol.
fn service(name: &str) -> Vec<(String, String)> {
    let name = name.to_uppercase().replace(['-', '.'], "_");
    let mut made = vec![
        (format!("{name}_SERVICE_HOST"), "10.0.0.1".to_owned()),
        (format!("{name}_SERVICE_PORT"), "7101".to_owned()),
        (format!("{name}_SERVICE_PORT_GRPC"), "7101".to_owned()),
        (format!("{name}_PORT"), "tcp://10.0.0.1:7101".to_owned()),
    ];
    for protocol in ["TCP", "UDP", "SCTP"] {
        let lower = protocol.to_lowercase();
        let port = format!("{name}_PORT_7101_{protocol}");
        made.extend([
            (port.clone(), format!("{lower}://10.0.0.1:7101")),
            (format!("{port}_PROTO"), lower),
            (format!("{port}_PORT"), "7101".to_owned()),
            (format!("{port}_ADDR"), "10.0.0.1".to_owned()),
        ]);
    }
    made
}

/// Nodes start with their own settings, whatever the services of their namespace are called.
#[test]
fn services_are_no_settings() {
    let sections = KEYS.iter().filter_map(schema::Key::section);
    let keys = KEYS.iter().map(|key| key.path);
    let others = ["endpoints", "timeout", "config", "node", "crash-at"];
    let names = sections.chain(keys).chain(others).map(|name| format!("quorate-{name}"));
    for name in names.chain(["quorate".to_owned()]) {
        let made = service(&name);
        let variables: Vec<_> = made.iter().map(|(n, v)| (n.as_str(), v.as_str())).collect();
        let loaded = try_load(GOOD, &variables, &[]).unwrap_or_else(|e| panic!("{name}: {e}"));
        assert_eq!(loaded.config, good(), "{name}");
    }
}

#[test]
fn set_but_empty_is_not_set() {
    let mut names: Vec<String> = KEYS.iter().map(schema::Key::variable).collect();
    names.extend(["QUORATE_LOG_SEGMENT".to_owned(), "QUORATE_NODEID".to_owned()]);
    let environment: Vec<_> = names.iter().map(|name| (name.as_str(), "")).collect();
    assert_eq!(try_load(GOOD, &environment, &[]).unwrap().config, good());
}

#[test]
fn everything_can_be_set_without_a_file() {
    let environment: Vec<(OsString, OsString)> = [
        ("QUORATE_CLUSTER_ID", "4c5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10"),
        ("QUORATE_NODE_ID", "1"),
        ("QUORATE_DATA_DIR", "data/1"),
        ("QUORATE_LISTEN_CLIENT", "127.0.0.1:7101"),
        ("QUORATE_LISTEN_PEER", "0.0.0.0:7201"),
        ("QUORATE_LISTEN_HTTP", "[::]:7301"),
        ("QUORATE_LISTEN_ADVERTISE_PEER", "one:7201"),
        ("QUORATE_LISTEN_PLAINTEXT", "allow"),
        ("QUORATE_NODES", r#"[{ id = 1, peer = "one:7201", client = "127.0.0.1:7101" }]"#),
    ]
    .map(|(name, value)| (name.into(), value.into()))
    .to_vec();
    let loaded = load(&Sources { environment, ..Sources::default() }).unwrap();
    assert_eq!(loaded.config.advertise_peer(), "one:7201");
}

const JOINS: &str = r#"name = "quorate-0"
join = ["quorate-0.quorate:7101", "quorate-1.quorate:7101"]
data_dir = "data"
listen = { client = "0.0.0.0:7101", peer = "0.0.0.0:7201", http = "0.0.0.0:7301", advertise_client = "quorate-0.quorate:7101", advertise_peer = "quorate-0.quorate:7201", plaintext = "allow" }
"#;

#[test]
fn a_name_and_addresses_are_enough() {
    let loaded = try_load(JOINS, &[], &[]).unwrap();
    assert!(loaded.config.joins_by_name() && loaded.warnings.is_empty(), "{loaded:?}");
    assert_eq!(try_load(&loaded.render(), &[], &[]).unwrap().config, loaded.config);
    let environment = [("QUORATE_NAME", "b.c-1"), ("QUORATE_JOIN", "a:1, b:2")];
    let config = try_load(JOINS, &environment, &[]).unwrap().config;
    assert_eq!(
        (config.name.as_deref(), config.join),
        (Some("b.c-1"), vec!["a:1".into(), "b:2".into()])
    );
    let both = try_load(GOOD, &environment, &[]).unwrap();
    assert!(!both.config.joins_by_name());
    assert_eq!(both.warnings, ["join is not used, because node_id is set"]);
    for (key, bad, part) in [
        ("name", "A", "name = \"A\": must be a name in quotes"),
        ("name", "a..b", "must be a name"),
        ("name", "-a", "must be a name"),
        ("join", "a", "join = \"a\": the port is missing"),
        ("join", "0.0.0.0:1", "can't be called"),
        ("join", "", "join is empty"),
        ("nodes", "[{ id = 1, peer = \"a:1\", client = \"a:2\" }]", "nodes has no effect"),
    ] {
        let problem = try_load(JOINS, &[], &[(key, bad)]).unwrap_err();
        assert!(problem.contains(part), "{key} = {bad}: {problem}");
    }
    let nameless = JOINS.split_once('\n').unwrap().1;
    let problem = try_load(nameless, &[], &[]).unwrap_err();
    assert!(problem.contains("needs a name"), "{problem}");
}

#[test]
fn a_zone_is_a_short_plain_name() {
    let zone = |name: &str| try_load(GOOD, &[("QUORATE_ZONE", name)], &[]);
    let longest = "z".repeat(32);
    for good in ["eu-1", "1", "us_East.b", &longest] {
        assert_eq!(zone(good).unwrap().config.zone.as_deref(), Some(good));
    }
    let long = "z".repeat(33);
    for bad in ["eu 1", "eu,us", "zürich", "a/b", &long] {
        let problem = zone(bad).unwrap_err();
        assert!(problem.contains("must be up to 32 letters"), "{bad}: {problem}");
    }
}

#[test]
fn an_archive_is_a_folder_or_a_bucket_and_its_urls_hold_no_secret() {
    let set = |key: &str, value: &str| try_load(GOOD, &[], &[(&format!("archive.{key}"), value)]);
    for good in ["backup", "/mnt/a@b", "file:///mnt/backup", "s3://backups", "s3://backups/a/b/"] {
        assert_eq!(set("url", good).unwrap().config.archive.url.as_deref(), Some(good));
    }
    for bad in ["", "s3://", "s3:/backups", "s3://a b", "s3://a/b//c", "gs://a", "file://backup"] {
        let problem = set("url", bad).unwrap_err();
        assert!(problem.contains("archive.url: invalid location"), "{bad}: {problem}");
    }
    set("s3_endpoint", "http://127.0.0.1:8333").unwrap();
    assert!(set("s3_endpoint", "127.0.0.1:8333").unwrap_err().contains("must be \"https://"));
    for (key, url) in [("url", "s3://id:hush@backups"), ("s3_endpoint", "https://a/?key=hush")] {
        let problem = set(key, url).unwrap_err();
        assert!(problem.contains("credentials") && !problem.contains("hush"), "{problem}");
    }
    let both = [("archive.s3_credentials", "keys"), ("archive.s3_instance_credentials", "true")];
    assert!(try_load(GOOD, &[], &both).unwrap_err().contains("exclude each other"));
}

#[test]
fn a_file_that_is_not_there_is_named() {
    let file = Some(PathBuf::from("/nowhere/n.toml"));
    let error = load(&Sources { file, ..Sources::default() }).unwrap_err().to_string();
    assert_eq!(error, "/nowhere/n.toml: cannot be read: No such file or directory (os error 2)");
}

#[test]
fn a_directory_that_is_not_utf8_is_refused_not_changed() {
    let bad = OsString::from_vec(b"/data/\xff".to_vec());
    let environment = vec![("QUORATE_DATA_DIR".into(), bad)];
    let error = load(&Sources { environment, ..Sources::default() }).unwrap_err().to_string();
    assert_eq!(error, "environment QUORATE_DATA_DIR: data_dir is not UTF-8");
}

#[test]
fn what_is_probably_not_intended_is_a_warning() {
    let two = &GOOD[..GOOD.rfind("[[nodes]]").unwrap()];
    let loaded = try_load(two, &[], &[("log.retain_mb", "32")]).unwrap();
    assert_eq!(
        loaded.warnings,
        [
            "nodes has 2 entries: 2 nodes tolerate no more failures than 1 do, and every commit \
             waits for one more node",
            "log.retain_mb = 32 is less than log.segment_mb = 64: only whole segments are removed, \
             so more than log.retain_mb is kept",
        ]
    );
    assert_eq!(try_load(GOOD, &[], &[]).unwrap().warnings, [""; 0]);
}

#[test]
fn consensus_has_threads_for_the_groups_of_later_splits_too() {
    let threads = |groups, threads| {
        let loaded = try_load(GOOD, &[], &[("groups", groups), ("raft.threads", threads)]);
        loaded.map(|loaded| loaded.config.consensus_threads())
    };
    for (groups, configured, expected) in [("1", "1", 1), ("1", "8", 8), ("64", "8", 8)] {
        assert_eq!(threads(groups, configured).unwrap(), expected);
    }
    assert_eq!(threads("64", "0").unwrap(), good().edge_threads().min(16));
    assert!(threads("64", "17").unwrap_err().to_string().contains("raft.threads"));
}

#[test]
fn the_rendered_configuration_gives_itself_again() {
    let flags = [
        ("groups", "3"),
        ("threads", "5"),
        ("log.durability", "direct"),
        ("state.compression", "zstd"),
        ("listen.advertise_peer", "127.0.0.1:7201"),
        ("data_dir", "a \"quoted\" dir"),
        ("log_output.format", "json"),
    ];
    let loaded = try_load(GOOD, &[], &flags).unwrap();
    let text = loaded.render();
    let again = try_load(&text, &[], &[]).unwrap_or_else(|e| panic!("{e}\n{text}"));
    assert_eq!(again.config, loaded.config);
    let lines: Vec<(&str, &str)> =
        text.lines().filter_map(|l| l.split_once('#')).map(|(a, b)| (a.trim(), b.trim())).collect();
    assert!(lines.contains(&("groups = 3", "--set groups")), "{text}");
    assert!(lines.contains(&("heartbeat_ms = 75", "default")), "{text}");
}

/// Every key of the table exists in `Config`, and the other way round; and every default is within
/// its own bounds.
#[test]
fn the_table_of_keys_is_the_configuration() {
    let mut config = good();
    config.listen.advertise_client = Some("a:1".into());
    config.listen.advertise_peer = Some("a:2".into());
    config.auth.administrators = vec![PrincipalName::new("ann").unwrap()];
    config.auth.issuers = issuers::configured();
    let file = Some("a.pem".into());
    config.name = Some("a".to_owned());
    config.join = vec!["a:1".to_owned()];
    config.zone = Some("eu-1".to_owned());
    config.tls.certificate = file.clone();
    config.tls.key = file.clone();
    config.tls.ca = file.clone();
    config.tls.client_ca = file.clone();
    config.tls.crl = file.clone();
    config.archive.url = Some("s3://backups/prod".to_owned());
    config.archive.s3_endpoint = Some("http://127.0.0.1:8333".to_owned());
    config.archive.s3_region = Some("eu-west-1".to_owned());
    config.archive.s3_ca = file.clone();
    config.archive.s3_credentials = file;
    let mut found = BTreeSet::new();
    for (name, value) in toml::Table::try_from(&config).unwrap() {
        let keys = match value {
            toml::Value::Table(section) => {
                section.into_iter().map(|(key, value)| (format!("{name}.{key}"), value)).collect()
            }
            value => vec![(name, value)],
        };
        for (path, value) in keys {
            let key = schema::find(&path).unwrap_or_else(|| panic!("{path} is not in the table"));
            if key.kind != Kind::Nodes {
                values::check(key.path, key.kind, &value).unwrap();
            }
            found.insert(key.path);
        }
    }
    let table: BTreeSet<_> = KEYS.iter().map(|key| key.path).collect();
    assert_eq!(found, table);
    assert_eq!(table.len(), KEYS.len(), "a key is twice in the table");
    let variables: BTreeSet<_> = KEYS.iter().map(schema::Key::variable).collect();
    assert_eq!(variables.len(), KEYS.len(), "two keys have one variable");
}

/// Every word that the table allows is one that `Config` understands.
#[test]
fn every_choice_is_understood() {
    for key in KEYS {
        if let Kind::Choice(words) = key.kind {
            for word in words {
                let mut flags = vec![(key.path, *word)];
                if *word == "forbid" {
                    // Plaintext can be forbidden only where there are certificates.
                    flags.extend([("tls.certificate", "a"), ("tls.key", "b"), ("tls.ca", "c")]);
                }
                try_load(GOOD, &[], &flags).unwrap();
            }
        }
    }
}

#[test]
fn a_duration_or_size_may_have_its_own_unit_if_nothing_is_rounded() {
    let set = |key, value| try_load(GOOD, &[], &[(key, value)]).map(|loaded| loaded.config);
    for (key, text, number) in [
        ("log.retain_mb", "1.50 GiB", "1536"),
        ("reads.floor_staleness_ms", "1.5s", "1500"),
        ("scrub.interval_s", "1d 00h", "86400"),
        ("scrub.mb_per_s", "7MB/s", "7"),
    ] {
        assert_eq!(set(key, text).unwrap(), set(key, number).unwrap(), "{key}");
    }
    for (key, text) in [("scrub.interval_s", "1d 1ms"), ("log.retain_mb", "1h"), ("groups", "1k")] {
        assert!(set(key, text).unwrap_err().contains(&format!("{text:?}: must be")), "{key}");
    }
}

#[test]
fn an_endless_file_is_refused() {
    let sources = super::Sources { file: Some("/dev/zero".into()), ..Default::default() };
    assert!(super::load(&sources).unwrap_err().to_string().contains("larger than 1 MiB"));
}
