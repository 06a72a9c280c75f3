//! `quorate drill link`.

use std::{path::PathBuf, time::Duration};

use clap::Args;
use futures::future::LocalBoxFuture;
use quorate_client::copy::LinkRole;
use quorate_kit::{
    exit::{Exit, Failure},
    findings::Report,
    options::Global,
    output::{Output, units},
    sdk, shell,
};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::{
    checks::{self, Outcome, Purpose},
    sites::Sites,
    time,
};
use crate::{Error, Result, Role, site::Site};

/// After a split, a runner leaves the link and begins a new run within this time.
const RUNNER_RESTART: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(500);

/// Check that a link's mirror could take over.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate drill link dr --from eu.toml\n  \
    quorate drill link dr --from eu.toml --max-age 10s --strict --output json\n\n\
    Runs at either site, and changes nothing. It checks the mirror's health, age, format level and \
    space, and that topics, dead letters, consumer groups, cursors, archive reads and principals \
    would work there. You need replicate, read, observe and access at both sites. \
    quorate mirror verify compares the records.")]
pub struct LinkDrillArgs {
    /// The link's name
    name: String,
    /// The other site's profile [default: only the checks that need no source, at the mirror]
    #[arg(long, value_name = "PROFILE")]
    from: Option<PathBuf>,
    /// Fail if the mirror is older than this [default: the link's --max-age, or 60s]
    #[arg(long, value_name = "TIME", value_parser = units::parse_duration)]
    max_age: Option<Duration>,
    /// Fail on warnings too
    #[arg(long)]
    strict: bool,
}

/// Runs `quorate drill link`.
///
/// # Errors
/// The drill could not be made, as for an unknown link or wrong credentials.
pub fn run<'a>(
    args: &'a LinkDrillArgs,
    global: &'a Global,
    output: Output,
) -> LocalBoxFuture<'a, Result<Exit, Failure>> {
    Box::pin(async move {
        let name = &args.name;
        let began = Instant::now();
        let Outcome { report, age_ms, .. } = loop {
            let outcome = check(args, global).await?;
            let age = Duration::from_millis(outcome.age_ms.unwrap_or(0));
            if !outcome.awaits_runner || age.max(began.elapsed()) >= RUNNER_RESTART {
                break outcome;
            }
            sleep(POLL).await;
        };
        let age = age_ms.map_or_else(|| "unknown".to_owned(), time);
        let mut summary = format!("The proven age of the mirror of {name} is {age}.\n");
        if args.from.is_none() {
            summary += "It was not compared with its source; --from does that.\n";
        }
        report.answer(json!({ "name": name, "age_ms": age_ms }), &summary, args.strict, output)
    })
}

async fn check(args: &LinkDrillArgs, global: &Global) -> Result<Outcome, Failure> {
    let name = &args.name;
    let purpose = Purpose::Drill { max_age: args.max_age };
    let Some(from) = &args.from else {
        let site = Site::read(&sdk::client(global)?, name, true).await?.complete()?;
        if site.is_all(LinkRole::Source) {
            return Err(Failure::refused(format!("this site is the source of link {name:?}"))
                .advise("name the mirror's profile with --from"));
        }
        return Ok(checks::of_mirror(&site, None, purpose).await?);
    };
    let sites = Sites::open(name, from, global).await?;
    let checked = async {
        let (here, other) = sites.mirror.sites(true).await?;
        checks::of_both(&sites, [&here, &other], purpose, global).await
    };
    let mut report = Report::default();
    report.begin("health");
    match checked.await {
        Err(Error::HalfExtended) => {
            let extend =
                format!("quorate mirror extend --from {} {}", sites.profile, shell::operand(name));
            report.fail("an extension of the link is unfinished").fix(extend);
        }
        Err(error) if error.is_outage() => {
            let cause = sites.diagnose(error).await.what;
            let finding = report.fail(format!("a site is unavailable: {cause}"));
            finding.fix("quorate status").fix(sites.other_target.qualify("quorate status"));
            return Ok(Box::pin(during_outage(&sites, name, report, purpose)).await);
        }
        other => return other.map_err(|error| sites.failure(error)),
    }
    Ok(Outcome { report, age_ms: None, awaits_runner: false })
}

/// Adds what the mirror alone can tell to a report that already names the outage.
async fn during_outage(sites: &Sites, name: &str, mut report: Report, purpose: Purpose) -> Outcome {
    let targets = [None, Some(&sites.other_target)];
    for (client, target) in sites.quick_clients().iter().zip(targets) {
        let Ok(status) = crate::status(client).await else { continue };
        let copy = status.links.iter().find(|link| link.name == name && link.role == Role::Copy);
        let Some(link) = copy else { continue };
        let checked = async {
            let site = Site::read(client, name, true).await?.complete()?;
            checks::of_mirror(&site, target, purpose).await
        };
        let command = |text: &str| target.map_or_else(|| text.to_owned(), |it| it.qualify(text));
        match checked.await {
            Ok(mut outcome) => {
                let promote = format!("quorate mirror promote {}", shell::operand(name));
                let what =
                    "only the mirror was checked. If the source is lost, preview a promotion";
                report.warn(what).fix(command(&promote));
                outcome.report.findings.append(&mut report.findings);
                report = outcome.report;
            }
            Err(error) => {
                let what = format!("the other checks could not be made: {error}");
                report.warn(what).fix(command("quorate status"));
            }
        }
        return Outcome { report, age_ms: link.age_ms, awaits_runner: false };
    }
    Outcome { report, age_ms: None, awaits_runner: false }
}
