//! What runs next to the nodes: the mirror's own library and the SDK's outbox.

use std::{cell::RefCell, io, path::PathBuf, time::Duration};

use quorate_client::ReadBatch;
use quorate_jepsen_core::{
    ids::{Epoch, Offset, OpId},
    op::{Answer, Append, Batch, Call},
    payload,
};
use quorate_mirror::{Limits, Loss, LostLog, Mirror, Sink, Timing};
use quorate_raft_node::runtime;
#[cfg(feature = "planted")]
use quorate_state_machine::planted;

use super::{ORDER, Order, WRITING, ordered, problem, transport::client, verdict, writing};
use crate::{
    record, workload,
    world::{self, HostId},
};

/// Two for the link between sites 0 and 1, and two for the link to site 2. One of each pair is at each of its sites.
pub const RUNNERS: [HostId; 4] = [50, 150, 151, 251];
/// At site 1, so that it can promote that site while the first is cut off.
pub const OPERATOR: HostId = 160;
/// At site 0.
pub const OUTBOX: HostId = 70;
/// The hosts of all programs.
pub const ALL: [HostId; 6] = [RUNNERS[0], RUNNERS[1], RUNNERS[2], RUNNERS[3], OPERATOR, OUTBOX];

/// The links, by the site that they lead to, less one.
const LINKS: [&str; 2] = ["standby", "chained"];

const PAUSE: Duration = Duration::from_millis(20);

thread_local! {
    /// The appends in the outbox, in all of its lives.
    static STAGED: RefCell<Vec<OpId>> = const { RefCell::new(Vec::new()) };
}

/// The program of a host, which may keep files in `dir`.
pub(crate) async fn run(me: HostId, dir: PathBuf) {
    match me {
        OPERATOR => operate().await,
        OUTBOX => stage(dir).await,
        _ => mirror(me).await,
    }
}

fn link(me: HostId, here: u64, other: u64) -> Mirror {
    let name = LINKS[here.max(other) as usize - 1];
    let link = Mirror::new(name, client(me, here), client(me, other));
    let timing = Timing { takeover: Duration::from_millis(600), ..Timing::default() };
    let link = link.with_timing(timing).on_event(move |event| problem(me, event.to_string()));
    #[cfg(feature = "planted")]
    for fault in ["open_before_seal", "cursors_travel_separately"] {
        if planted::is(fault) {
            return link.with_fault(fault);
        }
    }
    link
}

async fn mirror(me: HostId) {
    while ordered() == Some(Order::Create) {
        runtime::sleep(PAUSE).await;
    }
    let from = me % 10;
    let ran = link(me, from + 1, from).run(&format!("n{me}"), std::future::pending()).await;
    // A panic is a violation.
    ran.expect("no fault ends a runner");
}

async fn operate() {
    loop {
        runtime::sleep(PAUSE).await;
        let Some(order) = ordered() else { continue };
        match carry_out(order).await {
            Ok(next) => {
                record::fault(format!("{order:?} is finished"));
                ORDER.set(next);
            }
            Err(why) => problem(OPERATOR, why.to_string()),
        }
    }
}

/// Returns the order that follows from this one.
async fn carry_out(order: Order) -> Result<Option<Order>, quorate_mirror::Error> {
    match order {
        Order::Create => {
            let all = ["*".to_owned()];
            link(OPERATOR, 1, 0).create(&all, Limits::default()).await?;
            link(OPERATOR, 2, 1).create(&all, Limits::default()).await?;
            if world::dice(4) == 0 {
                link(OPERATOR, 1, 0).set_limits(Some(1000), None).await?;
            }
        }
        Order::Switch => {
            link(OPERATOR, 1 - writing(), writing()).switch().await?;
            WRITING.set(1 - writing());
        }
        Order::Promote => {
            quorate_mirror::promote(&client(OPERATOR, 1), LINKS[0]).await?;
            WRITING.set(1);
            return Ok(Some(Order::Rejoin));
        }
        Order::Rejoin => {
            // Sometimes a runner seals the old site first.
            runtime::sleep(Duration::from_millis(world::dice(1000))).await;
            link(OPERATOR, 1, 0).rejoin(&mut Saved::default()).await?;
        }
        Order::LiftBound => {
            link(OPERATOR, 1 - writing(), writing()).set_limits(Some(0), None).await?;
        }
    }
    Ok(None)
}

/// Lost batches. They count as reported once they are flushed.
#[derive(Default)]
struct Saved(Vec<(String, Batch)>);

impl Sink for Saved {
    fn save(&mut self, log: &LostLog, batch: &ReadBatch) -> io::Result<()> {
        let records = batch.records().map(|read| payload::decode(&read.ok()?.record.value));
        let saved = Batch {
            first_offset: Offset(batch.offsets().start),
            records: records.collect(),
            timestamp_ms: batch.timestamp_ms(),
            crc32c: batch.crc32c(),
            writer_epoch: batch.writer_epoch().map(Epoch),
            producer: batch.producer().map(|(id, sequence)| (id.to_string(), sequence)),
        };
        self.0.push((log.name.clone(), saved));
        Ok(())
    }

    fn flush(&mut self, loss: &Loss) -> io::Result<()> {
        let saved: usize = self.0.iter().map(|(_, batch)| batch.records.len()).sum();
        assert_eq!(saved as u64, loss.records(), "the report counts the saved records");
        self.0.drain(..).for_each(|(log, batch)| verdict::lost(&log, batch));
        Ok(())
    }
}

/// Whether the outbox has records that it has not reported as delivered.
pub(super) fn has_undelivered() -> bool {
    STAGED.with_borrow(|staged| !staged.is_empty())
}

/// Stages records until the clients stop, and then waits for their delivery.
async fn stage(dir: PathBuf) {
    let [log, ..] = workload::logs_of(0);
    let outbox = client(OUTBOX, 0).outbox(dir.join("outbox"), &log).simulated();
    #[cfg(feature = "planted")]
    let outbox = {
        let fault = "outbox_relies_on_producer";
        if planted::is(fault) { outbox.planted(fault) } else { outbox }
    };
    let outbox = outbox.open().await.expect("an outbox opens after a crash");
    // Before the clients begin, the sites must agree once.
    while workload::at_work() == 0 && !workload::stopped() {
        runtime::sleep(PAUSE).await;
    }
    while !workload::stopped() {
        let records = record::fresh_records(1);
        outbox.stage([payload::encode(records[0], 40)]).await.expect("the outbox has space");
        // As one producer, so that their order is checked.
        let producer = Some("outbox".to_owned());
        let append = Append { log: log.clone(), records, producer, ..Append::default() };
        let op = record::invoke(record::process(), Call::Append(append));
        STAGED.with_borrow_mut(|staged| staged.push(op));
        runtime::sleep(Duration::from_millis(1 + world::dice(80))).await;
    }
    outbox.flush().await.expect("nothing is refused permanently");
    for op in STAGED.take() {
        record::answer(op, Answer::AppliedUnplaced { kind: "delivered".to_owned() });
    }
}
