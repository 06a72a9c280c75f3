//! The cost of an append in the client. Many concurrent callers use `Client::append` with a
//! transport that acknowledges at once, so only the client is measured.
//!
//! Workload: 1, 64 and 1024 callers on a runtime with two threads. Each appends one record of 128
//! bytes, and waits for the answer before its next append. Prints appends per second, allocations
//! and allocated bytes per append (of callers, client and this transport together), and how many
//! appends shared a batch.
//!
//! ```text
//! cargo bench -p quorate-client --bench append
//! ```

use std::{
    alloc::{GlobalAlloc, Layout, System},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures::StreamExt;
use quorate_client::{Answers, Client, Endpoint, Error, Transport};
use quorate_proto::{
    rpc::{AnyAnswer, AnyRequest, Requests},
    v1 as wire,
};

/// The system's allocator, with counters.
struct Counting;

static ALLOCATIONS: AtomicU64 = AtomicU64::new(0);
static ALLOCATED: AtomicU64 = AtomicU64::new(0);

// SAFETY: passes every call on to the system's allocator unchanged.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.fetch_add(1, Ordering::Relaxed);
        ALLOCATED.fetch_add(layout.size() as u64, Ordering::Relaxed);
        // SAFETY: the caller keeps the same contract.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, at: *mut u8, layout: Layout) {
        // SAFETY: the caller keeps the same contract.
        unsafe { System.dealloc(at, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Number of batches.
static BATCHES: AtomicU64 = AtomicU64::new(0);

/// A leader that accepts everything.
#[derive(Default)]
struct EagerLeader {
    streams: AtomicU64,
}

/// The number of records in a batch. Each has a value of 128 bytes, with 3 bytes of framing for the
/// value and 3 for the record.
fn records(batch: &Bytes) -> u64 {
    batch.len() as u64 / 134
}

#[tonic::async_trait]
impl Transport for EagerLeader {
    async fn call_any(
        &self,
        _: &Endpoint,
        request: AnyRequest,
        _: Duration,
    ) -> Result<AnyAnswer, Error> {
        if !matches!(request, AnyRequest::DescribeLog(_)) {
            return Err(Error::from_status(&tonic::Status::unimplemented("only appends"), false));
        }
        let log = Some(wire::LogInfo { incarnation: 1, ..Default::default() });
        Ok(wire::DescribeLogResponse { log, header: Some(wire::ReadHeader::default()) }.into())
    }

    async fn stream_any(
        &self,
        _: &Endpoint,
        requests: Requests,
        _: Duration,
    ) -> Result<Answers<AnyAnswer>, Error> {
        self.streams.fetch_add(1, Ordering::Relaxed);
        Ok(
            requests
                .scan(0, |next, request| {
                    let AnyRequest::AppendStream(request) = request else { panic!("another RPC") };
                    let batch = request.append.and_then(|a| a.part).map(|part| part.batch);
                    let first_offset = *next;
                    *next += records(&batch.unwrap_or_default());
                    let part = wire::AppendedPart {
                        first_offset,
                        next_offset: *next,
                        incarnation: 1,
                        ..Default::default()
                    };
                    let ok = wire::AppendResponse { part: Some(part), ..Default::default() };
                    let result = Some(wire::append_stream_response::Result::Ok(ok));
                    BATCHES.fetch_add(1, Ordering::Relaxed);
                    async move {
                        Some(Ok(wire::AppendStreamResponse { tag: request.tag, result }.into()))
                    }
                })
                .boxed(),
        )
    }
}

async fn run(callers: u64) {
    let transport = Arc::new(EagerLeader::default());
    let builder = Client::builder().endpoints(["node:1"]).transport(transport.clone());
    let client = builder.build().expect("an address");
    let value = Bytes::from_static(&[7; 128]);
    client.append("l", [value.clone()]).await.expect("an append");

    let appends = 400_000 / callers * callers;
    let before = (ALLOCATIONS.load(Ordering::Relaxed), ALLOCATED.load(Ordering::Relaxed));
    let batches = BATCHES.load(Ordering::Relaxed);
    let began = Instant::now();
    let tasks: Vec<_> = (0..callers)
        .map(|_| {
            let (client, value) = (client.clone(), value.clone());
            tokio::spawn(async move {
                for _ in 0..appends / callers {
                    client.append("l", [value.clone()]).await.expect("an append");
                }
            })
        })
        .collect();
    for task in tasks {
        task.await.expect("no panic");
    }
    let seconds = began.elapsed().as_secs_f64();
    let count = appends as f64;
    let allocations = (ALLOCATIONS.load(Ordering::Relaxed) - before.0) as f64 / count;
    let bytes = (ALLOCATED.load(Ordering::Relaxed) - before.1) as f64 / count;
    let packed = count / (BATCHES.load(Ordering::Relaxed) - batches) as f64;
    println!(
        "{callers:>5} callers: {:>9.0} appends/s, {allocations:>5.2} allocations and {bytes:>5.0} \
         bytes an append, {packed:>6.1} appends a batch, {} stream(s)",
        count / seconds,
        transport.streams.load(Ordering::Relaxed),
    );
}

fn main() {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .expect("a runtime");
    for callers in [1, 64, 1024] {
        runtime.block_on(run(callers));
    }
}
