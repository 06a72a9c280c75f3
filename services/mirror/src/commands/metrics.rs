//! The metrics of a runner, and the causes of its failures.

use std::{collections::BTreeMap, time::Duration};

use quorate_client::Client;
use quorate_kit::service::{Cause, Metric, Series, Service, Site, Step};

use crate::{Error, Observation};

quorate_kit::metrics! {
    STANDBY: Gauge "quorate_mirror_runner_standby" ["link"]
        "1 while this runner waits because another one is active, else 0";
    LAG_RECORDS: Gauge "quorate_mirror_runner_lag_records" ["link"]
        "Records that the runner knows it still has to copy. Absent on a standby, and while a group of the source can't be read";
    LAG: Gauge "quorate_mirror_runner_lag_seconds" ["link"]
        "The copy has everything that the source had acknowledged this long ago. Absent on a standby, and until the runner has copied each group once";
    COPIED_RECORDS: Counter "quorate_mirror_runner_copied_records_total" ["link"]
        "Records that this runner has sent to the copy";
    COPIED_BYTES: Counter "quorate_mirror_runner_copied_bytes_total" ["link"]
        "Bytes of their batches, as they were sent";
    TAKEOVERS: Counter "quorate_mirror_runner_takeovers_total" ["link"]
        "Times that this runner has begun to copy: at its start, as a standby, or after a failure";
}

/// Turns a runner's observations into metrics.
pub struct Meter {
    service: Service,
    link: String,
    /// Tells which site an error is from.
    other: Client,
    standby: Series,
    copied_records: Series,
    copied_bytes: Series,
    takeovers: Series,
    check: Step,
    /// Whether the last check failed for a cause that the log doesn't have yet.
    check_has_news: bool,
    has_seen_link: bool,
    run: Step,
    /// The groups of the source that are failing.
    groups: BTreeMap<u32, Step>,
}

impl Meter {
    pub fn new(service: &Service, link: &str, other: Client) -> Self {
        let series = |metric| service.metrics().series(metric, &[link]);
        Self {
            service: service.clone(),
            link: link.to_owned(),
            other,
            standby: series(STANDBY),
            copied_records: series(COPIED_RECORDS),
            copied_bytes: series(COPIED_BYTES),
            takeovers: series(TAKEOVERS),
            check: service.step(),
            check_has_news: false,
            has_seen_link: false,
            run: service.step(),
            groups: BTreeMap::new(),
        }
    }

    pub fn cause(&self, error: &Error) -> Cause {
        let Error::Client(error) = error else { return Cause::Other };
        let others = self.other.endpoints();
        let mut called =
            error.attempts().iter().chain([error]).filter_map(|error| error.endpoint());
        let is_other = called.any(|at| others.iter().any(|other| other.as_str() == at));
        Cause::at(if is_other { Site::Other } else { Site::Own }, error)
    }

    /// Whether to log the failure of the last check.
    pub fn check_has_news(&self) -> bool {
        self.check_has_news
    }

    /// Whether a check has ever found the link at both sites.
    pub fn has_seen_link(&self) -> bool {
        self.has_seen_link
    }

    pub fn note(&mut self, observation: Observation<'_>) {
        match observation {
            Observation::Checked(Ok(())) => {
                self.has_seen_link = true;
                self.check.succeeded();
                self.service.set_ready(true);
            }
            Observation::Checked(Err(error)) => {
                let cause = self.cause(error);
                self.check_has_news = self.check.failed(cause);
                // This failure is more recent than the one that ended the last run.
                self.run.succeeded();
            }
            Observation::StandingBy => {
                self.standby.set(1.0);
                self.run.succeeded();
                self.service.progress();
            }
            Observation::RunBegan => {
                self.standby.set(0.0);
                self.takeovers.add(1);
            }
            Observation::RunEnded(error) => {
                if let Some(cause) = error.map(|error| self.cause(error)) {
                    self.run.failed(cause);
                }
                self.groups.clear();
                self.set_lag(None, None);
            }
            Observation::GroupFailed { group, error } => {
                let cause = self.cause(error);
                self.groups.entry(group).or_insert_with(|| self.service.step()).failed(cause);
            }
            Observation::Copied { group, records, bytes, is_whole } => {
                if is_whole {
                    self.groups.remove(&group);
                }
                self.copied_records.add(records);
                self.copied_bytes.add(bytes);
                self.service.progress();
            }
            Observation::Lag { records, age } => {
                // A run that fails each time it reaches some group must not look repaired before.
                if age.is_some() {
                    self.run.succeeded();
                }
                self.set_lag(records, age);
            }
        }
    }

    fn set_lag(&self, records: Option<u64>, age: Option<Duration>) {
        let set = |metric: Metric, value: Option<f64>| {
            let series = value.map(|value| (vec![self.link.clone()], value));
            self.service.metrics().replace(metric, series);
        };
        set(LAG_RECORDS, records.map(|records| records as f64));
        set(LAG, age.map(|age| age.as_secs_f64()));
    }
}
