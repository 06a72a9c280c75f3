//! Scripted trouble for an archiver: a rival, and a bad line to S3.

use anyhow::{Result, bail, ensure};

use crate::{
    checks::archive::watch,
    operations::Context,
    wait::{TIMEOUT, until},
    world::archive::{proxy::Trouble, store::Store},
};

pub(super) async fn double(context: &Context<'_>) -> Result<()> {
    let archive = context.world.archive()?;
    let mut seed = context.seed();
    archive.add_archiver(context.world).await?;
    watch(&archive, archive.every.mul_f64(4.0 + seed.below(200) as f64 / 100.0)).await?;
    let machine = seed.pick(&archive.archivers()).machine.clone();
    context.note(format!("kill {}", machine.name));
    context.world.remove_machine(&machine);
    Ok(())
}

pub(super) async fn trouble(context: &Context<'_>, trouble: Trouble) -> Result<()> {
    let archive = context.world.archive()?;
    let Store::S3(_, proxy) = &archive.store else { bail!("the archive is not in S3") };
    proxy.set(Some(trouble));
    let has_hit = async || {
        ensure!(proxy.hits() >= 10, "{} messages", proxy.hits());
        Ok(())
    };
    let hit = until("the proxy affects the archiver", TIMEOUT, has_hit).await;
    proxy.set(None);
    hit
}
