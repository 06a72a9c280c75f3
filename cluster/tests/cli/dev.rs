//! `quorate dev`.

mod sandbox;

use std::{
    fs,
    io::{Write as _, read_to_string},
    net::{TcpListener, TcpStream},
    os::unix::fs::MetadataExt as _,
    path::Path,
};

use kafka_protocol::messages::MetadataRequest;
use quorate_local::program;
use rustix::process::{Signal, kill_process_group};

use self::sandbox::{QUORATE, Sandbox, entries};
use crate::{
    cluster::text,
    kafka::{harness::Connection, transactions::client::Producer},
    moved_clock::Clock,
    outage::days_ahead,
};

fn http_get(url: &str, path: &str) -> String {
    let host = url.trim_start_matches("http://");
    let mut stream = TcpStream::connect(host).expect("the gateway listens");
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n").unwrap();
    read_to_string(stream).expect("an answer")
}

/// The addresses that Kafka clients are sent to.
fn brokers(bootstrap: &str) -> Vec<String> {
    let answer = Connection::to(bootstrap).call(9, &MetadataRequest::default());
    answer.brokers.iter().map(|at| format!("{}:{}", at.host.as_str(), at.port)).collect()
}

fn disk_bytes(path: &Path) -> u64 {
    match path.is_dir() {
        true => entries(path).iter().map(|entry| disk_bytes(entry)).sum(),
        // A running node renames files.
        false => path.metadata().map_or(0, |file| file.blocks() * 512),
    }
}

#[test]
fn everything_works_as_soon_as_the_addresses_are_printed() {
    for nodes in [1, 3] {
        let sandbox = Sandbox::new();
        let mut dev = sandbox.start(&["--nodes", &nodes.to_string()]);
        let summary = dev.summary();
        Connection::to(&summary.kafka).create_topic("orders", 2, &[]);
        dev.ok(&["log", "create", "users", "--table"]);
        assert!(http_get(&summary.http, "/v1/logs/users").starts_with("HTTP/1.1 200"));
        assert!(http_get(&summary.http, "/").contains("text/html"));
        assert_eq!(summary.endpoints.len() as u64, nodes);
        assert!(disk_bytes(&summary.dir) < nodes * 64_000_000);
        assert_eq!(dev.stop(Signal::INT), Some(0));
    }
}

#[test]
fn kafkas_transactions_can_be_turned_on() {
    let sandbox = Sandbox::new();
    let mut dev = sandbox.start(&["--kafka-transactions"]);
    let mut producer = Producer::start(Connection::to(&dev.summary().kafka), "copier");
    producer.connection.create_topic("orders", 1, &[]);
    producer.write(&["orders"], "paid");
    producer.commit().unwrap();
    assert_eq!(dev.ok(&["read", "orders"]), "paid\n");
    assert_eq!(dev.stop(Signal::INT), Some(0));
}

#[test]
fn the_data_is_deleted_before_it_exits_on_a_signal() {
    for signal in [Signal::INT, Signal::TERM, Signal::HUP] {
        let sandbox = Sandbox::new();
        let mut dev = sandbox.start(&[]);
        assert_eq!(sandbox.temporary_files().len(), 1);
        assert_eq!(dev.stop(signal), Some(0), "{signal:?}");
        assert!(sandbox.temporary_files().is_empty(), "{signal:?}");
        sandbox.wait_until_clean();
    }
}

#[test]
fn nothing_is_left_when_it_or_its_process_group_is_killed() {
    let sandbox = Sandbox::new();
    let stubborn = ["--", "sh", "-c", "trap '' TERM; setsid sleep 600 & echo started; wait"];
    assert_eq!(sandbox.start(&stubborn).stop(Signal::KILL), None);
    sandbox.wait_until_clean();

    let dev = sandbox.start(&stubborn);
    kill_process_group(dev.pid(), Signal::KILL).unwrap();
    sandbox.wait_until_clean();
}

#[test]
fn a_kept_directory_survives_a_kill_and_new_ports() {
    let sandbox = Sandbox::new();
    let mut first = sandbox.start(&["--dir", "data", "--nodes", "3"]);
    first.ok(&["log", "create", "users", "--table"]);
    first.ok(&["put", "users", "ann", "admin"]);
    fs::write(sandbox.path("data/notes"), "mine").unwrap();
    sandbox.fails(&["--dir", "data", "--", "true"], 1, "another quorate dev is running in it");
    first.stop(Signal::KILL);
    sandbox.wait_until_clean();
    sandbox.fails(&["--dir", "data", "--nodes", "1", "--", "true"], 1, "created with --nodes 3");

    let mut second = sandbox.start(&["--dir", "data"]);
    let kafka = second.summary().kafka;
    assert_eq!(brokers(&kafka), [kafka]);
    assert_eq!(second.ok(&["get", "users", "ann"]), "admin\n");
    assert_eq!(second.stop(Signal::TERM), Some(0));
    sandbox.wait_until_clean();
    assert_eq!(fs::read_to_string(sandbox.path("data/notes")).unwrap(), "mine");
}

#[test]
fn a_directory_with_other_files_is_refused_and_not_changed() {
    let sandbox = Sandbox::new();
    let file = sandbox.path("data/node1.toml");
    fs::create_dir(sandbox.path("data")).unwrap();
    fs::write(&file, "mine").unwrap();
    sandbox.fails(&["--dir", "data", "--", "true"], 1, "did not create, such as node1.toml");
    assert_eq!(fs::read_to_string(&file).unwrap(), "mine");
    assert_eq!(entries(&sandbox.path("data")), [file]);
}

