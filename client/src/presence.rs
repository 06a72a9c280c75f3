//! Keeps a service listed on the status page and in `quorate status`.
//!
//! A report goes to one node of each site, and then to the other nodes that its answer names. It
//! doesn't go to all endpoints, because they may belong to several clusters, and an answer from
//! another one could move the client there.

use std::{sync::Arc, time::Duration};

use futures::future::join_all;
pub use quorate_proto::admin::v1::{ServiceKind, Shortfall};
use quorate_proto::{
    admin::v1::{ReportServiceRequest, ReportServiceResponse, ServiceReport},
    services::{MAX_KIND_BYTES, MAX_NAME_BYTES, MAX_SENTENCE_BYTES, MAX_SHORTFALLS},
};
use tokio::sync::oneshot;

use crate::{
    client::{Client, Shared},
    errors::{ErrorKind, Result},
    runtime::{self, Instant},
    sites::Site,
};

const REPORT_EVERY: Duration = Duration::from_secs(5);

/// A few reports may be late or lost before the service counts as silent.
const SILENT_AFTER: Duration = Duration::from_secs(20);

/// The pause of a service that has only ever been refused. Each refusal counts in the node's metrics.
const REFUSED_PAUSE: Duration = Duration::from_secs(60);

/// How long a node may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// How long the last report may delay a shutdown.
const LEAVE_WITHIN: Duration = Duration::from_secs(3);

/// A service's entry on the status page, from [`Client::announce`].
///
/// Call [`Presence::leave`] when the service stops on purpose. If this is dropped instead, the
/// reports end, and the service is shown as silent, with an alarm, for an hour.
#[must_use = "the reports end when this is dropped"]
pub struct Presence {
    reporter: Arc<Reporter>,
    /// The background task ends when this is dropped.
    running: oneshot::Sender<()>,
}

impl std::fmt::Debug for Presence {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Presence").field(&self.reporter.report).finish()
    }
}

impl Client {
    /// Lists this process as a running service on the status page and in `quorate status`, with its
    /// host and release. `name` is a gateway's address, or the name of an archive or a link. Only
    /// its first 255 bytes are shown.
    ///
    /// The reports are sent in the background, and their failures affect nothing else. They need a
    /// principal on a secured cluster, but no permission.
    pub fn announce(&self, kind: ServiceKind, name: &str) -> Presence {
        self.announce_with(kind, name, Vec::new)
    }

    /// Like [`Client::announce`]. Each report also has the result of `shortfalls`: the parts of its
    /// work that the service can't do at the moment. `quorate status` shows the first eight, and
    /// 512 bytes of each text, and the nodes raise the alarm `service_failing`.
    pub fn announce_with(
        &self,
        kind: ServiceKind,
        name: &str,
        shortfalls: impl Fn() -> Vec<Shortfall> + Send + Sync + 'static,
    ) -> Presence {
        // Other systems have no such file, and the service is then listed without a host.
        let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
        let report = ServiceReport {
            instance: rand::random(),
            kind: kind.into(),
            name: shortened(name, MAX_NAME_BYTES),
            host: shortened(host.trim(), MAX_NAME_BYTES),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            uptime_ms: 0,
            silent_after_ms: SILENT_AFTER.as_millis() as u64,
            stopped: false,
            shortfalls: Vec::new(),
        };
        let reporter = Arc::new(Reporter {
            shared: self.shared.clone(),
            report,
            shortfalls: Box::new(shortfalls),
            started: runtime::now(),
        });
        let (running, ended) = oneshot::channel();
        let background = reporter.clone();
        runtime::spawn(async move {
            tokio::select! {
                _ = ended => {}
                () = background.keep_reporting() => {}
            }
        });
        Presence { reporter, running }
    }
}

