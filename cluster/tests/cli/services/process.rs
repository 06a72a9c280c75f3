//! Probes, the metrics of requests, signals and the log.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use serde_json::Value;

use super::monitored::{Monitored, get};
use crate::cluster::{Cluster, TIMEOUT};

fn gateway(cluster: &Cluster, options: &[&str]) -> Monitored {
    let command = cluster.command(&[&["gateway"], options].concat());
    let gateway = Monitored::start(cluster, "http", command);
    gateway.wait_until_well(cluster);
    gateway
}

#[test]
fn a_gateway_answers_probes_on_both_ports_and_counts_requests_by_route() {
    let cluster = Cluster::of(1);
    cluster.ok(&["log", "create", "l"]);
    let gateway = gateway(&cluster, &[]);
    let status = |path| get(&gateway.clients, path).unwrap().0;
    assert_eq!([status("/livez"), status("/readyz")], [200, 200]);
    assert_eq!([status("/v1/logs/l"), status("/v1/logs/m"), status("/metrics")], [200, 404, 404]);
    assert_eq!(gateway.get("/v1/logs").0, 404, "the port for metrics serves no data");

    let route = r#"method="GET",route="/v1/logs/{name}""#;
    for (sample, value) in [
        (format!("requests_total{{{route},status=\"200\"}}"), 1.0),
        (format!("requests_total{{{route},status=\"404\"}}"), 1.0),
        (r#"requests_total{method="other",route="other",status="404"}"#.to_owned(), 1.0),
        (format!("request_duration_seconds_count{{{route}}}"), 2.0),
        (r#"errors_total{kind="LOG_NOT_FOUND"}"#.to_owned(), 1.0),
    ] {
        assert_eq!(gateway.metric(&format!("quorate_http_{sample}")), value, "{sample}");
    }
    assert_eq!(gateway.common("ready", ""), 1.0);

    let taken = cluster.fails(&["gateway", "--metrics", &gateway.address], 1);
    assert!(taken.contains(&format!("can't listen on {}", gateway.address)), "{taken}");
    assert!(cluster.fails(&["gateway", "--log-level", "loud"], 2).contains("is not a level"));
}

#[test]
fn during_the_stop_delay_a_gateway_is_not_ready_but_serves() {
    let cluster = Cluster::of(1);
    let gateway = gateway(&cluster, &["--stop-delay", "1h"]);
    gateway.process.signal(libc::SIGHUP).unwrap();
    gateway.process.signal(libc::SIGTERM).unwrap();
    gateway.wait(&cluster, "it is not ready", || gateway.get("/readyz").0 == 503);
    assert_eq!(get(&gateway.clients, "/readyz"), Some((503, "http: stopping\n".to_owned())));
    assert_eq!(get(&gateway.clients, "/v1/logs").unwrap().0, 200);
    assert_eq!(gateway.get("/livez").0, 200);

    gateway.process.signal(libc::SIGTERM).unwrap();
    let code = gateway.exit_code(&cluster);
    assert!(matches!(code, Some(0 | 130)), "a second signal ends the delay: {code:?}");
}

#[test]
fn a_gateway_finishes_a_request_in_progress_after_its_port_has_closed() {
    let cluster = Cluster::of(1);
    cluster.ok(&["log", "create", "l"]);
    let gateway = gateway(&cluster, &["--stop-delay", "100ms", "--timeout", "1m"]);
    let mut upload = TcpStream::connect(&gateway.clients).unwrap();
    upload.set_read_timeout(Some(TIMEOUT)).unwrap();
    let head = "POST /v1/logs/l/records HTTP/1.1\r\nhost: localhost\r\ncontent-type: text/plain\r\n\
                content-length: 4\r\nexpect: 100-continue\r\n\r\n";
    upload.write_all(head.as_bytes()).unwrap();
    let mut interim = [0; "HTTP/1.1 100 Continue\r\n\r\n".len()];
    upload.read_exact(&mut interim).unwrap();

    gateway.process.signal(libc::SIGTERM).unwrap();
    gateway.wait(&cluster, "the port closes", || TcpStream::connect(&gateway.clients).is_err());
    assert_eq!(gateway.get("/livez").0, 200);
    upload.write_all(b"last").unwrap();
    let mut answer = String::new();
    upload.read_to_string(&mut answer).unwrap();
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    assert_eq!(gateway.exit_code(&cluster), Some(0));
    assert_eq!(cluster.ok(&["read", "l"]), "last\n");
}

#[test]
fn the_log_has_the_events_of_the_sdk_in_the_format_and_at_the_level_asked_for() {
    let mut cluster = Cluster::of(1);
    let level = "info,quorate_client=debug";
    let json = gateway(&cluster, &["--log-format", "json", "--log-level", level]);
    let quiet = gateway(&cluster, &["--log-level", "error"]);
    let plain = gateway(&cluster, &[]);
    for gateway in [&json, &quiet, &plain] {
        gateway.wait(&cluster, "its address", || gateway.log().contains("listening on"));
    }
    let note = "callers without a token are anonymous, so a secured cluster refuses them";
    plain.wait(&cluster, "the note", || plain.log().lines().any(|line| line == note));
    assert_eq!(quiet.log(), format!("listening on http://{}\n", quiet.clients));

    cluster.kill_node(1);
    json.wait(&cluster, "an event of the SDK", || json.log().contains("an attempt failed"));
    let log = json.log();
    // The address is on stdout, and the last line may be incomplete.
    let lines = log.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    let lines = lines.filter(|line| !line.starts_with("listening on"));
    let lines: Vec<Value> = lines.map(|line| serde_json::from_str(line).expect(line)).collect();
    assert!(lines.iter().any(|line| line["message"] == note && line["level"] == "INFO"), "{log}");
}