#[test]
fn it_exits_with_the_code_of_its_command() {
    let sandbox = Sandbox::new();
    sandbox.fails(&["--", "sh", "-c", "sleep 600 & exit 42"], 42, "Quorate is ready");
    sandbox.fails(&["--", "sh", "-c", "kill -9 $$"], 137, "Quorate is ready");
    sandbox.fails(&["--", "./missing"], 127, "can't run ./missing");
    sandbox.wait_until_clean();
}

#[test]
fn a_command_can_use_the_cluster_while_it_handles_a_signal() {
    let sandbox = Sandbox::new();
    let script =
        r#"trap '"$Q" log list >/dev/null && exit 7' TERM; sleep 600 & echo started; wait"#;
    assert_eq!(sandbox.start(&["--", "sh", "-c", script]).stop(Signal::TERM), Some(7));
    sandbox.wait_until_clean();
}

#[test]
fn the_settings_of_the_user_reach_neither_the_servers_nor_the_command() {
    let sandbox = Sandbox::new();
    fs::create_dir_all(sandbox.path(".config/quorate")).unwrap();
    fs::write(sandbox.path(".config/quorate/profile.toml"), "from production").unwrap();
    let script = r#""$Q" log create orders >&2 && env | grep -E '^(QUORATE|KAFKA)_'"#;
    let mut command = sandbox.command(&["--", "sh", "-c", script]);
    for name in ["ENDPOINTS", "URL", "PROFILE", "CA", "TOKEN_FILE", "TIMEOUT", "JOIN", "ARCHIVE_TO"]
    {
        command.env(format!("QUORATE_{name}"), "from production");
    }
    let output = command.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let variables = text(&output.stdout);
    assert!(!variables.contains("from production"), "{variables}");
    assert!(variables.contains("QUORATE_URL=http://127.0.0.1:"), "{variables}");
    assert!(variables.contains("KAFKA_BOOTSTRAP_SERVERS=127.0.0.1:"), "{variables}");
    assert!(!variables.contains("Quorate is ready"), "stdout belongs to the command");
    sandbox.fails(&["--profile", "mine.toml", "--", "true"], 2, "can't use --profile");
}

#[test]
fn a_malformed_origin_is_a_usage_error() {
    Sandbox::new().fails(&["--allow-origin", "app", "--", "true"], 2, "an origin is http://");
}

#[test]
fn clients_are_sent_to_the_advertised_host() {
    let sandbox = Sandbox::new();
    let mut dev = sandbox.start(&["--listen", "127.0.0.1", "--advertise", "localhost"]);
    let kafka = dev.summary().kafka;
    assert!(kafka.starts_with("localhost:"), "{kafka}");
    assert_eq!(brokers(&kafka), [kafka]);
    assert!(dev.ok(&["member", "list"]).contains("localhost:"));
    assert_eq!(dev.stop(Signal::TERM), Some(0));
}

#[test]
fn a_port_in_use_is_reported_with_its_option() {
    let sandbox = Sandbox::new();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port().to_string();
    for option in ["--kafka-port", "--http-port"] {
        sandbox.fails(&[option, &port, "--", "true"], 1, &format!("another port with {option}"));
    }
    sandbox.wait_until_clean();
}

#[test]
fn a_missing_server_is_reported_with_its_package() {
    // A hard link needs the file system of the program.
    let dir = tempfile::tempdir_in(program::dir().unwrap()).unwrap();
    let alone = dir.path().join("quorate");
    fs::hard_link(QUORATE, &alone).unwrap();
    let mut command = program::command(alone);
    let output = command.args(["dev", "--", "true"]).env("PATH", dir.path()).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(text(&output.stderr).contains("quorate-server"), "{output:?}");
}

#[test]
fn a_server_that_exits_is_named_and_stops_the_rest() {
    let sandbox = Sandbox::new();
    let mut dev = sandbox.start(&["--", "sh", "-c", "echo started; sleep 600"]);
    sandbox.kill("node1.toml");
    assert_eq!(dev.exit_code(), Some(1));
    let message = dev.stderr();
    assert!(message.contains("node1 exited with signal: 9"), "{message}");

    // In place of a node, the command line refuses the node's options and exits at once.
    let mut command = sandbox.command(&["--", "true"]);
    let output = command.env("QUORATE_NODE_BIN", QUORATE).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(text(&output.stderr).contains("its last output: Usage: quorate"), "{output:?}");
    sandbox.wait_until_clean();
}

#[test]
fn records_get_the_right_time_after_a_kept_directory_was_unused_for_days() {
    let Some(clock) = Clock::new() else {
        return quorate_local::skip("faketime", "libfaketime is not installed (Debian: faketime)");
    };
    let sandbox = Sandbox::new();
    let script = "echo a | $Q append l --create >&2 && $Q read l --last 1 --format json";
    for day in [0, 3] {
        clock.set(day);
        let mut command = sandbox.command(&["--dir", "data", "--", "sh", "-c", script]);
        let output = command.envs(clock.variables()).output().expect("it runs");
        assert!(output.status.success(), "{}", text(&output.stderr));
        assert_eq!(days_ahead(&text(&output.stdout)), day);
    }
}