impl Presence {
    /// Removes the service from the list. That takes at most three seconds. If no node answers, the
    /// service is shown as silent.
    pub async fn leave(self) {
        drop(self.running);
        match runtime::timeout(LEAVE_WITHIN, self.reporter.send(true)).await {
            Some(Ok(())) => {}
            Some(Err(error)) => tracing::debug!(%error, "the service's last report failed"),
            None => tracing::debug!("the service's last report was not answered in time"),
        }
    }
}

/// A node refuses a report that exceeds a limit, and the service would then seem silent.
fn within_limits(shortfalls: &[Shortfall]) -> Vec<Shortfall> {
    let cut = |shortfall: &Shortfall| Shortfall {
        kind: shortened(&shortfall.kind, MAX_KIND_BYTES),
        problem: shortened(&shortfall.problem, MAX_SENTENCE_BYTES),
        action: shortened(&shortfall.action, MAX_SENTENCE_BYTES),
    };
    shortfalls.iter().take(MAX_SHORTFALLS).map(cut).collect()
}

fn shortened(text: &str, max_bytes: usize) -> String {
    let mut end = text.len().min(max_bytes);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    text[..end].to_owned()
}

struct Reporter {
    shared: Arc<Shared>,
    report: ServiceReport,
    shortfalls: Box<dyn Fn() -> Vec<Shortfall> + Send + Sync>,
    started: Instant,
}

impl Reporter {
    /// Never ends.
    async fn keep_reporting(&self) {
        let mut was_listed = false;
        let mut has_warned = false;
        loop {
            let mut pause = REPORT_EVERY;
            match self.send(false).await {
                Ok(()) => {
                    was_listed = true;
                    has_warned = false;
                }
                Err(error)
                    if matches!(
                        error.kind(),
                        ErrorKind::NotAuthenticated | ErrorKind::NotAllowed
                    ) =>
                {
                    if !has_warned {
                        tracing::warn!(
                            %error,
                            "the status page won't show this service as running until it has valid credentials of its own"
                        );
                        has_warned = true;
                    }
                    if !was_listed {
                        pause = REFUSED_PAUSE;
                    }
                }
                // The service's own calls show an outage.
                Err(error) => tracing::debug!(%error, "the service's report failed"),
            }
            runtime::sleep(pause).await;
        }
    }

    /// Reports to all sites. Fails if none has accepted the report.
    async fn send(&self, stopped: bool) -> Result<()> {
        let sites = self.shared.all_sites();
        let results = join_all(sites.iter().map(|site| self.send_to(site, stopped))).await;
        results.into_iter().reduce(Result::or).expect("a client has a site")
    }

    async fn send_to(&self, site: &Site, stopped: bool) -> Result<()> {
        let answer = self.send_to_any_node(site, stopped).await?;
        let copies = answer.other_nodes.iter().map(|address| async move {
            let node = site.routing.named(address)?;
            site.transport.call(&node, self.request(stopped), ANSWER_WITHIN).await
        });
        for error in join_all(copies).await.into_iter().filter_map(Result::err) {
            tracing::debug!(%error, "a further node did not get the service's report");
        }
        Ok(())
    }

    async fn send_to_any_node(&self, site: &Site, stopped: bool) -> Result<ReportServiceResponse> {
        // The node that the client's other calls would try first.
        let mut node = site.routing.writer("");
        let mut untried = site.routing.nodes();
        loop {
            untried = untried.saturating_sub(1);
            match site.transport.call(&node, self.request(stopped), ANSWER_WITHIN).await {
                Err(error) if error.is_retryable() && untried > 0 => {
                    node = site.routing.after(&node);
                }
                answer => return answer,
            }
        }
    }

