//! The HTTP endpoint for operators: scrapers, probes, load balancers.
//!
//! | Path | Answer |
//! |---|---|
//! | `GET /` | the status page: whether all is well, the nodes, the last 15 minutes, changes of leader, the cursors that lag most, the busiest logs |
//! | `GET /alarms` | the alarms of the whole cluster, one a line, or JSON if `Accept` asks for `application/json`; `no alarms` if there are none |
//! | `GET /overview` | what the status page shows (JSON); with `?since=MS` (Unix milliseconds) only the newer values of the last 15 minutes |
//! | `GET /metrics` | OpenMetrics text, or Prometheus's older format if `Accept` prefers it |
//! | `GET /livez` | 200: the event loop answers |
//! | `GET /readyz` | 200 if this replica is ready in every group: it has a leader and has caught up; else 503, with one line for each reason |
//! | `GET /readyz?max_lag=500ms` | the same, but also 503 if this replica lags by more than that in any group |
//! | `GET /replica?max_lag=500ms` | 200 if this replica lags by no more than that (default 10 s) in every group, and has done so for `reads.probation_s`, and if no mirror's copy here is older; else 503, with one line for each reason |
//! | `GET /writer` | 200 if this node is ready, and its site is the source of all its links; else 503, with one line for each reason |
//! | `GET /writer?link=dr`, `GET /replica?link=dr` | the same, but only this link counts |
//! | `GET /leader` | 200, the leader of each group (JSON) |
//! | `GET /leader?local=1` | the same, but 503 unless this node leads every group |
//!
//! With placement, a group that has lost its majority doesn't count for `/replica` while the node serves
//! another group. For `/readyz`, that applies only to group 0, and only if the node has caught up with it
//! since its start. The answer has a further line for each such group.
//!
//! A path with parameters refuses unknown ones: a probe with a mistyped parameter would check less
//! than intended.
//!
//! The endpoint reveals nothing secret and changes nothing. It speaks TLS if the node has
//! certificates, does not authenticate callers, and belongs on the operators' network.
mod page;
mod server;
#[cfg(test)]
mod tests;

use std::{sync::Arc, time::Duration};

use axum::{
    Router,
    extract::{Query, State},
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse, Response},
    routing::get,
};
use quorate_proto::sites::Check;
use quorate_state_machine::types::GroupId;
use serde::Serialize;
use tokio::{net::TcpListener, sync::Semaphore};

use super::{
    health::{GroupLeader, Health, NotReady},
    metrics::{
        Collect, Metrics,
        accept::{self, Format},
    },
};
use crate::{connections::secure::PortSecurity, runtime};

/// Longest time for a scrape. By default Prometheus waits for 10 s.
const SCRAPE_LIMIT: Duration = Duration::from_secs(5);

/// The bound of `/replica` without a parameter.
const DEFAULT_MAX_LAG: Duration = Duration::from_secs(10);

/// The parameter that restricts a check to one link.
const LINK: &str = "link";

/// A scrape asks for a new proof of a replica's age if the last one is older than this.
const SCRAPE_AGE: Duration = Duration::from_millis(100);

struct App<V> {
    metrics: Arc<Metrics>,
    vitals: Arc<V>,
    /// One scrape at a time: they would all get the same numbers.
    scraping: Arc<Semaphore>,
}

impl<V> Clone for App<V> {
    fn clone(&self) -> Self {
        Self {
            metrics: self.metrics.clone(),
            vitals: self.vitals.clone(),
            scraping: self.scraping.clone(),
        }
    }
}

/// Serves until `stopped` resolves, then briefly waits for requests in progress. It does not fail:
/// errors of single connections are logged, and a node without this endpoint still does its work.
pub async fn serve<V: Health + Collect>(
    (listener, security): (TcpListener, PortSecurity),
    metrics: Arc<Metrics>,
    vitals: Arc<V>,
    stopped: impl Future<Output = ()>,
) {
    let router = Router::new()
        .route("/", get(page::page))
        .route("/overview", get(page::overview::<V>))
        .route("/alarms", get(page::alarms::<V>))
        .route("/metrics", get(metrics_page::<V>))
        .route("/livez", get(|| async { "ok\n" }))
        .route("/readyz", get(readyz::<V>))
        .route("/replica", get(replica::<V>))
        .route("/writer", get(writer::<V>))
        .route("/leader", get(leader::<V>))
        .with_state(App { metrics, vitals, scraping: Arc::new(Semaphore::new(1)) });
    server::serve((listener, security), router, stopped).await;
}

