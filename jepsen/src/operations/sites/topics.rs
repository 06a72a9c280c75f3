//! A planned switch while a mirrored topic is fenced, changed and grown.

use std::sync::atomic::Ordering;

use anyhow::{Result, ensure};
use tokio::task::JoinSet;

use super::switch;
use crate::{
    operations::Context,
    wait::{TIMEOUT, until_slowly},
    workload::keys::changes::Changer,
};

/// Changes that are checked at each site.
const CHANGES: u64 = 4;

/// Starts the changes, and waits for the first ones. They go on until the result is dropped.
async fn begin(changer: &Changer) -> Result<JoinSet<()>> {
    let checked = || changer.checked.load(Ordering::Relaxed);
    let wanted = checked() + CHANGES;
    let mut running = JoinSet::new();
    running.spawn(changer.clone().run());
    let has_changed = async || {
        ensure!(checked() >= wanted, "{} were checked", checked());
        Ok(())
    };
    until_slowly("changes of the topic", TIMEOUT, has_changed).await?;
    Ok(running)
}

pub(super) async fn switch(context: &Context<'_>) -> Result<()> {
    let world = context.world;
    let client = || world.site(world.source()).client_for_topics();
    // The links copy the logs with this prefix.
    let topic = format!("app.sdk.changed-{}", world.recorder.process());
    let old = Changer { rounds_to_grow: 1, ..Changer::new(client()?, topic, &world.recorder) };
    until_slowly("creating the topic", TIMEOUT, async || old.create().await).await?;
    let running = begin(&old).await?;
    switch::switch(context).await?;
    drop(running);

    let new = Changer { client: client()?, ..old };
    // Nobody repeats a growth that the switch has interrupted.
    let check = async || new.check_last_fence().await;
    until_slowly("the topic's partitions at the new site", TIMEOUT, check).await?;
    drop(begin(&new).await?);
    let delete = async || Ok(new.client.topics().delete(&new.topic).await?);
    until_slowly("deleting the topic", TIMEOUT, delete).await
}
