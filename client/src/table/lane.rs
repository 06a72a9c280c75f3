//! Concurrent writes to a table share an `AppendStream`, because a call for each would cost more
//! than the write. In every other respect they are independent: each has its own producer id, and
//! is refused and retried separately. [Pipes](crate::AppendPipe) use lanes too, one for each node.

use std::{
    collections::{HashMap, VecDeque},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use futures::StreamExt;
use quorate_proto::v1::{self as wire, append_stream_response::Result as Answer};
use tokio::sync::{mpsc, oneshot};

use crate::{
    errors::{Effect, Error, ErrorKind, Result},
    runtime, slow_line,
    transport::{Endpoint, Transport},
};

/// A stream without answers for this long is closed: it is either idle or broken.
const QUIET: Duration = Duration::from_secs(5);

/// Maximum number of writes that are taken from the queue at once.
const DRAIN: usize = 256;

/// When there are this many tables, those without writes in flight are dropped.
const MAX_TABLES: usize = 1024;

type Reply = oneshot::Sender<Result<wire::AppendResponse>>;
type Queued = (wire::AppendRequest, Reply);

#[derive(Default)]
struct Lane {
    /// Each write in flight has a clone.
    in_flight: Arc<()>,
    stream: Option<(Endpoint, mpsc::UnboundedSender<Queued>)>,
}

/// One lane for each table, so that a group without a leader delays no other group.
#[derive(Default)]
pub(crate) struct Lanes(Mutex<HashMap<String, Lane>>);

impl Lanes {
    fn by_table(&self) -> MutexGuard<'_, HashMap<String, Lane>> {
        self.0.lock().expect("nothing panics while holding it")
    }

    /// Counts a write as in flight until the first value is dropped. The second one is whether
    /// there are others.
    pub(crate) fn enter(&self, table: &str) -> (Arc<()>, bool) {
        let mut lanes = self.by_table();
        if let Some(lane) = lanes.get(table) {
            let concurrent = Arc::strong_count(&lane.in_flight) > 1;
            return (lane.in_flight.clone(), concurrent);
        }
        if lanes.len() >= MAX_TABLES {
            lanes.retain(|_, lane| Arc::strong_count(&lane.in_flight) > 1);
        }
        (lanes.entry(table.to_owned()).or_default().in_flight.clone(), false)
    }

    /// One attempt of a write that has [entered](Self::enter), like [`Transport::append`]. The write takes its place
    /// on the stream before the future is polled.
    pub(crate) fn append(
        &self,
        transport: &Arc<dyn Transport>,
        to: &Endpoint,
        table: &str,
        request: wire::AppendRequest,
        timeout: Duration,
    ) -> impl Future<Output = Result<wire::AppendResponse>> + use<> {
        let (reply, mut answer) = oneshot::channel();
        self.send(transport, to, table, (request, reply));
        let (to, deadline) = (to.clone(), runtime::now() + timeout);
        let transport = transport.clone();
        async move {
            let answer = match runtime::timeout_at(deadline, &mut answer).await {
                None => {
                    slow_line::overtime(timeout, || transport.since_progress(&to), answer).await
                }
                answer => answer,
            };
            let error = match answer {
                Some(Ok(Ok(appended))) => return Ok(appended),
                Some(Ok(Err(error))) => error,
                Some(Err(_)) => broken("the stream ended before the answer to this write"),
                None => {
                    let message = format!("no answer within {} ms", timeout.as_millis());
                    Error::deadline(Effect::Unknown, message)
                }
            };
            Err(error.at(to.as_str()))
        }
    }

    fn send(&self, transport: &Arc<dyn Transport>, to: &Endpoint, table: &str, mut write: Queued) {
        let mut lanes = self.by_table();
        let lane = lanes.get_mut(table).expect("a table with a write in flight is kept");
        if let Some((_, queue)) = lane.stream.as_ref().filter(|(at, _)| at == to) {
            match queue.send(write) {
                Ok(()) => return,
                Err(mpsc::error::SendError(back)) => write = back,
            }
        }
        let (sender, queue) = mpsc::unbounded_channel();
        lane.stream = Some((to.clone(), sender));
        let driver = Driver { queue, unanswered: VecDeque::new(), next_tag: 0 };
        runtime::spawn(driver.run(transport.clone(), to.clone(), write));
    }
}

