//! Which of the node's ports are open to anyone who can reach them. `Status`, a metric and the log
//! report this for as long as it lasts.

use std::{sync::Arc, time::Duration};

use quorate_proto::admin::v1::OpenPort;

use super::{Access, Context};
use crate::runtime::{self, Instant};

/// Time between checks of the ports.
const CHECK_EVERY: Duration = Duration::from_secs(5);

/// Time between log lines about the same ports.
const REMIND: Duration = Duration::from_secs(24 * 3_600);

/// Who can use a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Port {
    /// Its key in `[listen]`.
    pub name: &'static str,
    /// It accepts connections without TLS.
    pub plaintext: bool,
    /// It serves unauthenticated callers.
    pub anonymous: bool,
}

impl Port {
    /// Whether anyone who can reach it can use it.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.plaintext || self.anonymous
    }

    /// As `Status` reports it.
    #[must_use]
    pub fn wire(&self) -> OpenPort {
        let Self { name, plaintext, anonymous } = *self;
        OpenPort { port: name.to_owned(), plaintext, anonymous }
    }
}

/// Peers are told apart by their certificates, and what the HTTP port shows is not secret: only
/// clients are principals.
fn ports(plaintext: bool, anonymous: bool) -> [Port; 3] {
    let port = |name, anonymous| Port { name, plaintext, anonymous };
    [port("client", anonymous), port("peer", false), port("http", false)]
}

impl Access {
    /// Who can use the node's ports.
    #[must_use]
    pub fn ports(&self, context: &Context) -> [Port; 3] {
        // Without a table that can be read, nobody is served.
        let is_open = self.table(context).is_ok_and(|table| self.is_open(&table));
        ports(self.settings.plaintext, is_open && self.settings.plaintext)
    }
}

/// What the log said last, and when.
#[derive(Default)]
struct Reminder(Option<(Vec<Port>, Instant)>);

impl Reminder {
    /// The line that is due now, if ports are open.
    fn due(&mut self, ports: &[Port]) -> Option<String> {
        let open: Vec<Port> = ports.iter().copied().filter(Port::is_open).collect();
        let said = self.0.as_ref().is_some_and(|(last, at)| *last == open && at.elapsed() < REMIND);
        if said {
            return None;
        }
        let line = (!open.is_empty()).then(|| line(&open));
        self.0 = Some((open, runtime::now()));
        line
    }
}

fn line(open: &[Port]) -> String {
    let port = |port: &Port| match (port.plaintext, port.anonymous) {
        (true, true) => format!("{} (no TLS, no principals)", port.name),
        (true, false) => format!("{} (no TLS)", port.name),
        (false, _) => format!("{} (no principals)", port.name),
    };
    let ports: Vec<String> = open.iter().map(port).collect();
    format!(
        "ports of this node are open to everyone who can reach them: {}; see the manual, \
         \"Security\"",
        ports.join(", ")
    )
}

/// Logs which ports are open: at the start, after a change, and once a day. `local`: only this machine
/// reaches them.
pub async fn report(context: Arc<Context>, local: bool) {
    let mut reminder = Reminder::default();
    while !context.stop.is_cancelled() {
        match reminder.due(&context.access.ports(&context)) {
            Some(line) if local => tracing::info!("{line}"),
            Some(line) => tracing::warn!("{line}"),
            None => {}
        }
        // An error is the usual end of the pause.
        let _ = runtime::timeout(CHECK_EVERY, context.stop.cancelled()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn open_ports_are_mentioned_at_once_and_then_once_a_day() {
        let (mut reminder, began) = (Reminder::default(), runtime::now());
        let mut said = Vec::new();
        let hour = Duration::from_secs(3_600);
        while began.elapsed() < 60 * hour {
            let hours = began.elapsed().as_secs() / 3_600;
            // Principals from the 30th hour on, nothing without TLS from the 50th on.
            let now = ports(hours < 50, hours < 30);
            said.extend(reminder.due(&now).map(|line| (hours, line.contains("no principals"))));
            runtime::sleep(hour).await;
        }
        assert_eq!(said, [(0, true), (24, true), (30, false)]);
    }

    #[test]
    fn a_port_is_open_without_tls_or_without_principals() {
        let open = |plaintext, anonymous| ports(plaintext, anonymous).map(|port| port.is_open());
        assert_eq!(open(true, true), [true; 3]);
        assert_eq!(open(true, false), [true; 3]);
        assert_eq!(open(false, true), [true, false, false]);
        assert_eq!(open(false, false), [false; 3]);
    }
}
