//! What Kafka's consumers find when they arrive at another site.

use anyhow::{Result, ensure};
use serde_json::json;

use crate::{
    finding::Finding,
    known,
    workload::application::{
        connection::{Connection, log_of},
        instance::{Instance, insist},
        seen::{GROUP, Stream},
    },
    world::World,
};

/// After a switch, the new site lists the group before any of its members has been there.
pub(in crate::workload::application) async fn list_group(world: &World, site: usize) -> Result<()> {
    let mut connection = Connection::to(world, site)?;
    let list = async || connection.ask(json!({"do": "groups"})).await;
    let groups: Vec<String> = insist("listing the groups", list).await?;
    let is_missing = !groups.iter().any(|group| group == GROUP);
    let failure = is_missing.then(|| format!("site {site} lists {groups:?}"));
    known::judge(&world.recorder, "group-left-behind", failure);
    Ok(())
}

/// A consumer that knows the leader epochs from before a fork can find the fork's offset, also after
/// new records have taken the offsets of the lost ones.
pub(in crate::workload::application) async fn find_fork(
    world: &World,
    name: &'static str,
    instance: &mut Instance,
    old_epochs: &[i32],
) -> Result<()> {
    let topic = Stream::Orders.name();
    let connection = &mut instance.connection;
    let has_grown = async || {
        for partition in 0..old_epochs.len() {
            if !connection.fetch(topic, partition, instance.found.end(partition)).await?.is_empty()
            {
                return Ok(());
            }
        }
        anyhow::bail!("no partition has a new record")
    };
    insist("writing after a fork", has_grown).await?;
    for (partition, &old) in old_epochs.iter().enumerate() {
        let log = log_of(topic, partition);
        let fork = instance.found.end(partition);
        let ask =
            async || connection.ask(json!({"do": "epoch-end", "log": log, "epoch": old})).await;
        let end: i64 = insist("asking for the end of an epoch", ask).await?;
        let what = format!("{log} forked at {fork}, but epoch {old} ends at {end}");
        ensure!(end == fork.cast_signed(), Finding { name: "app-wrong-fork", what });
    }
    // Metadata may lag, because a fetch with an old epoch is refused.
    let have_risen = async || {
        let new = connection.epochs().await?;
        let all = new.iter().zip(old_epochs).all(|(new, old)| new > old);
        ensure!(all, "the epochs were {old_epochs:?}, and are {new:?}");
        Ok(())
    };
    let failure = insist("raising the leader epochs", have_risen).await.err();
    known::judge(&world.recorder, name, failure.map(|why| format!("{why:#}")));
    Ok(())
}
