//! Carries a change of the defaults to the topics that follow them.
//!
//! The request that changes a default does this before it answers. Every gateway also looks for topics that are
//! behind, so the change finishes if that request fails, or if a gateway at another site has made it.

use std::{convert::Infallible, time::Duration};

use futures::{StreamExt, stream};
use kafka_protocol::ResponseError;
use quorate_client::{
    Client, Consistency, Error, ErrorKind,
    topic::{Topic, TopicError, Topics},
};
use quorate_proto::groups::name_groups;
use tokio::time::{Instant, sleep, timeout};

use super::defaults::{BrokerSettings, Stored, home};
use crate::{
    call::{Call, Gateway},
    refusal::Refusal,
    security::{is_refusal, may_view_all},
};

/// Topics that are changed at once.
const CONCURRENCY: usize = 16;
/// For one call. A listing gives a group up after half of it, which is longer than an election.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
/// Kafka's admin clients wait 30 s for an answer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// How often a gateway compares the defaults with those for which it has last looked.
const COMPARE_EVERY: Duration = Duration::from_secs(5);
/// A topic that was being created during a change has the old defaults, so a gateway looks once more after this time.
/// So it does after a failure that only an operator can fix.
const LOOK_AGAIN_AFTER: Duration = Duration::from_secs(60);
/// Otherwise it looks this often, for topics that have returned from another site.
const LOOK_EVERY: Duration = Duration::from_secs(600);

/// The principals in whose names topics are listed and changed.
struct Actors {
    /// Usually the gateway may view all topics, but configure none.
    own: Client,
    /// The principal that changes, or has changed, the defaults.
    changer: Option<Client>,
}

/// The result of a listing.
#[derive(Default)]
struct Found {
    topics: Vec<Topic>,
    missing_groups: Vec<u32>,
}

fn is_not_allowed(error: &TopicError) -> bool {
    matches!(error, TopicError::Cluster(error) if is_refusal(error) && error.kind() != ErrorKind::Invalid)
}

impl Actors {
    fn new(gateway: &Gateway, changer: Option<&Client>) -> Self {
        // The topics in other groups must not wait for a group that is down.
        let quick = |client: &Client| client.with_timeout(STEP_TIMEOUT).with_circuit_breaker(true);
        Self { own: quick(&gateway.own), changer: changer.map(quick) }
    }

    /// A client whose listings leave out no topic.
    async fn viewer(&self) -> Result<&Client, Refusal> {
        for client in std::iter::once(&self.own).chain(&self.changer) {
            match may_view_all(client).await {
                Ok(true) => return Ok(client),
                Err(error) if !is_refusal(&error) => return Err(error.into()),
                _ => {}
            }
        }
        let message = "the topics that follow the defaults can't be found, unless the gateway or the \
                       principal that changes the defaults has the permission view:*";
        Err(Refusal::new(ResponseError::ClusterAuthorizationFailed, message))
    }

    /// Takes a step as the changer, or as the gateway if the changer may not. A topic that is gone needs none.
    async fn take<F: Future<Output = Result<(), TopicError>>>(
        &self,
        step: impl Fn(Topics) -> F,
    ) -> Result<(), TopicError> {
        let mut result = step(self.changer.as_ref().unwrap_or(&self.own).topics()).await;
        if self.changer.is_some() && result.as_ref().is_err_and(is_not_allowed) {
            result = step(self.own.topics()).await;
        }
        match result {
            Err(TopicError::Unknown(_)) => Ok(()),
            result => result,
        }
    }
}

async fn list(
    viewer: &Client,
    consistency: &Consistency,
    is_wanted: impl Fn(&Topic) -> bool,
) -> Result<Found, Error> {
    let mut found = Found::default();
    let mut token = None;
    loop {
        let page = viewer.list_available_logs("", 0, token.as_deref(), consistency).await?;
        let topics = page.logs.into_iter().filter_map(|log| Topic::of(log).ok());
        found.topics.extend(topics.filter(&is_wanted));
        found.missing_groups = page.missing_groups;
        token = page.next_page;
        if token.is_none() {
            return Ok(found);
        }
    }
}

/// Takes `step` for each topic. The refusal counts those for which it has failed, and explains one of them.
async fn for_each<'a, F: Future<Output = Result<(), TopicError>>>(
    topics: &'a [Topic],
    step: impl Fn(&'a Topic) -> F,
) -> Result<(), Refusal> {
    let steps: Vec<F> = topics.iter().map(step).collect();
    let results: Vec<_> = stream::iter(steps).buffered(CONCURRENCY).collect().await;
    let failed: Vec<(&Topic, TopicError)> = topics
        .iter()
        .zip(results)
        .filter_map(|(topic, result)| Some((topic, result.err()?)))
        .collect();
    // An outage comes first, because it decides how soon the gateway tries again.
    let outage = failed.iter().find(|(_, error)| error.is_outage());
    let Some((topic, error)) = outage.or(failed.first()) else { return Ok(()) };
    let name = topic.name();
    let others = match failed.len() - 1 {
        0 => String::new(),
        count => format!(" (and {count} more)"),
    };
    let refusal = match is_not_allowed(error) {
        true => Refusal::new(
            ResponseError::ClusterAuthorizationFailed,
            format!(
                "the principal that changes the defaults, or the gateway, needs view and configure on {name}/#"
            ),
        ),
        false => Refusal::from(error.clone()),
    };
    Err(Refusal::new(refusal.error, format!("the topic {name:?}{others}: {}", refusal.message)))
}

