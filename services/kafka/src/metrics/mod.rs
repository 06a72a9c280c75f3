//! Counting requests and logins. A request that succeeds costs two readings of the clock and a few
//! atomic additions, and takes no lock.

mod errors;
pub(crate) mod table;

use std::{sync::OnceLock, time::Instant};

use kafka_protocol::{ResponseError, messages::ApiKey};
use quorate_kit::service::{Series, Service};

pub(crate) use self::errors::HasErrors;

/// More than the highest key of any request that is offered.
const API_KEYS: usize = 128;

/// A value of the label `reason` of failed logins.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LoginFailure {
    Refused,
    Missing,
    Mechanism,
    Tls,
    Unchecked,
}

impl LoginFailure {
    const ALL: [Self; 5] =
        [Self::Refused, Self::Missing, Self::Mechanism, Self::Tls, Self::Unchecked];

    fn name(self) -> &'static str {
        match self {
            Self::Refused => "refused",
            Self::Missing => "missing",
            Self::Mechanism => "mechanism",
            Self::Tls => "tls",
            Self::Unchecked => "unchecked",
        }
    }
}

/// The series of one kind of request.
struct ApiSeries {
    name: String,
    requests: Series,
    duration: Series,
    received: Series,
    sent: Series,
}

/// A request that has been counted, and whose answer has not.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Arrival {
    key: ApiKey,
    at: Instant,
}

pub(crate) struct Traffic {
    service: Service,
    /// By key. The series of a kind of request appear when a client first sends it.
    apis: [OnceLock<ApiSeries>; API_KEYS],
}

impl Traffic {
    pub fn new(service: Service) -> Self {
        // A rate misses the event that a series appears with.
        for failure in LoginFailure::ALL {
            service.metrics().series(table::FAILED_LOGINS, &[failure.name()]).add(0);
        }
        Self { service, apis: std::array::from_fn(|_| OnceLock::new()) }
    }

    fn api(&self, key: ApiKey) -> &ApiSeries {
        self.apis[key as usize].get_or_init(|| {
            let name = format!("{key:?}");
            let series = |metric| self.service.metrics().series(metric, &[name.as_str()]);
            ApiSeries {
                requests: series(table::REQUESTS),
                duration: series(table::DURATION),
                received: series(table::RECEIVED),
                sent: series(table::SENT),
                name,
            }
        })
    }

    pub fn count_request(&self, key: ApiKey, bytes: usize) -> Arrival {
        let api = self.api(key);
        api.requests.add(1);
        api.received.add(bytes as u64);
        Arrival { key, at: Instant::now() }
    }

    pub fn count_answer(&self, arrival: Arrival, bytes: usize) {
        let api = self.api(arrival.key);
        api.duration.observe(arrival.at.elapsed());
        api.sent.add(bytes as u64);
    }

    /// Counts the answer if it has an error.
    pub fn count_error(&self, key: ApiKey, answer: &impl HasErrors) {
        let Some(error) = answer.first_error().and_then(ResponseError::try_from_code) else {
            return;
        };
        let error = format!("{error:?}");
        let labels = [self.api(key).name.as_str(), error.as_str()];
        self.service.metrics().series(table::ERRORS, &labels).add(1);
    }

    pub fn count_failed_login(&self, failure: LoginFailure) {
        self.service.metrics().series(table::FAILED_LOGINS, &[failure.name()]).add(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_request_has_a_place() {
        let beyond = API_KEYS as i16..=i16::MAX;
        assert_eq!(beyond.into_iter().find_map(|key| ApiKey::try_from(key).ok()), None);
    }
}
