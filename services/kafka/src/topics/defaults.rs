//! The settings of all brokers, most of which are defaults for new topics.
//!
//! They are attributes of the log with the gateways' leases, without which no gateway starts. Each site has its own
//! such log, so gateways that know several sites copy the latest change to the others.

use std::{
    convert::Infallible,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use kafka_protocol::ResponseError;
use parking_lot::Mutex;
pub(super) use quorate_client::topic::Defaults as BrokerSettings;
use quorate_client::{
    Client, Consistency, Error, ErrorKind, LogInfo, Retention, attributes_of,
    topic::{Change, TopicError},
};
use quorate_proto::reserved::DEFAULT_ATTRIBUTE_PREFIX as SETTING;

use crate::{
    brokers::{LOG, create_log},
    call::{Call, Gateway},
    refusal::Refusal,
    sites::SITE_TIMEOUT,
};

/// The attribute with the time of the latest change. It orders the changes at different sites.
const CHANGED_MS: &str = "kafka.defaults-changed-ms";

/// How long a request waits for the current settings before it uses the last known ones.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// How often the settings are read without a request, and compared with those of other sites.
const REFRESH_EVERY: Duration = Duration::from_secs(10);

/// The settings at one site.
struct Stored {
    log: LogInfo,
    settings: BrokerSettings,
    /// Why each of the other stored settings is left out. A later release may have stored them.
    ignored: Vec<TopicError>,
    changed_ms: u64,
}

impl Stored {
    async fn read(site: &Client) -> Result<Self, Error> {
        Self::read_with(site, &Consistency::linearizable()).await
    }

    async fn read_with(site: &Client, consistency: &Consistency) -> Result<Self, Error> {
        let (log, _) = site.describe_log(LOG, consistency).await?;
        let (attributes, _) = attributes_of(&log);
        let (settings, ignored) = BrokerSettings::of(&log);
        let changed_ms = attributes.get(CHANGED_MS).and_then(|time| time.parse().ok());
        Ok(Self { log, settings, ignored, changed_ms: changed_ms.unwrap_or(0) })
    }

    /// Fails with [`ErrorKind::Conflict`] if the site's settings have changed since they were read.
    async fn replace(
        &self,
        site: &Client,
        settings: &BrokerSettings,
        changed_ms: u64,
    ) -> Result<(), Error> {
        let (mut attributes, version) = attributes_of(&self.log);
        attributes.retain(|name, _| !name.starts_with(SETTING));
        let given = settings.iter().map(|(name, value)| (format!("{SETTING}{name}"), value.into()));
        attributes.extend(given);
        attributes.insert(CHANGED_MS.to_owned(), changed_ms.to_string());
        let incarnation = Some(self.log.incarnation);
        site.set_attributes(LOG, &attributes, incarnation, Some(version)).await.map(drop)
    }
}

/// What the gateway last read.
pub(crate) struct Defaults(Mutex<Arc<BrokerSettings>>);

impl Defaults {
    pub async fn read(home: &Client, consistency: &Consistency) -> Result<Self, Error> {
        Ok(Self(Mutex::new(Arc::new(Stored::read_with(home, consistency).await?.settings))))
    }

    /// How long a group without members keeps its offsets. A change takes up to [`REFRESH_EVERY`] to arrive.
    pub fn offsets_retention(&self) -> Duration {
        self.0.lock().offsets_retention()
    }

    fn note(&self, settings: BrokerSettings) {
        *self.0.lock() = Arc::new(settings);
    }
}

fn home(gateway: &Gateway) -> &Client {
    gateway.sites.client(gateway.sites.home())
}

/// The settings as they are now, or as they were last known if their group doesn't answer. Topics in other groups can
/// then still be created.
pub(super) async fn current(gateway: &Gateway) -> Arc<BrokerSettings> {
    match Stored::read(&home(gateway).with_timeout(READ_TIMEOUT)).await {
        Ok(stored) => {
            let settings = Arc::new(stored.settings);
            *gateway.defaults.0.lock() = settings.clone();
            settings
        }
        Err(error) => {
            let why = error.message();
            gateway.report(&format!("using the last known defaults for topics: {why}"));
            gateway.defaults.0.lock().clone()
        }
    }
}

/// Changes the settings for all gateways.
pub(super) async fn alter(
    call: &Call,
    change: &Change,
    validate_only: bool,
) -> Result<(), Refusal> {
    authorize(call).await?;
    let site = home(&call.gateway);
    loop {
        let stored = Stored::read(site).await?;
        let changed = stored.settings.changed(change)?;
        if validate_only {
            return Ok(());
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let changed_ms = (now.as_millis() as u64).max(stored.changed_ms.saturating_add(1));
        match stored.replace(site, &changed, changed_ms).await {
            Ok(()) => {
                call.gateway.defaults.note(changed);
                return Ok(());
            }
            Err(error) if error.kind() == ErrorKind::Conflict => {}
            Err(error) => return Err(error.into()),
        }
    }
}

/// Asks the first site that answers whether the caller has `configure` on the log. A preview needs that permission,
/// and changes nothing.
async fn authorize(call: &Call) -> Result<(), Refusal> {
    let mut outage = None;
    for site in call.caller.client.each_site() {
        let site = site.with_timeout(SITE_TIMEOUT);
        match site.preview_retention(LOG, &Retention::default()).await {
            Ok(_) => return Ok(()),
            Err(error) if error.kind() == ErrorKind::LogNotFound => return Ok(()),
            Err(error) if error.is_retryable() => outage = Some(error),
            Err(error) if error.kind() == ErrorKind::NotAllowed => {
                let message =
                    format!("changing the brokers' settings needs the permission configure:{LOG}");
                return Err(Refusal::new(ResponseError::ClusterAuthorizationFailed, message));
            }
            Err(error) => return Err(error.into()),
        }
    }
    Err(outage.expect("a client has a site").into())
}

/// Keeps the gateway's settings current, and those of all its sites alike.
pub(crate) async fn maintain(gateway: &Gateway) -> Infallible {
    loop {
        tokio::time::sleep(REFRESH_EVERY).await;
        match refresh(gateway).await {
            // The lease reports an outage at home, and another site may be off on purpose.
            Err(error) if !error.is_retryable() && error.kind() != ErrorKind::Conflict => {
                let why = error.message();
                gateway
                    .service
                    .remind(&format!("can't keep the defaults for topics current: {why}"));
            }
            _ => {}
        }
    }
}

async fn refresh(gateway: &Gateway) -> Result<(), Error> {
    let home = gateway.sites.home();
    let site = gateway.sites.client(home);
    let here = Stored::read(site).await?;
    gateway.defaults.note(here.settings.clone());
    for why in &here.ignored {
        gateway.service.remind(&format!("ignoring a stored default for topics: {why}"));
    }
    for other in gateway.sites.away_from(home) {
        let there = match Stored::read(&other).await {
            Err(error) if error.kind() == ErrorKind::LogNotFound && here.changed_ms == 0 => {
                continue;
            }
            Err(error) if error.kind() == ErrorKind::LogNotFound => {
                create_log(&other).await?;
                Stored::read(&other).await?
            }
            there => there?,
        };
        if there.changed_ms < here.changed_ms {
            there.replace(&other, &here.settings, here.changed_ms).await?;
        } else if there.changed_ms > here.changed_ms {
            here.replace(site, &there.settings, there.changed_ms).await?;
            gateway.defaults.note(there.settings);
        }
    }
    Ok(())
}