fn broken(message: &str) -> Error {
    Error::broken(Effect::Unknown, message)
}

/// The task behind a stream.
struct Driver {
    queue: mpsc::UnboundedReceiver<Queued>,
    /// With their tags, oldest first.
    unanswered: VecDeque<(u64, Reply)>,
    next_tag: u64,
}

impl Driver {
    async fn run(mut self, transport: Arc<dyn Transport>, to: Endpoint, first: Queued) {
        let Err(error) = self.serve(&*transport, &to, first).await else { return };
        // The error is about the stream. Each write finds out for itself, with a separate call.
        let error = error.into_retryable();
        self.queue.close();
        // A caller may have stopped waiting.
        for (_, reply) in self.unanswered {
            let _ = reply.send(Err(error.clone()));
        }
        while let Some((_, reply)) = self.queue.recv().await {
            let _ = reply.send(Err(error.clone().with_effect(Effect::None)));
        }
    }

    /// Returns `Ok` when the queue is closed and all its writes are answered.
    async fn serve(
        &mut self,
        transport: &dyn Transport,
        to: &Endpoint,
        first: Queued,
    ) -> Result<()> {
        let (requests, sent) = mpsc::unbounded_channel();
        self.send(&requests, first);
        let mut answers = transport.append_stream(to, sent, QUIET).await?;
        let (mut open, mut taken) = (true, Vec::new());
        let mut alive = runtime::now();
        while open || !self.unanswered.is_empty() {
            tokio::select! {
                biased;
                count = self.queue.recv_many(&mut taken, DRAIN), if open => {
                    open = count > 0;
                    if self.unanswered.is_empty() {
                        alive = runtime::now();
                    }
                    taken.drain(..).for_each(|write| self.send(&requests, write));
                }
                answer = answers.next() => {
                    self.on_answer(answer)?;
                    alive = runtime::now();
                }
                () = runtime::sleep_until(alive + QUIET) => match self.unanswered.is_empty() {
                    true => self.queue.close(),
                    false if transport.since_progress(to).is_some_and(|since| since < QUIET) => {
                        alive = runtime::now();
                    }
                    false => return Err(broken("the node has stopped answering writes")),
                },
            }
        }
        // Dropping the stream before its end would reset it. How it ends does not matter.
        drop(requests);
        let _ = runtime::timeout(QUIET, answers.next()).await;
        Ok(())
    }

    fn send(
        &mut self,
        requests: &mpsc::UnboundedSender<wire::AppendStreamRequest>,
        (append, reply): Queued,
    ) {
        // If the stream has ended, its next answer says why.
        let _ =
            requests.send(wire::AppendStreamRequest { tag: self.next_tag, append: Some(append) });
        self.unanswered.push_back((self.next_tag, reply));
        self.next_tag += 1;
    }

    fn on_answer(&mut self, answer: Option<Result<wire::AppendStreamResponse>>) -> Result<()> {
        let answer = match answer {
            Some(Ok(answer)) => answer,
            // An error from the node itself applies to everything that it has not answered.
            Some(Err(error)) if error.is_from_node() => return Err(error),
            Some(Err(error)) => return Err(error.with_effect(Effect::Unknown)),
            None => return Err(broken("the node ended the stream")),
        };
        if self.unanswered.front().map(|(tag, _)| *tag) != Some(answer.tag) {
            return Err(broken("the node answered a write out of order"));
        }
        let (_, reply) = self.unanswered.pop_front().expect("its tag was just checked");
        let result = match answer.result {
            Some(Answer::Ok(appended)) => Ok(appended),
            Some(Answer::Error(detail)) => Err(Error::from_detail(detail)),
            None => Err(broken("an answer without a result")),
        };
        // The next stream presents the current token.
        if result.as_ref().is_err_and(|error| error.kind() == ErrorKind::NotAuthenticated) {
            self.queue.close();
        }
        // The caller may have stopped waiting.
        let _ = reply.send(result);
        Ok(())
    }
}
