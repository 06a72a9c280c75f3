//! A topic's settings: what was declared, what is inherited, and what applies.

use std::{collections::BTreeMap, time::Duration};

use quorate_client::{
    Client,
    topic::{Defaults, Deviation, Durability, Settings, Topic, settings::MIN_INSYNC_REPLICAS},
};
use serde_json::{Value, json};

/// How long the number of voters may delay a description that is of use without it.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The facts about the cluster on which the meaning of a topic's settings depends.
#[derive(Default)]
pub struct Surroundings {
    /// `None` if the topic doesn't need them, or the caller can't see them.
    defaults: Option<Defaults>,
    /// `None` if the topic doesn't need it, or no node has reported it.
    durability: Option<Durability>,
}

impl Surroundings {
    /// Asks only for what this topic needs.
    pub async fn of(client: &Client, topic: &Topic) -> Self {
        let mut found = Self::default();
        if topic.has_inheritance() {
            found.defaults = client.topics().visible_defaults().await;
        }
        if topic.replicas().is_some() || topic.settings.given(MIN_INSYNC_REPLICAS).is_some() {
            let answer = client.with_timeout(TIMEOUT).who_am_i().await;
            found.durability = answer.ok().as_ref().and_then(Durability::of);
        }
        found
    }

    /// The settings that have a value, with the value that describes what happens.
    pub fn in_effect(&self, topic: &Topic) -> Settings {
        topic.stated_settings().real_with(self.durability.unwrap_or_default())
    }

    /// Whether the setting follows the cluster's defaults.
    pub fn is_inherited(&self, topic: &Topic, setting: &str) -> bool {
        topic.inherits(setting, self.defaults.as_ref())
    }

    /// Whether a change of the defaults has yet to reach the topic.
    pub fn is_behind(&self, topic: &Topic) -> bool {
        self.defaults.as_ref().is_some_and(|defaults| topic.is_behind(defaults))
    }

    /// Where the effect is known to differ from what was declared or inherited.
    pub fn deviations(&self, topic: &Topic) -> Vec<Deviation> {
        let mut deviations = topic.deviations(self.durability.unwrap_or_default());
        deviations.retain(|deviation| self.durability.is_some() || !deviation.concerns_replicas());
        deviations
    }

    /// Adds the settings to the description of a topic.
    pub fn add_to(&self, document: &mut Value, topic: &Topic) {
        let stated = topic.stated_settings();
        let (inherited, declared): (BTreeMap<_, _>, BTreeMap<_, _>) =
            stated.iter().partition(|(name, _)| self.is_inherited(topic, name));
        document["settings"] = json!(self.in_effect(topic).iter().collect::<BTreeMap<_, _>>());
        document["declared"] = json!(declared);
        document["inherited"] = json!(inherited);
        document["follows_defaults"] = topic.has_inheritance().into();
        if self.is_behind(topic) {
            document["behind_defaults"] = true.into();
        }
        let deviation = |Deviation { setting, stated, real, reason, .. }| json!({ "setting": setting, "stated": stated, "in_effect": real, "reason": reason });
        document["deviations"] = self.deviations(topic).into_iter().map(deviation).collect();
    }
}
