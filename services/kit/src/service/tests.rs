//! The parts of the runtime that need no cluster. `cluster/tests/cli/services` has the others.

use std::time::Duration;

use proptest::{prelude::*, test_runner::RngSeed};
use tracing::Level;

use super::{Cause, Metrics, Probe, Runtime, ServiceKind, logging, metrics::MAX_SERIES};
use crate::output::{Color, Format, Output};

crate::metrics! {
    LAG: Gauge "lag" ["group"] "Records to read";
    WAIT: Histogram "wait_seconds" [] "Time waited";
}

fn runtime() -> Runtime {
    Runtime::detached(Output::new(Format::Table, Color::Never))
}

fn problems(runtime: &Runtime) -> Vec<String> {
    let scrape = runtime.scrape();
    let cause = |line: &str| {
        let rest = line.strip_prefix("quorate_service_problem{service=\"archiver\",cause=\"")?;
        rest.strip_suffix("\"} 1").map(str::to_owned)
    };
    scrape.lines().filter_map(cause).collect()
}

#[test]
fn a_cause_shows_while_any_step_fails_for_it() {
    let runtime = runtime();
    let service = runtime.service(ServiceKind::Archiver);
    let mut rounds = service.step();
    let mut upkeep = service.step();
    assert!(rounds.failed(Cause::StoreUnreachable));
    assert!(!rounds.failed(Cause::StoreUnreachable), "a repeated failure isn't logged");
    upkeep.failed(Cause::StoreUnreachable);
    assert!(rounds.failed(Cause::StoreCredentials), "a new cause is logged");
    assert_eq!(problems(&runtime), ["store_credentials", "store_unreachable"]);
    assert!(rounds.succeeded());
    assert!(!rounds.succeeded(), "only the first success is logged");
    assert_eq!(problems(&runtime), ["store_unreachable"]);
    drop(upkeep);
    assert!(service.optional_step().failed(Cause::ClusterPermissions));
    assert!(problems(&runtime).is_empty());
    assert!(rounds.failed(Cause::StoreUnreachable), "a failure after a success is logged");
}

#[test]
fn a_bad_credential_hides_the_outage_that_it_looks_like() {
    let runtime = runtime();
    let service = runtime.service(ServiceKind::Archiver);
    let mut rounds = service.step();
    let mut check = service.step();
    rounds.failed(Cause::ClusterUnreachable);
    check.failed(Cause::CertificateExpired);
    assert_eq!(problems(&runtime), ["certificate_expired"]);
    check.failed(Cause::OtherSiteCredentials);
    assert_eq!(problems(&runtime), ["cluster_unreachable", "other_site_credentials"]);
}

#[test]
fn a_listeners_certificate_hides_no_failure_of_the_services_own_calls() {
    let runtime = runtime();
    let service = runtime.service(ServiceKind::Kafka);
    let mut listener = service.listener_step();
    let mut lease = service.step();
    listener.failed(Cause::CredentialFile);
    lease.failed(Cause::ClusterCredentials);
    assert_eq!(service.causes(), [Cause::CredentialFile, Cause::ClusterCredentials]);

    let mut own_files = service.step();
    own_files.failed(Cause::CredentialFile);
    assert_eq!(service.causes(), [Cause::CredentialFile]);
}

#[test]
fn a_process_is_ready_when_all_of_its_services_are() {
    let runtime = runtime();
    let services = [runtime.service(ServiceKind::Http), runtime.service(ServiceKind::Kafka)];
    services[0].set_ready(true);
    let mut lease = services[1].step();
    lease.failed(Cause::ClusterCredentials);
    let answer = Probe::Ready.answer(&services);
    assert_eq!(answer.status(), 503);
    assert_eq!(answer.body(), "kafka: not ready: cluster_credentials\n");
    assert_eq!(Probe::Live.answer(&services).status(), 200);
    services[1].set_ready(true);
    assert_eq!(Probe::Ready.answer(&services).status(), 200);
}

#[test]
fn a_histogram_counts_each_duration_in_all_buckets_that_hold_it() {
    let metrics = Metrics::default();
    for seconds in [1, 2, 1000] {
        metrics.series(WAIT, &[]).observe(Duration::from_secs(seconds));
    }
    let text = metrics.text();
    for line in [
        "# TYPE wait_seconds histogram",
        "wait_seconds_bucket{le=\"0.5\"} 0",
        "wait_seconds_bucket{le=\"1\"} 1",
        "wait_seconds_bucket{le=\"900\"} 2",
        "wait_seconds_bucket{le=\"+Inf\"} 3",
        "wait_seconds_sum 1003",
        "wait_seconds_count 3",
    ] {
        assert!(text.lines().any(|written| written == line), "{line}\n{text}");
    }
}

#[test]
fn the_series_of_a_metric_are_bounded_and_can_be_replaced() {
    let metrics = Metrics::default();
    assert_eq!(METRICS, [LAG, WAIT]);
    metrics.replace(LAG, (0..MAX_SERIES + 5).map(|group| (vec![group.to_string()], 1.0)));
    metrics.series(LAG, &["one more"]).set(1.0);
    assert_eq!(metrics.text().lines().filter(|line| line.starts_with("lag{")).count(), MAX_SERIES);
    metrics.replace(LAG, [(vec!["a\"b\\c\n".to_owned()], 7.0)]);
    assert!(metrics.text().ends_with("# TYPE lag gauge\nlag{group=\"a\\\"b\\\\c\\n\"} 7\n"));
}

#[test]
fn other_libraries_log_only_warnings_unless_they_are_named() {
    let filter = logging::filter("debug, h2=trace,quorate_client=error").unwrap();
    assert!(filter.would_enable("quorate_archive::writer", &Level::DEBUG));
    assert!(!filter.would_enable("object_store::client", &Level::INFO));
    assert!(filter.would_enable("object_store::client", &Level::WARN));
    assert!(filter.would_enable("h2::codec", &Level::TRACE));
    assert!(!filter.would_enable("quorate_client::call", &Level::WARN));
    for wrong in ["", "inof", "h2=debug", "info,h2=", "info,h2=loud"] {
        assert!(logging::filter(wrong).is_err(), "{wrong:?}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn no_label_value_breaks_out_of_its_line(value in prop::collection::vec(any::<char>(), 0..20)) {
        let value: String = value.into_iter().collect();
        let metrics = Metrics::default();
        metrics.series(LAG, &[&value]).set(1.0);
        let text = metrics.text();
        let line = text.split_terminator('\n').nth(2).unwrap();
        let quoted = line.strip_prefix("lag{group=\"").unwrap().strip_suffix("\"} 1").unwrap();
        let unescaped = quoted.replace("\\\\", "").replace("\\\"", "").replace("\\n", "");
        prop_assert!(!unescaped.contains(|c: char| c == '"' || c == '\\' || c.is_control()), "{}", line);
    }

    #[test]
    fn a_filter_needs_a_general_level(text in "(info|off|h2|=|,| |x){0,8}") {
        let has_level = text.split(',').any(|part| matches!(part.trim(), "info" | "off"));
        prop_assert!(logging::filter(&text).is_err() || has_level);
    }
}
