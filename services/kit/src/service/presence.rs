//! Lists a service on the status page and in `quorate status`.

use std::{collections::BTreeMap, sync::Arc};

use futures::future::join_all;
use parking_lot::Mutex;
use quorate_client::{Error, ServiceKind as Listed, Shortfall};

use super::{Runtime, Service, ServiceKind, Site};
use crate::{exit::Failure, options::Global, sdk};

/// What a service can't do at the moment, by kind. Its reports read this.
pub(super) type Shortfalls = Arc<Mutex<BTreeMap<&'static str, Shortfall>>>;

impl Service {
    /// Shows in `quorate status` that the service can't do a part of its work, and raises the alarm
    /// `service_failing`. `kind` is a stable word for programs; the texts are whole sentences. This
    /// replaces an earlier shortfall of that kind, and lasts until [`Self::clear_shortfall`].
    pub fn report_shortfall(&self, kind: &'static str, problem: &str, action: &str) {
        let shortfall = Shortfall {
            kind: kind.to_owned(),
            problem: problem.to_owned(),
            action: action.to_owned(),
        };
        self.shortfalls().lock().insert(kind, shortfall);
    }

    /// Withdraws the shortfall of this kind, if there is one.
    pub fn clear_shortfall(&self, kind: &'static str) {
        self.shortfalls().lock().remove(kind);
    }

    /// The shortfall of this kind, if one is reported.
    #[must_use]
    pub fn shortfall(&self, kind: &str) -> Option<Shortfall> {
        self.shortfalls().lock().get(kind).cloned()
    }

    /// Lists the service under `name` at the sites in `global`, until the process exits. The reports
    /// have a client of their own, so that they never queue behind the service's work.
    pub fn announce(&self, global: &Global, name: &str) {
        if self.try_to_announce(global, name).is_ok() {
            return;
        }
        // A gateway starts even if its files with credentials are still missing.
        let service = self.clone();
        let global = global.clone();
        let name = name.to_owned();
        tokio::spawn(async move {
            service.wait_for_credentials(&global, Site::Own).await;
            if let Err(error) = service.try_to_announce(&global, &name) {
                tracing::warn!(%error, "the status page won't show this service");
            }
        });
    }

    fn try_to_announce(&self, global: &Global, name: &str) -> Result<(), Error> {
        let kind = match self.kind() {
            ServiceKind::Http => Listed::Http,
            ServiceKind::Kafka => Listed::Kafka,
            ServiceKind::Archiver => Listed::Archiver,
            ServiceKind::Mirror => Listed::Mirror,
        };
        let client = sdk::builder(global).build()?;
        let shortfalls = self.shortfalls().clone();
        let current = move || shortfalls.lock().values().cloned().collect();
        self.process().presences.lock().push(client.announce_with(kind, name, current));
        Ok(())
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
