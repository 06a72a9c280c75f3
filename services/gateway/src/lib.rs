//! `quorate gateway`: the cluster over HTTP, for programs without an SDK and for browsers. It keeps no
//! state: what must survive a retry is in the log.
//!
//! | module | holds |
//! |---|---|
//! | `operations` | routing; `openapi.json` describes the operations |
//! | `call`, `names` | parameters and headers |
//! | `upload`, `content` | from a body to a batch of records |
//! | `json` | records as JSON, both ways |
//! | `body` | the JSON bodies of other requests |
//! | `shape` | the limits on JSON, which are checked before decoding |
//! | `append`, `atomic`, `read`, `tail`, `logs`, `cursors`, `claims` | the operations, each with its route |
//! | `table` | the operations on the rows of tables |
//! | `topics` | listing, describing and changing topics; moving their cursors |
//! | `topic_records`, `topic_read`, `topic_claims` | appending to, reading and consuming all partitions of a topic |
//! | `schedule` | records that are appended later |
//! | `health` | checks for load balancers |
//! | `console/` | the page at `/` |
//! | `answers`, `problem` | what answers and refusals have in common |
//! | `callers` | as whom the gateway calls the cluster |
//! | `origins` | which web pages may use it |
//! | `server`, `tls` | connections, and their encryption |
//! | `metrics` | what is counted |

mod answers;
mod append;
mod args;
mod atomic;
mod body;
mod call;
mod callers;
mod claims;
mod content;
mod cursors;
mod health;
mod json;
mod logs;
mod metrics;
mod names;
mod operations;
mod origins;
mod problem;
mod read;
mod schedule;
mod server;
mod shape;
mod table;
mod tail;
mod tls;
mod topic_claims;
mod topic_read;
mod topic_records;
mod topics;
mod upload;

use std::{
    net::{IpAddr, SocketAddr},
    slice,
    sync::Arc,
    time::{Duration, Instant},
};

use axum::{
    body::Body,
    http::{HeaderMap, HeaderValue, Request, header, request::Parts},
    response::Response,
};
use futures::future::LocalBoxFuture;
use quorate_kit::{
    exit::Failure,
    options::Global,
    output::Output,
    service::{Probe, ServerCertificate, Service, Site},
};
use tokio::{sync::watch, time};

pub use self::{
    args::GatewayArgs,
    metrics::METRICS,
    origins::{Origin, parse as parse_origin},
};
use self::{
    call::Call,
    callers::Callers,
    operations::{Action, Found, Input, Operation},
    origins::Origins,
    problem::Problem,
    upload::{Budget, Upload},
};

/// The description of the interface, in the form of <https://spec.openapis.org/oas/v3.1.0>.
const OPENAPI: &str = include_str!("openapi.json");

/// Everything that can be called.
const OPERATIONS: &[&[Operation]] = &[
    operations::FILES,
    health::OPERATIONS,
    logs::OPERATIONS,
    topics::OPERATIONS,
    append::OPERATIONS,
    read::OPERATIONS,
    tail::OPERATIONS,
    atomic::OPERATIONS,
    cursors::OPERATIONS,
    claims::OPERATIONS,
    schedule::OPERATIONS,
    topic_read::OPERATIONS,
    topic_records::OPERATIONS,
    topic_claims::OPERATIONS,
    table::row::OPERATIONS,
    table::rows::OPERATIONS,
    table::topic_rows::OPERATIONS,
    table::prefix::OPERATIONS,
    table::changes::OPERATIONS,
];

/// Shutdown may take this much longer than the request timeout.
const GRACE: Duration = Duration::from_secs(1);

/// Everything that requests share.
struct App {
    service: Service,
    callers: Callers,
    origins: Origins,
    /// `None` without TLS.
    certificate: Option<Arc<ServerCertificate>>,
    budget: Budget,
    /// Becomes true when the gateway ends. Whatever is in progress holds a receiver.
    stopping: watch::Sender<bool>,
}