/// Without any replica of a topic's partition 0, nobody knows whether its other partitions have to follow. They would
/// go on deleting at the old age, while the defaults promise another.
fn unknown_topics(groups: &[u32]) -> Refusal {
    let message = format!(
        "no replica of {} answers, so not all topics that follow the defaults are known. Repeat the request \
         when one is back; until then, quorate log retention changes single partitions",
        name_groups(groups)
    );
    Refusal::new(ResponseError::RequestTimedOut, message)
}

/// Checks that the topics can follow a change from `old` to `new`, and adopts those that have come from elsewhere.
pub(super) async fn prepare(
    call: &Call,
    old: &BrokerSettings,
    new: &BrokerSettings,
    validate_only: bool,
) -> Result<(), Refusal> {
    let actors = &Actors::new(&call.gateway, Some(&call.caller.client));
    let prepared = async {
        let viewer = actors.viewer().await?;
        let is_affected = |topic: &Topic| topic.is_affected(old, new);
        let Found { mut topics, missing_groups } =
            list(viewer, &Consistency::linearizable(), is_affected).await?;
        if !missing_groups.is_empty() {
            // A topic that isn't adopted before the change would miss it, so its failed adoption has to stop the change.
            let is_stranded = |topic: &Topic| {
                missing_groups.contains(&topic.log.group)
                    && is_affected(topic)
                    && !topic.is_adopted(old)
            };
            let survivors = viewer.with_circuit_breaker(false);
            let stranded = list(&survivors, &Consistency::eventual(), is_stranded).await?;
            if !stranded.missing_groups.is_empty() {
                return Err(unknown_topics(&stranded.missing_groups));
            }
            topics.extend(stranded.topics);
        }
        for_each(&topics, |topic| {
            actors.take(move |topics| async move {
                if !topic.is_adopted(old) {
                    topics.clone().dry_run(validate_only).adopt(topic.name(), old).await?;
                }
                match topics.check_configurable(topic.name()).await {
                    // The topic follows when its group is back.
                    Err(error) if error.is_outage() => Ok(()),
                    checked => checked,
                }
            })
        })
        .await
    };
    let prepared: Result<(), Refusal> = prepared.await;
    prepared.map_err(|refusal| {
        Refusal::new(refusal.error, format!("the defaults were not changed: {}", refusal.message))
    })
}

/// Makes all topics follow the defaults that the caller has just stored.
pub(super) async fn finish(call: &Call, defaults: &BrokerSettings) -> Result<(), Refusal> {
    let gateway = &call.gateway;
    let actors = Actors::new(gateway, Some(&call.caller.client));
    let late =
        || Err(Refusal::new(ResponseError::RequestTimedOut, "there are too many for one request"));
    let finished = timeout(REQUEST_TIMEOUT, catch_up(gateway, &actors, defaults)).await;
    finished.unwrap_or_else(|_| late()).map_err(|refusal| {
        let message = format!(
            "the defaults are stored, but some topics may still have the old values: {}. The gateways keep \
             trying; repeat the request until it succeeds",
            refusal.message
        );
        Refusal::new(refusal.error, message)
    })
}

async fn catch_up(
    gateway: &Gateway,
    actors: &Actors,
    defaults: &BrokerSettings,
) -> Result<(), Refusal> {
    let is_behind = |topic: &Topic| topic.is_behind(defaults);
    let viewer = actors.viewer().await?;
    let found = list(viewer, &Consistency::linearizable(), is_behind).await?;
    let source = &home(gateway).with_timeout(STEP_TIMEOUT).topics();
    let followed = for_each(&found.topics, |topic| {
        actors.take(move |topics| async move {
            topics.follow(topic.name(), source).await?;
            gateway.topics.forget(topic.name());
            Ok(())
        })
    });
    let followed = followed.await;
    if !found.missing_groups.is_empty() {
        // These topics' partitions in other groups must not go on deleting at the old age.
        let is_stranded =
            |topic: &Topic| found.missing_groups.contains(&topic.log.group) && is_behind(topic);
        let survivors = viewer.with_circuit_breaker(false);
        let stranded = list(&survivors, &Consistency::eventual(), is_stranded).await?.topics;
        for_each(&stranded, |topic| {
            actors.take(move |topics| async move { topics.keep_longer(topic, defaults).await })
        })
        .await?;
        let message = format!("{} did not answer", name_groups(&found.missing_groups));
        return Err(Refusal::new(ResponseError::RequestTimedOut, message));
    }
    followed
}

/// One look for topics that are behind, without a request.
async fn look(gateway: &Gateway, stored: &Stored) -> Result<(), Refusal> {
    let changer = stored.changed_by.as_deref().map(|name| gateway.callers.acting_for(name));
    let actors = Actors::new(gateway, changer.transpose()?.as_ref());
    catch_up(gateway, &actors, &stored.settings).await
}

/// Finishes the changes of the defaults, until it is dropped.
pub(super) async fn maintain(gateway: &Gateway) -> Infallible {
    let mut seen = None;
    let mut due = Instant::now();
    loop {
        sleep(COMPARE_EVERY).await;
        // The lease reports an outage. Topics may be created with outdated defaults while it lasts.
        let Ok(stored) = Stored::read(home(gateway)).await else {
            seen = None;
            continue;
        };
        let is_new = seen.as_ref() != Some(&stored.settings);
        if stored.is_untouched() || !is_new && Instant::now() < due {
            continue;
        }
        let looked = look(gateway, &stored).await;
        if let Err(Refusal { message, .. }) = &looked {
            let text = format!(
                "warning: topics may not have followed a change of the defaults: {message}"
            );
            gateway.service.remind(&text);
        }
        let pause = match looked {
            Err(refusal) if super::cache::is_outage(&refusal) => Duration::ZERO,
            Ok(()) if !is_new => LOOK_EVERY,
            _ => LOOK_AGAIN_AFTER,
        };
        due = Instant::now() + pause;
        seen = Some(stored.settings);
    }
}
