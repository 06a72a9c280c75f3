//! The settings of all brokers, most of which are defaults for topics.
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
    topic::{Change, Settings, TopicError},
};
use quorate_proto::reserved::{
    DEFAULT_ATTRIBUTE_PREFIX as SETTING, DEFAULTS_CHANGED_BY as CHANGED_BY,
    DEFAULTS_CHANGED_MS as CHANGED_MS,
};

use super::{followers, group_settings::GroupSettings};
use crate::{
    brokers::{LOG, create_log},
    call::{Call, Gateway},
    refusal::Refusal,
    sites::SITE_TIMEOUT,
};

/// How long a request waits for the current settings before it uses the last known ones.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// How often the settings are read without a request, and compared with those of other sites.
const REFRESH_EVERY: Duration = Duration::from_secs(10);

/// The settings at one site.
pub(super) struct Stored {
    log: LogInfo,
    pub settings: BrokerSettings,
    /// Why each of the other stored settings is left out. A later release may have stored them.
    ignored: Vec<TopicError>,
    groups: GroupSettings,
    changed_ms: u64,
    /// The principal that has last changed a default for topics.
    pub changed_by: Option<String>,
}

impl Stored {
    /// Whether no topic can have inherited anything here.
    pub fn is_untouched(&self) -> bool {
        self.changed_ms == 0 && *self.settings.for_topics() == Settings::default()
    }

    pub async fn read(site: &Client) -> Result<Self, Error> {
        Self::read_with(site, &Consistency::linearizable()).await
    }

    async fn read_with(site: &Client, consistency: &Consistency) -> Result<Self, Error> {
        let (log, _) = site.describe_log(LOG, consistency).await?;
        let (attributes, _) = attributes_of(&log);
        let (settings, ignored) = BrokerSettings::of(&log);
        let changed_ms = attributes.get(CHANGED_MS).and_then(|time| time.parse().ok());
        let groups = GroupSettings::of(&attributes);
        let changed_by = attributes.get(CHANGED_BY).cloned();
        Ok(Self { log, settings, ignored, groups, changed_by, changed_ms: changed_ms.unwrap_or(0) })
    }

    /// Gives this site the values of `source`. Fails with [`ErrorKind::Conflict`] if the site's settings have changed
    /// since they were read.
    async fn replace(&self, site: &Client, source: &Self) -> Result<(), Error> {
        let Self { settings, groups, changed_ms, changed_by, .. } = source;
        let (mut attributes, version) = attributes_of(&self.log);
        attributes.retain(|name, _| !name.starts_with(SETTING) && name != CHANGED_BY);
        let given = settings.iter().map(|(name, value)| (format!("{SETTING}{name}"), value.into()));
        attributes.extend(given);
        groups.store_in(&mut attributes);
        attributes.extend(changed_by.clone().map(|name| (CHANGED_BY.to_owned(), name)));
        attributes.insert(CHANGED_MS.to_owned(), changed_ms.to_string());
        let incarnation = Some(self.log.incarnation);
        site.set_attributes(LOG, &attributes, incarnation, Some(version)).await.map(drop)
    }
}

/// What the gateway last read.
pub(crate) struct Defaults {
    settings: Mutex<Arc<BrokerSettings>>,
    groups: Mutex<GroupSettings>,
}

impl Defaults {
    pub async fn read(home: &Client, consistency: &Consistency) -> Result<Self, Error> {
        let Stored { settings, groups, .. } = Stored::read_with(home, consistency).await?;
        Ok(Self { settings: Mutex::new(Arc::new(settings)), groups: Mutex::new(groups) })
    }

    /// They are at most [`REFRESH_EVERY`] old, unless their group is down.
    pub(super) fn last_known(&self) -> Arc<BrokerSettings> {
        self.settings.lock().clone()
    }

    /// How long a group without members keeps its offsets. A change takes up to [`REFRESH_EVERY`] to arrive.
    pub fn offsets_retention(&self) -> Duration {
        self.settings.lock().offsets_retention()
    }

    /// The session timeout that was set for this group. A change takes up to [`REFRESH_EVERY`] to arrive.
    pub fn session_timeout_of(&self, group: &str) -> Option<Duration> {
        self.groups.lock().session_timeout(group)
    }