async fn metrics_page<V: Health + Collect>(
    State(app): State<App<V>>,
    headers: HeaderMap,
) -> Response {
    let accept = headers.get_all(header::ACCEPT).iter().filter_map(|value| value.to_str().ok());
    let format = Format::accepted(&accept.collect::<Vec<_>>().join(","));
    let scrape = async {
        let permit = app.scraping.acquire_owned().await;
        // After a time without reads, the known ages are far too high.
        app.vitals.lags(SCRAPE_AGE).await;
        runtime::blocking(move || {
            // Held by the work itself, so that the next scrape waits for its end even if this
            // request has timed out.
            let _permit = permit;
            let text = app.metrics.text(&*app.vitals);
            match format {
                Format::OpenMetrics => text,
                Format::Prometheus => accept::prometheus(&text),
            }
        })
        .await
    };
    match runtime::timeout(SCRAPE_LIMIT, scrape).await {
        Ok(text) => ([(header::CONTENT_TYPE, format.content_type())], text).into_response(),
        Err(_) => {
            tracing::warn!("a scrape of the metrics took too long");
            (StatusCode::SERVICE_UNAVAILABLE, "collecting the metrics took too long\n")
                .into_response()
        }
    }
}

/// A query as received.
type Parameters = Query<Vec<(String, String)>>;

type Refusal = (StatusCode, String);

fn refusal(why: impl Into<String>) -> Refusal {
    (StatusCode::BAD_REQUEST, why.into() + "\n")
}

/// The value of the only parameter that a path knows.
fn only(known: &str, Query(query): Parameters) -> Result<Option<String>, Refusal> {
    if let Some((other, _)) = query.iter().find(|(name, _)| name != known) {
        return Err(refusal(format!("unknown parameter {other:?}; this path has only {known}")));
    }
    if query.len() > 1 {
        return Err(refusal(format!("{known} is given {} times; give it once", query.len())));
    }
    Ok(query.into_iter().next().map(|(_, value)| value))
}

/// The requested bound, such as `500ms` or `2s`.
fn max_lag(query: Parameters) -> Result<Option<Duration>, Refusal> {
    const KNOWN: &str = "max_lag";
    let Some(text) = only(KNOWN, query)? else { return Ok(None) };
    let bound = quorate_units::duration::parse(&text).ok();
    let bound = bound
        .filter(|bound| bound.as_secs() <= u64::from(u32::MAX))
        .ok_or_else(|| refusal(format!("{KNOWN} must be a time such as 500ms or 2s")))?;
    Ok(Some(bound))
}

fn verdict(good: &'static str, reasons: &[NotReady], missing: &[GroupId]) -> Response {
    if reasons.is_empty() {
        let note = |group| format!("group {group} has no majority, and is left out\n");
        return (good.to_owned() + &missing.iter().map(note).collect::<String>()).into_response();
    }
    let body: String = reasons.iter().map(|reason| format!("{reason}\n")).collect();
    (StatusCode::SERVICE_UNAVAILABLE, body).into_response()
}

async fn readyz<V: Health>(
    State(app): State<App<V>>,
    query: Parameters,
) -> Result<Response, Refusal> {
    let max_lag = max_lag(query)?;
    let mut reasons = app.vitals.check_ready().await;
    let missing = app.vitals.missing_groups();
    if let Some(bound) = max_lag {
        let mut lags = app.vitals.lags(bound).await;
        lags.retain(|lag| !missing.contains(&lag.group));
        reasons.extend(lags.iter().filter_map(|lag| {
            Some(NotReady { group: Some(lag.group), why: lag.within(bound).err()? })
        }));
    }
    Ok(verdict("ready\n", &reasons, &missing))
}

