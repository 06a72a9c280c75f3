//! The retention of a soak, which keeps the data of its clients from growing.

use std::time::Duration;

use anyhow::Result;
use quorate_client::Retention;
use quorate_jepsen_core::{history::Event, work::Limits};

use super::{SHARED, application};
use crate::{
    wait::{TIMEOUT, until_slowly},
    world::World,
};

/// Makes records expire at this age.
pub(super) async fn begin(world: &World, max_age: Duration) -> Result<()> {
    let age_ms = max_age.as_millis() as u64;
    let limits = Limits { log: SHARED.to_owned(), records: 0, age_ms, hold: None };
    world.recorder.add(Event::Limits(limits));
    set(world, Some(max_age)).await
}

/// Makes the logs keep what they have, so that they can be read in full and compared.
pub(super) async fn end(world: &World) -> Result<()> {
    set(world, None).await
}

async fn set(world: &World, max_age: Option<Duration>) -> Result<()> {
    let site = world.site(world.source());
    let client = site.client()?;
    let retention = max_age.map(|age| Retention { max_age: Some(age), ..Retention::default() });
    let retention_ms = max_age.map_or("-1".to_owned(), |age| age.as_millis().to_string());
    let topic = application::growing_topic();
    let configure = format!("topic configure {topic} --set retention.ms={retention_ms}");
    let set_all = async || {
        for log in application::growing_logs().into_iter().chain([SHARED]) {
            client.set_retention(log, retention.as_ref(), None).await?;
        }
        site.run(&configure).await.map(drop)
    };
    until_slowly("setting the retention", TIMEOUT, set_all).await
}