    fn request(&self, stopped: bool) -> ReportServiceRequest {
        let uptime_ms = self.started.elapsed().as_millis() as u64;
        let shortfalls = within_limits(&(self.shortfalls)());
        let report = ServiceReport { uptime_ms, stopped, shortfalls, ..self.report.clone() };
        ReportServiceRequest { report: Some(report) }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use quorate_proto::{
        refusals::Refusal,
        rpc::{AnyAnswer, AnyRequest, Requests},
        v1 as wire,
    };

    use super::*;
    use crate::{Answers, Endpoint, Error, Transport};

    /// Node `down` can't be reached, node `refusing` knows no caller, and node `a` names node `b`.
    #[derive(Clone, Default)]
    struct Nodes {
        /// The host of each call, and whether the report was the last.
        calls: Arc<Mutex<Vec<(String, bool)>>>,
    }

    #[async_trait::async_trait]
    impl Transport for Nodes {
        async fn stream_any(
            &self,
            _: &Endpoint,
            _: Requests,
            _: Duration,
        ) -> Result<Answers<AnyAnswer>> {
            panic!("a report needs no stream")
        }

        async fn call_any(
            &self,
            to: &Endpoint,
            request: AnyRequest,
            _: Duration,
        ) -> Result<AnyAnswer> {
            let AnyRequest::ReportService(request) = request else { panic!("another RPC") };
            let host = to.as_str().trim_start_matches("http://").trim_end_matches(":1");
            self.calls.lock().unwrap().push((host.to_owned(), request.report.unwrap().stopped));
            let refusal = |kind| Err(Error::from_detail(Refusal::of(kind).detail("no")));
            match host {
                "down" => refusal(wire::ErrorKind::Unavailable),
                "refusing" => refusal(wire::ErrorKind::NotAuthenticated),
                _ => Ok(ReportServiceResponse { other_nodes: vec!["b:1".to_owned()] }.into()),
            }
        }
    }

    impl Nodes {
        fn announce(&self, endpoints: &[&str]) -> Presence {
            let builder = Client::builder().endpoints(endpoints.iter().copied());
            let client = builder.transport(Arc::new(self.clone())).build().unwrap();
            client.announce(ServiceKind::Http, "gateway")
        }

        async fn calls_within(&self, time: Duration) -> Vec<(String, bool)> {
            runtime::sleep(time).await;
            std::mem::take(&mut self.calls.lock().unwrap())
        }
    }

    #[tokio::test(start_paused = true)]
    async fn reports_go_to_a_node_and_those_that_it_names_until_the_service_leaves() {
        let nodes = Nodes::default();
        let presence = nodes.announce(&["down:1", "a:1", "other-site:1"]);
        let round = |stopped| ["down", "a", "b"].map(|host| (host.to_owned(), stopped));
        assert_eq!(nodes.calls_within(REPORT_EVERY / 2).await, round(false));
        assert_eq!(nodes.calls_within(REPORT_EVERY).await, round(false));
        presence.leave().await;
        assert_eq!(nodes.calls_within(SILENT_AFTER).await, round(true));
    }

    #[tokio::test(start_paused = true)]
    async fn a_service_without_credentials_asks_seldom_and_a_dropped_one_falls_silent() {
        let nodes = Nodes::default();
        let presence = nodes.announce(&["refusing:1", "a:1"]);
        assert_eq!(nodes.calls_within(REFUSED_PAUSE * 3 / 2).await.len(), 2);
        drop(presence);
        assert_eq!(nodes.calls_within(REFUSED_PAUSE * 2).await, []);
    }

    #[test]
    fn a_long_name_is_cut_between_characters() {
        assert_eq!(shortened(&"é".repeat(200), MAX_NAME_BYTES), "é".repeat(127));
    }

    #[test]
    fn shortfalls_are_cut_to_what_a_node_accepts() {
        let long = "x".repeat(1000);
        let shortfall = Shortfall { kind: long.clone(), problem: long.clone(), action: long };
        let sent = within_limits(&vec![shortfall; 9]);
        let Shortfall { kind, problem, action } = &sent[0];
        assert_eq!([sent.len(), kind.len(), problem.len(), action.len()], [8, 64, 512, 512]);
    }
}