/// For load balancers that distribute reads. A replica within its bound can serve them without a
/// leader.
async fn replica<V: Health>(
    State(app): State<App<V>>,
    Query(query): Parameters,
) -> Result<Response, Refusal> {
    let (link, others): (Vec<_>, Vec<_>) = query.into_iter().partition(|(name, _)| name == LINK);
    if let Some((other, _)) = others.iter().find(|(name, _)| name != "max_lag") {
        return Err(refusal(format!(
            "unknown parameter {other:?}; this path has only max_lag and link"
        )));
    }
    let link = only(LINK, Query(link))?;
    let bound = max_lag(Query(others))?.unwrap_or(DEFAULT_MAX_LAG);
    let of_node = app.vitals.not_ready().into_iter().filter(|reason| reason.group.is_none());
    let mut reasons: Vec<NotReady> = of_node.collect();
    let mut lags = app.vitals.probation(bound).await;
    let missing = app.vitals.missing_groups();
    lags.retain(|lag| !missing.contains(&lag.group));
    reasons.extend(lags.iter().filter_map(|lag| {
        Some(NotReady { group: Some(lag.group), why: lag.proven(bound).err()? })
    }));
    reasons.extend(check_links(&*app.vitals, Check::Within(bound), link.as_deref()));
    Ok(verdict("serve\n", &reasons, &missing))
}

/// For load balancers that send applications to the site that writes.
async fn writer<V: Health>(
    State(app): State<App<V>>,
    query: Parameters,
) -> Result<Response, Refusal> {
    let link = only(LINK, query)?;
    let mut reasons = app.vitals.check_ready().await;
    reasons.extend(check_links(&*app.vitals, Check::Writes, link.as_deref()));
    Ok(verdict("write\n", &reasons, &app.vitals.missing_groups()))
}

fn check_links(vitals: &impl Health, check: Check, link: Option<&str>) -> Vec<NotReady> {
    let missing = vitals.missing_groups();
    let failures = match vitals.link_rows() {
        Ok(mut rows) => {
            rows.retain(|row| !missing.contains(&GroupId(row.group)));
            check.failures(&rows, link)
        }
        Err(why) => vec![why],
    };
    failures.into_iter().map(|why| NotReady { group: None, why }).collect()
}

#[derive(Serialize)]
struct Leaders {
    groups: Vec<Leader>,
}

#[derive(Serialize)]
struct Leader {
    group: u32,
    term: u64,
    /// `null`: this node knows no leader.
    leader: Option<LeaderNode>,
    /// The answering node leads.
    local: bool,
}

#[derive(Serialize)]
struct LeaderNode {
    id: u64,
    client: String,
}

impl From<GroupLeader> for Leader {
    fn from(of: GroupLeader) -> Self {
        Self {
            group: of.group.0,
            term: of.term.0,
            leader: of.leader.map(|(id, client)| LeaderNode { id, client }),
            local: of.leads_here,
        }
    }
}

async fn leader<V: Health>(
    State(app): State<App<V>>,
    query: Parameters,
) -> Result<Response, Refusal> {
    let must_be_local = match only("local", query)?.as_deref() {
        None | Some("0" | "false") => false,
        Some("1" | "true") => true,
        Some(_) => return Err(refusal("local must be 0 or 1")),
    };
    let groups: Vec<Leader> = app.vitals.leaders().into_iter().map(Leader::from).collect();
    // A node without groups must not attract writes.
    let all_local = !groups.is_empty() && groups.iter().all(|group| group.local);
    let status = match must_be_local && !all_local {
        true => StatusCode::SERVICE_UNAVAILABLE,
        false => StatusCode::OK,
    };
    Ok(match serde_json::to_string(&Leaders { groups }) {
        Ok(body) => {
            (status, [(header::CONTENT_TYPE, "application/json")], body + "\n").into_response()
        }
        Err(error) => {
            tracing::error!(%error, "/leader can't be written as JSON");
            StatusCode::INTERNAL_SERVER_ERROR.into_response()
        }
    })
}