/// Serves until the process is asked to stop, and then ends the requests in progress.
/// The future is boxed so that its code is compiled in this crate, not in the caller's.
///
/// # Errors
/// An option is invalid, or the address can't be listened on.
pub fn run<'a>(
    args: &'a GatewayArgs,
    global: &'a Global,
    output: Output,
    service: Service,
) -> LocalBoxFuture<'a, Result<(), Failure>> {
    Box::pin(async move {
        let address = args.address();
        check_tokens_can_arrive(args)?;
        let admission = args.admission;
        let used =
            if admission.require_token { global.without_credentials() } else { global.clone() };
        let starting = async {
            service.wait_for_credentials(&used, Site::Own).await;
            service.watch_cluster(&used, Site::Own);
            tls::open(args, global, &service).await
        };
        let certificate = tokio::select! {
            opened = starting => opened?.map(Arc::new),
            () = service.stopping() => return Ok(()),
        };
        let app = Arc::new(App {
            service: service.clone(),
            callers: Callers::new(global, admission)?,
            origins: Origins {
                allowed: args.allowed_origins.clone(),
                certificate: certificate.clone(),
            },
            certificate,
            budget: Budget::default(),
            stopping: watch::Sender::new(false),
        });
        let cannot_listen = |why| Failure::refused(format!("can't listen on {address}: {why}"));
        let listener = quorate_kit::listen::bind(address).map_err(cannot_listen)?;
        // It stays ready while the cluster is down: callers learn more from its errors than from a
        // load balancer without a target.
        service.set_ready(true);
        let address = listener.local_addr().map_err(cannot_listen)?;
        service.announce(global, &address.to_string());
        announce(address, args, global, output)?;
        let serve_one = |stream, peer| server::connection(stream, peer, app.clone());
        let reloading = async {
            match &app.certificate {
                Some(certificate) => certificate.reload(&service).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            never = service.accept(listener, serve_one) => match never {},
            never = reloading => match never {},
            () = service.stopping() => {}
        }
        app.stopping.send_replace(true);
        let ended = async {
            // Returns when the last request has ended.
            let _ = time::timeout(global.timeout() + GRACE, app.stopping.closed()).await;
            app.callers.close().await;
        };
        tokio::select! {
            () = ended => Ok(()),
            again = service.aborted() => Err(again),
        }
    })
}

/// The gateway's own credentials, for messages.
fn credentials(global: &Global) -> Option<String> {
    let token = global.token_file.as_ref().map(|file| format!("the token in {}", file.display()));
    // The cluster checks the token first.
    token.or_else(|| {
        let certificate = global.certificate.as_ref()?;
        Some(format!("the certificate {}", certificate.display()))
    })
}

/// Refuses a port for other machines that would demand a token from them, and then reject it.
fn check_tokens_can_arrive(args: &GatewayArgs) -> Result<(), Failure> {
    let address = args.address();
    let has_tls = args.http_certificate.is_some();
    if !args.admission.require_token || args.admission.accepts_tokens(address.ip(), has_tls) {
        return Ok(());
    }
    Err(Failure::usage(format!("tokens would cross the network to {address} in plaintext")).advise(
        "add --http-certificate and --http-key, or --allow-plaintext-tokens if a proxy terminates TLS",
    ))
}

fn announce(
    address: SocketAddr,
    args: &GatewayArgs,
    global: &Global,
    output: Output,
) -> Result<(), Failure> {
    let scheme = if args.http_certificate.is_some() { "https" } else { "http" };
    let address = format!("{scheme}://{address}");
    let shared = credentials(global).filter(|_| args.admission.share_credentials);
    let without_token = match (args.admission.require_token, shared) {
        (true, _) => "callers without a token are refused".to_owned(),
        (false, Some(own)) => format!("callers without a token use {own}"),
        (false, None) => {
            "callers without a token are anonymous, so a secured cluster refuses them".to_owned()
        }
    };
    output.note(&without_token);
    output
        .answer(&serde_json::json!({ "address": address }), || format!("listening on {address}\n"))
}

