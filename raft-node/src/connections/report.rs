//! Logs problems with connections: the first at once, then a line a minute with their number. A
//! problem usually affects thousands of connections at once.

use std::{fmt, net::SocketAddr, time::Duration};

use parking_lot::Mutex;
use quorate_tls::{certificate::Certificate, material::date};

use super::dial::GRACE;
use crate::runtime;

/// Minimum time between two lines about the same problem.
pub(super) const PAUSE: Duration = Duration::from_secs(60);

/// What is reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum What {
    /// A connection was closed because no request arrived on it.
    Idle,
    /// A connection was closed because there were too many.
    NoPlace,
    /// A connection could not be accepted.
    Failed,
    /// A TLS handshake failed, took too long, or was one too many.
    Handshake,
    /// Plaintext came to a port that forbids it.
    Plaintext,
    /// A node was accepted although its certificate has expired.
    Expired,
}

const ALL: [What; 6] =
    [What::Idle, What::NoPlace, What::Failed, What::Handshake, What::Plaintext, What::Expired];

#[derive(Default)]
struct Line {
    logged: Option<runtime::Instant>,
    /// Occurrences since the last line.
    count: u64,
    /// The last connection's address, or the last error.
    last: String,
}

/// The problems at a port.
pub(super) struct Report {
    port: &'static str,
    limit: usize,
    lines: Mutex<[Line; ALL.len()]>,
}

impl Report {
    pub(super) fn new(port: &'static str, limit: usize) -> Self {
        Self { port, limit, lines: Mutex::default() }
    }

    pub(super) fn closed(&self, what: What, from: SocketAddr) {
        self.note(what, &from);
    }

    pub(super) fn failed(&self, error: &std::io::Error) {
        self.note(What::Failed, error);
    }

    pub(super) fn handshake_failed(&self, from: SocketAddr, error: &std::io::Error) {
        self.note(What::Handshake, &format_args!("{from}: {error}"));
    }

    pub(super) fn expired(&self, from: SocketAddr, certificate: &Certificate) {
        let (subject, end) = (&certificate.subject, date(certificate.not_after));
        self.note(What::Expired, &format_args!("{from}: {subject}, valid until {end}"));
    }

    fn note(&self, what: What, last: &dyn fmt::Display) {
        let mut lines = self.lines.lock();
        let line = &mut lines[what as usize];
        line.count += 1;
        line.last = last.to_string();
        self.log_if_due(what, line);
    }

    /// Logs the lines that are due.
    pub(super) fn catch_up(&self) {
        let mut lines = self.lines.lock();
        for what in ALL {
            self.log_if_due(what, &mut lines[what as usize]);
        }
    }

    fn log_if_due(&self, what: What, line: &mut Line) {
        let Some(connections) = line.due() else { return };
        let (port, limit, last) = (self.port, self.limit, &line.last);
        match what {
            What::Idle => tracing::warn!(
                port,
                connections,
                last,
                "closed connections that sent no request; is a client leaking connections?"
            ),
            What::NoPlace => tracing::warn!(
                port,
                connections,
                last,
                limit,
                "refused connections: this port has used its share of the limit of open files \
                 (ulimit -Hn, LimitNOFILE)"
            ),
            What::Failed => tracing::warn!(
                port,
                connections,
                error = last,
                "could not accept connections; trying again"
            ),
            What::Handshake => tracing::warn!(
                port,
                connections,
                last,
                "refused connections whose TLS handshake failed or timed out"
            ),
            What::Plaintext => tracing::warn!(
                port,
                connections,
                last,
                "refused connections without TLS; listen.plaintext = \"allow\" would accept them"
            ),
            What::Expired => tracing::error!(
                port,
                connections,
                last,
                "a node's certificate has expired. It is accepted for {} days after expiry: renew it",
                GRACE.as_secs() / 86_400
            ),
        }
    }
}

impl Line {
    /// The number to log now.
    fn due(&mut self) -> Option<u64> {
        if self.count == 0 || self.logged.is_some_and(|at| at.elapsed() < PAUSE) {
            return None;
        }
        self.logged = Some(runtime::now());
        Some(std::mem::take(&mut self.count))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_line_then_one_a_minute() {
        let mut line = Line::default();
        let mut said = Vec::new();
        for second in 0..200 {
            // Three a second at first.
            line.count += if second < 100 { 3 } else { 0 };
            said.extend(line.due().map(|connections| (second, connections)));
            runtime::sleep(Duration::from_secs(1)).await;
        }
        assert_eq!(said, [(0, 3), (60, 180), (120, 117)]);
    }
}