    fn note(&self, stored: &Stored) {
        *self.settings.lock() = Arc::new(stored.settings.clone());
        *self.groups.lock() = stored.groups.clone();
    }
}

pub(super) fn home(gateway: &Gateway) -> &Client {
    gateway.sites.client(gateway.sites.home())
}

/// The settings as they are now, or as they were last known if their group doesn't answer. Topics in other groups can
/// then still be created.
pub(super) async fn current(gateway: &Gateway) -> Arc<BrokerSettings> {
    match Stored::read(&home(gateway).with_timeout(READ_TIMEOUT)).await {
        Ok(stored) => {
            gateway.defaults.note(&stored);
            Arc::new(stored.settings)
        }
        Err(error) => {
            let why = error.message();
            gateway.report(&format!("using the last known defaults for topics: {why}"));
            gateway.defaults.last_known()
        }
    }
}

/// The groups that have settings of their own. It brings the gateway's values up to date, as [`current`] does.
pub(crate) async fn configured_groups(gateway: &Gateway) -> Vec<String> {
    current(gateway).await;
    gateway.defaults.groups.lock().groups().map(str::to_owned).collect()
}

/// Changes the settings for all gateways, and for the topics that follow them.
pub(super) async fn alter(
    call: &Call,
    change: &Change,
    validate_only: bool,
) -> Result<(), Refusal> {
    authorize(call).await?;
    let old = Stored::read(home(&call.gateway)).await?.settings;
    let new = old.changed(change)?;
    let differs = old.for_topics() != new.for_topics();
    if differs {
        Box::pin(followers::prepare(call, &old, &new, validate_only)).await?;
    }
    // A request that is repeated changes nothing here, but finishes the first one.
    let concerns_topics =
        differs || change.edits.iter().any(|edit| BrokerSettings::is_for_topics(&edit.name));
    let edit = |stored: &mut Stored| {
        stored.settings = stored.settings.changed(change)?;
        if concerns_topics {
            stored.changed_by = Some(call.caller.principal.clone()).filter(|name| !name.is_empty());
        }
        Ok(())
    };
    let stored = update(call, validate_only, edit).await?;
    if concerns_topics && !validate_only {
        Box::pin(followers::finish(call, &stored.settings)).await?;
    }
    Ok(())
}

/// Changes the settings of one group for all gateways.
pub(super) async fn alter_group(
    call: &Call,
    group: &str,
    change: &Change,
    validate_only: bool,
) -> Result<(), Refusal> {
    let edit = |stored: &mut Stored| {
        stored.groups = stored.groups.changed(group, change)?;
        Ok(())
    };
    authorize(call).await?;
    update(call, validate_only, edit).await.map(drop)
}

async fn update(
    call: &Call,
    validate_only: bool,
    edit: impl Fn(&mut Stored) -> Result<(), TopicError>,
) -> Result<Stored, Refusal> {
    let site = home(&call.gateway);
    loop {
        let mut stored = Stored::read(site).await?;
        edit(&mut stored)?;
        if validate_only {
            return Ok(stored);
        }
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        stored.changed_ms = (now.as_millis() as u64).max(stored.changed_ms.saturating_add(1));
        match stored.replace(site, &stored).await {
            Ok(()) => {
                call.gateway.defaults.note(&stored);
                return Ok(stored);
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
                let message = format!(
                    "changing the settings of brokers or groups needs the permission configure:{LOG}"
                );
                return Err(Refusal::new(ResponseError::ClusterAuthorizationFailed, message));
            }
            Err(error) => return Err(error.into()),
        }
    }
    Err(outage.expect("a client has a site").into())
}

/// Runs until it is dropped.
pub(crate) async fn maintain(gateway: &Gateway) -> Infallible {
    tokio::select! {
        never = keep_current(gateway) => never,
        never = Box::pin(followers::maintain(gateway)) => never,
    }
}

/// Keeps the gateway's settings current, and those of all its sites alike.
async fn keep_current(gateway: &Gateway) -> Infallible {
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
    gateway.defaults.note(&here);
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
            there.replace(&other, &here).await?;
        } else if there.changed_ms > here.changed_ms {
            here.replace(site, &there).await?;
            gateway.defaults.note(&Stored::read(site).await?);
        }
    }
    Ok(())
}
