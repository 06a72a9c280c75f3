//! Cuts of a group, from one of its replicas.

use std::{fmt, time::Duration};

use futures::StreamExt;
use prost::Message;
use quorate_proto::copy::v1::{ExportRequest, KnownLogs, Probe, export_request::Step};
use tokio::sync::mpsc;

use super::{Cut, ExportResponse, KnownLog, LogProbe, Open, Opened, ProbedLog};
use crate::{
    call::Call,
    client::Client,
    consistency::Consistency,
    errors::{Effect, Error, Result},
    logs::present,
    slow_line,
    transport::{Answers, Endpoint, Transport},
};

/// A request takes no more known logs once it has this many bytes.
const KNOWN_BYTES: usize = 1 << 20;

/// The most logs that a node answers in one probe.
const PROBED_AT_ONCE: usize = 256;

/// How long a node may take for the next response of a cut.
const SILENCE: Duration = Duration::from_secs(60);

/// An export of one group, from [`Client::export`]. After an error, open a new one.
pub struct Export {
    client: Client,
    endpoint: Endpoint,
    opened: Opened,
    requests: mpsc::UnboundedSender<ExportRequest>,
    /// Only for `Sync`: it is never locked.
    answers: tokio::sync::Mutex<Answers<ExportResponse>>,
}

/// The next answer of a stream on which one is due.
pub(super) async fn answer<T>(
    transport: &dyn Transport,
    answers: &mut Answers<T>,
    from: &Endpoint,
    timeout: Duration,
    effect: Effect,
) -> Result<T> {
    let since_progress = || transport.since_progress(from);
    let error = match slow_line::timeout(timeout, since_progress, answers.next()).await {
        Some(Some(answer)) => return answer,
        Some(None) => Error::broken(effect, "the node ended the stream"),
        None => Error::deadline(effect, format!("no answer within {} ms", timeout.as_millis())),
    };
    Err(error.at(from.as_str()))
}

impl Client {
    /// Opens an export of a group at any of its replicas. The first cut is the difference to `known`.
    ///
    /// # Errors
    /// - [`NotAllowed`](crate::ErrorKind::NotAllowed) unless the caller may read all that the patterns match
    pub async fn export(&self, open: Open, known: Vec<KnownLog>) -> Result<Export> {
        let (route, any) = (super::route_to(open.group), Consistency::eventual());
        let attempt = |transport: std::sync::Arc<dyn Transport>, to: Endpoint, timeout| {
            let step = Some(Step::Open(Open { format_level: super::FORMAT_LEVEL, ..open.clone() }));
            async move {
                let (requests, receiver) = mpsc::unbounded_channel();
                requests.send(ExportRequest { step }).expect("the receiver is here");
                let mut answers = transport.duplex(&to, receiver, timeout).await?;
                let first = answer(&*transport, &mut answers, &to, timeout, Effect::None).await?;
                Ok((requests, answers, present(first.opened, "opened")?))
            }
        };
        let ((requests, answers, opened), endpoint) =
            self.call(Call::read("Export", &route, &any), attempt).await?;
        let export =
            Export { client: self.clone(), endpoint, opened, requests, answers: answers.into() };
        let mut known = known.into_iter().peekable();
        while known.peek().is_some() {
            let mut logs = Vec::new();
            let mut bytes = 0;
            while let Some(log) = known.next_if(|_| bytes < KNOWN_BYTES) {
                bytes += log.encoded_len();
                logs.push(log);
            }
            export.send(Step::Known(KnownLogs { logs }));
        }
        Ok(export)
    }
}

impl Export {
    /// What the node has said about itself and the group.
    #[must_use]
    pub fn opened(&self) -> &Opened {
        &self.opened
    }

    /// The node.
    #[must_use]
    pub fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }

    /// Asks for a cut that includes everything acknowledged so far. [`Self::next`] returns its responses.
    pub fn request(&mut self, cut: Cut) {
        self.send(Step::Cut(cut));
    }

    /// Asks about single logs, and returns the answers in the same order. No cut may be under way.
    ///
    /// # Errors
    /// The same as [`Self::next`].
    pub async fn probe(&mut self, logs: &[LogProbe]) -> Result<Vec<ProbedLog>> {
        let mut answers = Vec::new();
        for some in logs.chunks(PROBED_AT_ONCE) {
            self.send(Step::Probe(Probe { logs: some.to_vec() }));
            let probed = self.next().await?.probed;
            answers.extend(present((probed.len() == some.len()).then_some(probed), "probed")?);
        }
        Ok(answers)
    }

    fn send(&self, step: Step) {
        // If the stream has ended, `next` says why.
        let _ended = self.requests.send(ExportRequest { step: Some(step) });
    }

    /// The next response to a requested cut. The last one has `end`.
    ///
    /// # Errors
    /// The node can't be reached, can't prove a view, or refuses the caller.
    pub async fn next(&mut self) -> Result<ExportResponse> {
        self.next_within(SILENCE).await
    }

    /// Like [`Self::next`], with another limit for the time in which nothing arrives.
    ///
    /// # Errors
    /// Those of [`Self::next`]; [`Deadline`](crate::ErrorKind::Deadline) after that time.
    pub async fn next_within(&mut self, silence: Duration) -> Result<ExportResponse> {
        let transport = &*self.client.shared.transport;
        let answers = self.answers.get_mut();
        let next = answer(transport, answers, &self.endpoint, silence, Effect::None).await;
        // So that the next export goes to another replica.
        next.inspect_err(|error| {
            self.client.blame(&self.endpoint, &Consistency::eventual(), error, silence);
        })
    }
}

impl fmt::Debug for Export {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Export").field("endpoint", &self.endpoint).finish_non_exhaustive()
    }
}
