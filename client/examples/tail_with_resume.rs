//! Following a log, and continuing after a restart.
//!
//! A tail continues automatically after broken streams and failed nodes, but not after the end of its
//! own process. For that, the consumer stores the next offset together with its results. If it does
//! both in one transaction, every record is processed exactly once.
//!
//! ```text
//! cargo run --release -p quorate-client --example tail_with_resume
//! ```

use std::error::Error;

use quorate_client::{Client, TailEvent};

/// A log of its own for this example.
const LOG: &str = "example-tail";

/// What the consumer stores.
#[derive(Default)]
struct Checkpoint {
    next_offset: u64,
    /// Identifies the log. If it is deleted and created again, the offset means nothing.
    incarnation: Option<u64>,
    sum: u64,
}

/// Follows the log from the checkpoint up to the offset `until`.
async fn consume(
    client: &Client,
    saved: &mut Checkpoint,
    until: u64,
) -> Result<(), Box<dyn Error>> {
    let mut tail = client.tail(LOG).from_offset(saved.next_offset);
    if let Some(incarnation) = saved.incarnation {
        tail = tail.incarnation(incarnation);
    }
    let mut tailer = tail.open().await?;
    while saved.next_offset < until {
        match tailer.next().await? {
            TailEvent::Batch(batch) => {
                for record in batch.records() {
                    let record = record?;
                    saved.sum += String::from_utf8(record.record.value.to_vec())?.parse::<u64>()?;
                    saved.next_offset = record.offset + 1;
                }
            }
            // Comes at least once a second, and shows how fresh the tail is.
            TailEvent::Header(header) => saved.incarnation = Some(header.incarnation),
            _ => {}
        }
    }
    println!("up to offset {}: the sum is {}", saved.next_offset, saved.sum);
    Ok(())
}

/// Consumes a log in two runs.
pub async fn run(client: &Client) -> Result<(), Box<dyn Error>> {
    let log = client.create_log(LOG, true).await?.log;
    let start = log.next_offset;
    let mut saved = Checkpoint { next_offset: start, ..Checkpoint::default() };

    client.append(LOG, (1..=50_u64).map(|n| n.to_string())).await?;
    consume(client, &mut saved, start + 50).await?;
    // The log grows while the consumer restarts.
    client.append(LOG, (51..=100_u64).map(|n| n.to_string())).await?;
    consume(client, &mut saved, start + 100).await?;

    assert_eq!(saved.sum, 5050, "every record once");
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let nodes = std::env::var("QUORATE_ENDPOINTS")
        .unwrap_or_else(|_| "127.0.0.1:7101,127.0.0.1:7102,127.0.0.1:7103".to_owned());
    let client = Client::builder().endpoints(nodes.split(',')).build()?;
    run(&client).await
}
