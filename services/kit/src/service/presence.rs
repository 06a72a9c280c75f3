//! Lists a service on the status page and in `quorate status`.

use futures::future::join_all;
use quorate_client::ServiceKind as Listed;

use super::{Runtime, Service, ServiceKind};
use crate::{exit::Failure, options::Global, sdk};

impl Service {
    /// Lists the service under `name` at the sites in `global`, until the process exits. The reports
    /// have a client of their own, so that they never queue behind the service's work.
    pub fn announce(&self, global: &Global, name: &str) {
        let kind = match self.kind() {
            ServiceKind::Http => Listed::Http,
            ServiceKind::Kafka => Listed::Kafka,
            ServiceKind::Archiver => Listed::Archiver,
            ServiceKind::Mirror => Listed::Mirror,
        };
        match sdk::builder(global).build() {
            Ok(client) => self.process().presences.lock().push(client.announce(kind, name)),
            Err(error) => tracing::warn!(%error, "the status page won't show this service"),
        }
    }
}

impl Runtime {
    /// Passes on the result of the process. If it was stopped on purpose, its services leave the
    /// list first. After a failure they stay there, and are shown as silent.
    ///
    /// # Errors
    /// The failure in `ended`.
    pub async fn finish<T>(&self, ended: Result<T, Failure>) -> Result<T, Failure> {
        if ended.is_ok() {
            let presences = std::mem::take(&mut *self.process.presences.lock());
            join_all(presences.into_iter().map(|presence| presence.leave())).await;
        }
        ended
    }
}
