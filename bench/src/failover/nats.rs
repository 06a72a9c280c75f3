//! NATS JetStream. Messages go to one server, which forwards them to the stream's leader; after a broken
//! connection, to the next server.

use std::{collections::HashMap, time::Duration};

use bytes::Bytes;
use futures::{FutureExt, future::BoxFuture};
use quorate_kit::exit::Failure;
use tokio::sync::{mpsc, oneshot};

use super::{SIZE, Target};
use crate::{
    nats::{self, Conversation},
    payload::Payload,
};

const STREAM: &str = "failover";
/// The time between two tries to connect.
const PAUSE: Duration = Duration::from_millis(5);
/// The limit for a question about the stream. It is asked again: the answer to the first may never come.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

pub struct Nats {
    endpoints: Vec<String>,
    payload: Payload,
    queue: mpsc::UnboundedSender<(Bytes, oneshot::Sender<bool>)>,
}

impl Nats {
    pub async fn open(endpoints: &[String]) -> Result<Self, Failure> {
        nats::make_stream(&endpoints[0], STREAM, endpoints.len() as u32).await?;
        let (queue, waiting) = mpsc::unbounded_channel();
        tokio::spawn(publish(endpoints.to_vec(), waiting));
        Ok(Self { endpoints: endpoints.to_vec(), payload: Payload::new(SIZE), queue })
    }
}

async fn publish(
    endpoints: Vec<String>,
    mut waiting: mpsc::UnboundedReceiver<(Bytes, oneshot::Sender<bool>)>,
) {
    for endpoint in endpoints.iter().cycle() {
        if let Ok(mut conversation) = Conversation::open(endpoint).await {
            let mut unanswered: HashMap<usize, oneshot::Sender<bool>> = HashMap::new();
            for number in 0.. {
                // Until the connection breaks. Unanswered messages then count as not acknowledged.
                let result = loop {
                    tokio::select! {
                        next = waiting.recv() => {
                            let Some((value, answer)) = next else { return };
                            unanswered.insert(number, answer);
                            break conversation.publish(STREAM, number, &value).await;
                        }
                        result = conversation.acknowledgement() => match result {
                            Ok((number, good)) => {
                                if let Some(answer) = unanswered.remove(&number) {
                                    // The receiver is gone after the end of the measurement.
                                    let _ = answer.send(good);
                                }
                            }
                            Err(failure) => break Err(failure),
                        },
                    }
                };
                if result.is_err() {
                    break;
                }
            }
        }
        if waiting.is_closed() {
            return;
        }
        tokio::time::sleep(PAUSE).await;
    }
}

impl Target for Nats {
    fn send(&self, number: u64) -> BoxFuture<'static, bool> {
        let (answer, acknowledged) = oneshot::channel();
        if self.queue.send((self.payload.of(number), answer)).is_err() {
            return futures::future::ready(false).boxed();
        }
        async move { acknowledged.await.unwrap_or(false) }.boxed()
    }

    fn leader(&self) -> BoxFuture<'_, Result<usize, Failure>> {
        async move {
            let asked = nats::stream_leader(&self.endpoints, STREAM);
            let asked = tokio::time::timeout(ANSWER_WITHIN, asked).await;
            asked.map_err(|_| {
                Failure::refused("NATS did not answer which server leads the stream")
            })?
        }
        .boxed()
    }
}
