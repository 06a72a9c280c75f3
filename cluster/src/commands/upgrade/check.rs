//! `quorate upgrade check`.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::future::join_all;
use quorate_kit::{exit::Failure, options::Global, output::Output};
use rustls::ClientConfig;
use serde::Serialize;

use super::{
    obstacles::{self, Obstacle, Plan},
    page::{self, Address, Overview},
    plaintext, releases,
};
use crate::args::UpgradeCheckArgs;

/// A node renews its page once a second.
const ASK_EVERY: Duration = Duration::from_secs(1);

const WAY_PAST: &str = "if this upgrade is the repair, skip the check: with Helm, add --no-hooks";

/// The Helm chart runs the check without credentials, so this can't be an obstacle.
const LEVELS_UNKNOWN: &str = "the format levels were not checked, because no node shows its status to \
    this caller. If a node has upgrade.hold, run quorate upgrade finish before you begin";

#[derive(Serialize)]
struct Document {
    safe: bool,
    /// The cluster has fewer than three voters, so appends pause during each restart.
    pauses: bool,
    obstacles: Vec<ShownObstacle>,
    /// What could not be checked.
    warnings: Vec<&'static str>,
}

#[derive(Serialize)]
struct ShownObstacle {
    kind: &'static str,
    text: String,
    action: String,
}

impl Document {
    fn of(pages: &[Overview], found: &BTreeSet<Obstacle>, warnings: Vec<&'static str>) -> Self {
        let shown = |obstacle: &Obstacle| ShownObstacle {
            kind: obstacle.kind(),
            text: obstacle.to_string(),
            action: obstacle.action(),
        };
        Self {
            safe: found.is_empty(),
            pauses: pages.iter().any(obstacles::is_too_small),
            obstacles: found.iter().map(shown).collect(),
            warnings,
        }
    }

    fn text(&self) -> String {
        if !self.safe {
            let line = |shown: &ShownObstacle| format!("! {}. {}\n", shown.text, shown.action);
            self.obstacles.iter().map(line).collect()
        } else if self.pauses {
            "the upgrade can begin; with fewer than three voters, appends pause during each restart\n"
                .to_owned()
        } else {
            "the upgrade can begin: every group keeps its majority while the nodes restart one by one\n"
                .to_owned()
        }
    }
}

/// The result of asking all addresses once.
#[derive(Default)]
struct Answers {
    pages: Vec<Overview>,
    /// Why each of the other addresses gave no page.
    failures: Vec<String>,
}

/// Runs the command.
///
/// # Errors
/// The cluster is not safe to upgrade, or no node says whether it is.
pub(super) async fn run(
    args: &UpgradeCheckArgs,
    global: &Global,
    output: Output,
) -> Result<(), Failure> {
    let addresses = addresses(args, global)?;
    let tls = global.ca.as_deref().map(page::trusting).transpose()?;
    let plan = Plan { keep: &args.keep, first: args.first.as_deref() };
    let began = Instant::now();
    loop {
        let Answers { pages, failures } = ask(&addresses, tls.as_ref()).await;
        // Every page counts, because a node may reach fewer members than the others do.
        let mut found: BTreeSet<Obstacle> =
            pages.iter().flat_map(|page| obstacles::find(page, plan)).collect();
        let mut warnings = Vec::new();
        if let Some(page) = pages.iter().find(|page| releases::may_be_held(page)) {
            let is_at_endpoints = args.status_pages.is_empty() || global.given_endpoints.is_some();
            let statuses = releases::statuses(page, global, is_at_endpoints).await?;
            if statuses.is_empty() {
                warnings.push(LEVELS_UNKNOWN);
            }
            found.extend(releases::unfinished(&statuses));
        }
        if !args.plaintext_is_set {
            found.extend(plaintext::find(&pages).await);
        }
        let is_safe = !pages.is_empty() && found.is_empty();
        let needs_operator = found.iter().any(Obstacle::needs_operator);
        if !is_safe && !needs_operator && began.elapsed() < args.wait {
            tokio::time::sleep(ASK_EVERY).await;
            continue;
        }
        if pages.is_empty() {
            let what = format!("no status page answers: {}", failures.join("; "));
            return Err(Failure::refused(what).advise(format!(
                "check that the nodes run, and that a firewall or network policy admits this caller; \
                 if they serve HTTP on another port, give their addresses with --status-pages; {WAY_PAST}"
            )));
        }
        let document = Document::of(&pages, &found, warnings);
        for warning in &document.warnings {
            output.note(&format!("warning: {warning}"));
        }
        // With --status-pages, the global options may not lead to this cluster, so advice must not repeat them.
        let printed = if args.status_pages.is_empty() {
            output.answer(&document, || document.text())
        } else {
            output.answer_verbatim(&document, || document.text())
        };
        if is_safe {
            return printed;
        }
        // A closed pipe must not turn the refusal into a success.
        if let Err(failure) = printed
            && !failure.is_quiet()
        {
            return Err(failure);
        }
        let refusal = Failure::refused(
            "the upgrade must not begin: a group could lose its majority, or callers their access",
        );
        return Err(refusal.advise(format!("remove the obstacles, and try again; {WAY_PAST}")));
    }
}

fn addresses(args: &UpgradeCheckArgs, global: &Global) -> Result<BTreeSet<Address>, Failure> {
    let parse = |text: &String| Address::parse(text, global.ca.is_some());
    if args.status_pages.is_empty() {
        return global
            .endpoints()
            .iter()
            .map(|url| parse(url).map(Address::at_usual_port))
            .collect();
    }
    args.status_pages.iter().map(parse).collect()
}

async fn ask(addresses: &BTreeSet<Address>, tls: Option<&Arc<ClientConfig>>) -> Answers {
    let readings = addresses.iter().map(|address| page::read(address, tls.cloned()));
    let mut answers = Answers::default();
    for (address, reading) in addresses.iter().zip(join_all(readings).await) {
        match reading {
            Ok(page) => answers.pages.push(page),
            Err(why) => answers.failures.push(format!("{address}: {why}")),
        }
    }
    answers
}
