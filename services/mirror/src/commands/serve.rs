//! `quorate mirror run`, the service.

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use quorate_client::WhoAmIResponse;
use quorate_kit::{
    exit::Failure,
    options::Global,
    output::{Output, json_text, records::escaped, units},
    sdk,
    service::{Runtime, Service, ServiceKind, Site},
    shell, target,
};
use serde_json::json;

use super::{args::RunArgs, failover::loss_document, metrics::Meter, sites::Sites};
use crate::{Error, Event, Mirror};

/// The pause after a site has refused the runner at its start.
const RETRY_AFTER: Duration = Duration::from_secs(1);

const UNPOISONED: &str = "the meter doesn't panic";

pub async fn run(args: &RunArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let runtime = Runtime::start(&args.service, Duration::ZERO, output).await?;
    let ended = serve(args, global, output, runtime.service(ServiceKind::Mirror)).await;
    runtime.finish(ended).await
}

async fn serve(
    args: &RunArgs,
    global: &Global,
    output: Output,
    service: Service,
) -> Result<(), Failure> {
    let sites = tokio::select! {
        sites = connect(args, global, &service) => sites?,
        () = service.stopping() => return Ok(()),
    };
    let meter = Arc::new(Mutex::new(Meter::new(&service, &args.link.name, sites.other.clone())));
    let was_behind = AtomicBool::new(false);
    let mirror = sites.mirror.clone().on_event(move |event| {
        // The backlog is reported every second. `quorate mirror status` shows the current one.
        let is_behind = matches!(event, Event::Behind { .. });
        if !(was_behind.swap(is_behind, Ordering::Relaxed) && is_behind) {
            log(&event, output);
        }
    });
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let host_and_pid = format!("{}:{}", host.trim(), std::process::id());
    let name = args.runner_name.as_ref().unwrap_or(&host_and_pid);
    let observer = meter.clone();
    let mirror = mirror.on_observation(move |seen| observer.lock().expect(UNPOISONED).note(seen));
    let mut is_absent = true;
    loop {
        let Err(error) = mirror.run(name, service.stopping()).await else { return Ok(()) };
        let has_seen_link = meter.lock().expect(UNPOISONED).has_seen_link();
        if has_seen_link && matches!(error, Error::NoLink(_)) {
            return Err(explain_lost_link(&sites, error).await);
        }
        // The link may have been created since that attempt, so its absence counts for one more.
        let was_absent = is_absent;
        let has_no_link = service.is_monitored() && matches!(error, Error::NoLink(_));
        is_absent = has_no_link && is_not_created(&mirror).await;
        let cause = meter.lock().expect(UNPOISONED).cause(&error);
        if is_absent {
            // An installation that waits for its runners must be able to go on and create the link.
            service.set_ready(true);
        }
        let may_wait = if has_no_link { is_absent || was_absent } else { cause.is_refusal() };
        if !service.is_monitored() || !may_wait {
            return Err(sites.failure(error));
        }
        if meter.lock().expect(UNPOISONED).check_has_news() {
            log(&Event::Problem(sites.failure(error).what), output);
        }
        tokio::select! {
            () = tokio::time::sleep(RETRY_AFTER) => {}
            () = service.stopping() => return Ok(()),
        }
    }
}

/// The failure of a runner that has had its link, and has lost either it or the permission.
async fn explain_lost_link(sites: &Sites, error: Error) -> Failure {
    let failure = sites.failure(error);
    if !is_not_created(&sites.mirror).await {
        return failure;
    }
    failure.at("the link was deleted").advise(format!(
        "if one site still has it, end it there too; `quorate mirror delete --keep-copies --from {} {}` \
         keeps the logs at both",
        sites.profile,
        shell::operand(&sites.mirror.name)
    ))
}

/// Whether a site lacks the link. Every caller sees the names of links here, so a runner that only
/// lacks permissions is not taken for one that waits.
async fn is_not_created(mirror: &Mirror) -> bool {
    let lacks_link = |who: WhoAmIResponse| who.links.iter().all(|link| link.name != mirror.name);
    let (here, other) = tokio::join!(mirror.here.who_am_i(), mirror.other.who_am_i());
    here.is_ok_and(lacks_link) || other.is_ok_and(lacks_link)
}

async fn connect(args: &RunArgs, global: &Global, service: &Service) -> Result<Sites, Failure> {
    let other = Sites::other_options(&args.link.from, global).await?;
    tokio::join!(
        service.wait_for_credentials(global, Site::Own),
        service.wait_for_credentials(&other, Site::Other),
    );
    service.watch_cluster(global, Site::Own);
    service.watch_cluster(&other, Site::Other);
    service.announce(global, &args.link.name);
    service.announce(&other, &args.link.name);
    // The runner reports each problem once, so its clients don't explain their waits.
    let client = |global: &Global| sdk::listening_client(global, |_| {});
    Sites::with_clients(&args.link.name, &args.link.from, global, &other, client)
}

fn log(event: &Event, output: Output) {
    if !output.is_json() {
        let line = escaped(event.to_string().as_bytes());
        let is_warning =
            matches!(event, Event::Problem(_) | Event::Partial { .. } | Event::Lost(_));
        return if is_warning { output.remark(&line) } else { output.note(&line) };
    }
    let (kind, mut line) = match event {
        Event::Standby { runner } => ("standby", json!({ "runner": runner })),
        Event::Copying { term, reversed } => {
            ("copying", json!({ "term": term, "reversed": reversed }))
        }
        Event::Behind { records } => ("behind", json!({ "records": records })),
        Event::CaughtUp => ("caught_up", json!({})),
        Event::Problem(_) => ("problem", json!({})),
        Event::Draining(_) => ("draining", json!({})),
        Event::Sealed { term } => ("sealed", json!({ "term": term })),
        Event::Extended { topics } => ("extended", json!({ "topics": topics })),
        Event::Partial { topics, .. } => ("partial", json!({ "topics": topics })),
        Event::Revoked { principals } => ("revoked", json!({ "principals": principals })),
        Event::Revived => ("revived", json!({})),
        Event::Lost(loss) => ("lost", loss_document(loss, None)),
    };
    line["event"] = kind.into();
    line["time_ms"] = units::now_ms().into();
    line["message"] = target::qualify(&event.to_string()).into();
    // Copying must continue if the reader of the events has gone.
    output.print(&(json_text(&line, false) + "\n")).unwrap_or_else(|failure| output.fail(&failure));
}
