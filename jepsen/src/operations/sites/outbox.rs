//! An outbox is killed when the log has the second of its three records, but the outbox can't know.

use std::{
    io::{self, Write as _},
    slice,
    time::Duration,
};

use anyhow::{Context as _, Result, bail, ensure};
use quorate_client::{Client, Consistency, ReadBatch};
use quorate_jepsen_core::{
    op::{Answer, Append, Call},
    payload,
};
use tokio::time::timeout;

use crate::{
    operations::Context,
    wait::{TIMEOUT, until},
    workload::sites::OUTBOX,
    world::mirror::{self, Route},
};

pub(super) async fn kill(context: &Context<'_>) -> Result<()> {
    let world = context.world;
    let site = world.site(world.source());
    let client = site.client()?;
    let desk = world.add_machine(None)?;
    let route = |route| mirror::route(world, slice::from_ref(&desk), world.source(), route);
    let records = world.recorder.fresh_records(3);
    let start = || {
        let (stdin, input) = io::pipe()?;
        let mut command = site.cli(&["append", OUTBOX, "--timeout", "10s", "--outbox"])?;
        command.arg(desk.dir().join("outbox")).stdin(stdin);
        anyhow::Ok((desk.run(command), input))
    };
    let mut ops = Vec::new();
    let mut stage = |input: &mut io::PipeWriter, number: usize| {
        let call = Append {
            log: OUTBOX.to_owned(),
            records: vec![records[number]],
            producer: Some(desk.name.clone()),
            ..Append::default()
        };
        ops.push(world.recorder.invoke(world.recorder.process(), Call::Append(call)));
        input.write_all(&[payload::encode(records[number], 0), b"\n".to_vec()].concat())
    };
    let stored = async |number: usize| {
        let value = payload::encode(records[number], 0);
        until("the outbox delivers", TIMEOUT, async || last_batch(&client, &value).await).await
    };

    let (outbox, mut input) = start()?;
    let deliver_two = async {
        stage(&mut input, 0)?;
        stored(0).await?;
        // The answer is still on its way when a node shows the record.
        route(Route::Distant(Duration::from_secs(1)))?;
        stage(&mut input, 1)?;
        stored(1).await
    };
    let batch = tokio::select! {
        ended = outbox => bail!("the outbox has ended before it was killed: {ended:?}"),
        batch = deliver_two => batch?,
    };
    route(Route::Open)?;
    let (producer, _) = batch.producer().context("the outbox has no producer")?;
    ensure!(client.end_producer(OUTBOX, producer, None).await?, "the producer was not known");

    let (outbox, mut input) = start()?;
    stage(&mut input, 2)?;
    drop(input);
    timeout(TIMEOUT, outbox).await.context("the outbox does not end")??;
    for op in ops {
        world.recorder.answer(op, Answer::AppliedUnplaced { kind: "delivered".to_owned() });
    }
    world.remove_machine(&desk);
    Ok(())
}

/// The last batch of the outbox's log, if it ends with this value.
async fn last_batch(client: &Client, value: &[u8]) -> Result<ReadBatch> {
    let read = client.read(OUTBOX).last(1).consistency(Consistency::linearizable());
    let batch = read.open().await?.next_batch().await?.context("the log is empty")?;
    let last = batch.records().last().context("the batch is empty")??;
    ensure!(last.record.value == value, "the log ends with another record");
    Ok(batch)
}