impl App {
    async fn answer(&self, request: Request<Body>, peer: IpAddr) -> Response {
        let (parts, body) = request.into_parts();
        if let Some(probe) = Probe::of(&parts.method, parts.uri.path()) {
            return probe.answer(slice::from_ref(&self.service)).map(Body::from);
        }
        let began = Instant::now();
        let found = operations::find(parts.method.as_str(), parts.uri.path());
        let operation = match &found {
            Found::Operation(operation, _) => Some(*operation),
            Found::OtherMethods(_) | Found::Nothing => None,
        };
        let mut upload = Upload::new(body, &parts.headers, self.budget.clone());
        let (mut answer, for_page) = match self.admit(&parts, operation, peer).await {
            Err(problem) => (self.refuse(problem), HeaderMap::new()),
            Ok(for_page) if origins::is_preflight(&parts.method, &parts.headers) => {
                (answers::no_content(), for_page)
            }
            Ok(for_page) => {
                let answer = self.perform(&parts, found, &mut upload).await;
                (answer.unwrap_or_else(|problem| self.refuse(problem)), for_page)
            }
        };
        upload.drain();
        let headers = answer.headers_mut();
        headers.extend(for_page);
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        // A browser must not take a record for a script or a page.
        headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        metrics::count_answer(self.service.metrics(), operation, answer.status(), began.elapsed());
        answer
    }

    fn refuse(&self, problem: Problem) -> Response {
        metrics::count_error(self.service.metrics(), &problem);
        problem.answer()
    }

    /// The headers for the web page that sent the request, if one did.
    async fn admit(
        &self,
        parts: &Parts,
        operation: Option<&Operation>,
        peer: IpAddr,
    ) -> Result<HeaderMap, Problem> {
        self.callers.check_transport(&parts.headers, peer, self.certificate.is_some())?;
        let for_page = self.origins.check(&parts.headers)?;
        let Err(refusal) = self.origins.check_name(&parts.method, &parts.headers) else {
            return Ok(for_page);
        };
        // A page that has rebound its name gains nothing from the files, and has no valid token.
        let is_file = matches!(operation, Some(Operation { action: Action::File(..), .. }));
        let has_token = parts.headers.contains_key(header::AUTHORIZATION);
        if is_file || has_token && self.callers.cluster_checks_tokens().await? {
            return Ok(for_page);
        }
        // Lets the console ask for a token.
        if !has_token {
            self.callers.of(&parts.headers).await?.authenticate().await?;
        }
        Err(refusal)
    }

    async fn perform(
        &self,
        parts: &Parts,
        found: Found,
        upload: &mut Upload,
    ) -> Result<Response, Problem> {
        let (method, path) = (parts.method.as_str(), parts.uri.path());
        let (operation, log) = match found {
            Found::Operation(operation, log) => (operation, log),
            Found::OtherMethods(methods) => return Err(Problem::no_method(path, method, &methods)),
            Found::Nothing => return Err(Problem::no_path(path)),
        };
        let handler = match operation.action {
            Action::File(kind, text) => return Ok(answers::file(kind, text)),
            Action::Handle(handler) => handler,
        };
        let (headers, stopping) = (&parts.headers, &self.stopping);
        let call = Call::new(operation, log, &parts.uri, headers.clone())?;
        let caller = self.callers.of(headers).await?;
        if upload.has_body() {
            caller.authenticate().await?;
        }
        let for_partition = call.is_partition.then(|| caller.client.single_logs());
        let client = for_partition.as_ref().unwrap_or(&caller.client);
        let input = Input { client, call: &call, headers, upload, stopping };
        let answer = handler(input).await;
        answer.map_err(|problem| problem.for_request(operation, &call))
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    #[derive(clap::Parser)]
    struct Cli {
        #[command(flatten)]
        args: GatewayArgs,
    }

    #[test]
    fn a_port_that_demands_tokens_from_other_machines_needs_tls() {
        for (options, starts) in [
            ("--require-token", true),
            ("--listen 0.0.0.0:7180", true),
            ("--listen 0.0.0.0:7180 --require-token", false),
            ("--listen [::]:7180 --require-token --http-certificate c --http-key k", true),
            ("--listen 10.0.0.1:7180 --require-token --allow-plaintext-tokens", true),
        ] {
            let line = format!("gateway {options}");
            let cli = Cli::try_parse_from(line.split_whitespace()).expect("a valid line");
            let checked = check_tokens_can_arrive(&cli.args);
            assert_eq!(checked.is_ok(), starts, "{line}: {checked:?}");
        }
    }
}
