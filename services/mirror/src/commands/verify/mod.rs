//! `quorate mirror verify`: compares the two sites of a link by content, while both keep working.
//!
//! Records never change, so those that both sites have can be compared at any time. Everything else
//! may be on its way. Such a difference counts only if each of several passes finds it.
//!
//! | module | compares |
//! |---|---|
//! | `state` | which logs exist, their ends, settings and cursors; no I/O |
//! | `content` | records and rows, from an export of each site |
//! | `rows` | rows from two different moments; no I/O |

mod content;
mod rows;
mod state;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use clap::Args;
use quorate_kit::{
    exit::{Exit, Failure},
    findings::keep_verdict,
    options::Global,
    output::{Output, progress::Progress, units},
    shell,
};
use quorate_proto::{patterns, topics::Mark};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::{
    args::LinkArgs,
    inventory::{self, Inventory},
    sites::Sites,
};
use crate::{Result, site::Site};

const PASSES: usize = 3;
const POLL: Duration = Duration::from_millis(50);
const SHOWN: usize = 50;

#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate mirror verify dr --from eu.toml\n  \
    quorate mirror verify dr --from eu.toml --logs 'orders/*' --output json\n\n\
    Runs at either site, also under load, and changes nothing. It reads all records and rows at \
    both sites, and compares settings and cursors. --timeout limits the wait for the mirror to \
    catch up. The exit code is 4 if the sites differ, and 1 if something could not be compared.")]
pub struct VerifyArgs {
    #[command(flatten)]
    link: LinkArgs,
    /// Compare only this log or topic, or the logs that match a pattern; can be repeated
    #[arg(long, value_name = "PATTERN", value_delimiter = ',')]
    logs: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Difference {
    log: String,
    /// `log`, `records`, `rows`, `cursor` or `settings`.
    kind: &'static str,
    /// The first offset that differs.
    offset: Option<u64>,
    what: String,
}

impl Difference {
    /// What must be the same in each pass. Offsets may move meanwhile.
    fn identity(&self) -> [String; 2] {
        let has_offsets = matches!(self.kind, "records" | "rows" | "cursor");
        [self.log.clone(), if has_offsets { self.kind.to_owned() } else { self.what.clone() }]
    }
}

#[derive(Default)]
struct Comparison {
    logs: u64,
    records: u64,
    bytes: u64,
    rows: u64,
    cursors: u64,
    /// Differences of records, which need no second pass.
    certain: Vec<Difference>,
    suspected: Vec<Difference>,
    /// Why a log could not be compared completely.
    unverified: BTreeMap<String, &'static str>,
}

struct Verifier<'a> {
    source: &'a Site,
    mirror: &'a Site,
    args: &'a VerifyArgs,
    output: Output,
}

pub async fn run(args: &VerifyArgs, global: &Global, output: Output) -> Result<Exit, Failure> {
    let name = &args.link.name;
    let sites = Sites::open(name, &args.link.from, global).await?;
    let failure = |error| sites.failure(error);
    let (here, other) = match sites.mirror.sites(true).await {
        Ok(both) => both,
        Err(error) => return Err(sites.diagnose(error).await),
    };
    let is_source = inventory::is_source(&here, &other);
    let [source, mirror] = if is_source { [&here, &other] } else { [&other, &here] };
    let found = Verifier { source, mirror, args, output }.compare().await.map_err(failure)?;
    let (here_after, other_after) = sites.mirror.sites(true).await.map_err(failure)?;
    if here_after.term() != here.term() || other_after.term() != other.term() {
        return Err(Failure::refused("the writing site has changed meanwhile").advise("try again"));
    }
    if found.logs == 0 && !args.logs.is_empty() {
        return Err(Failure::refused(format!("link {name:?} has no log that matches --logs")));
    }
    let advice = match source.is_forced() {
        true => format!("quorate mirror rejoin --dry-run --from {}", sites.profile),
        false if is_source => sites.other_target.qualify("quorate mirror status"),
        false => "quorate mirror status".to_owned(),
    };
    found.answer(name, &format!("{advice} {}", shell::operand(name)), output)
}

impl Verifier<'_> {
    async fn compare(&self) -> Result<Comparison> {
        let mut found = self.pass(None).await?;
        for _ in 1..PASSES {
            if found.suspected.is_empty() {
                break;
            }
            let logs = found.suspected.iter().map(|it| it.log.clone()).collect();
            let again = self.pass(Some(&logs)).await?;
            let repeated: BTreeSet<_> = again.suspected.iter().map(Difference::identity).collect();
            found.suspected.retain(|it| repeated.contains(&it.identity()));
            for difference in again.certain {
                if found.certain.iter().all(|known| known.log != difference.log) {
                    found.certain.push(difference);
                }
            }
            found.unverified.extend(again.unverified);
        }
        Ok(found)
    }

    /// The mirror is read between two views of the source, and after it has caught up with the first.
    async fn pass(&self, only: Option<&BTreeSet<String>>) -> Result<Comparison> {
        let before = self.inventory(self.source, only).await?;
        let has_caught_up = self.catch_up().await?;
        let copies = self.inventory(self.mirror, only).await?;
        let after = self.inventory(self.source, only).await?;
        let mut found = Comparison::default();
        state::compare([&before, &copies, &after], has_caught_up, &mut found);
        if self.source.is_forced() {
            state::before_rejoin(&after, &copies, &mut found);
        } else if !has_caught_up && self.source.feeds(self.mirror) && !self.mirror.has_diverged() {
            state::before_copying(&after, &copies, &mut found);
        }
        let total = copies.values().map(|log| log.info.total_bytes()).sum();
        let progress = Progress::bytes(self.output, Some(total));
        content::compare([self.source, self.mirror], [&after, &copies], &progress, &mut found)
            .await?;
        Ok(found)
    }

    async fn inventory(&self, site: &Site, only: Option<&BTreeSet<String>>) -> Result<Inventory> {
        let mut logs = inventory::read(site, &site.rows[0].patterns).await?;
        let wanted = &self.args.logs;
        logs.retain(|name, log| {
            let topic = Mark::of(&log.info).map(|mark| mark.topic);
            let selects =
                |p: &String| patterns::includes(p, &log.info) || topic == Some(p.as_str());
            only.is_none_or(|only| only.contains(name))
                && (wanted.is_empty() || wanted.iter().any(selects))
        });
        Ok(logs)
    }

    /// Whether the mirror proves in time that it has everything from before this call.
    async fn catch_up(&self) -> Result<bool> {
        let client = &self.mirror.client;
        let began = Instant::now();
        while self.source.feeds(self.mirror) && began.elapsed() < client.timeout() {
            let waited = began.elapsed();
            let links = crate::status(client).await?.links;
            let link = links.iter().find(|link| link.name == self.mirror.name);
            if link
                .and_then(|link| link.age_ms)
                .is_some_and(|ms| Duration::from_millis(ms) < waited)
            {
                return Ok(true);
            }
            if link.is_none_or(|link| link.runner.is_none()) {
                break;
            }
            sleep(POLL).await;
        }
        Ok(false)
    }
}

impl Comparison {
    fn answer(&self, name: &str, advice: &str, output: Output) -> Result<Exit, Failure> {
        let mut differences: Vec<&Difference> =
            self.certain.iter().chain(&self.suspected).collect();
        differences.sort_by_key(|it| (it.log.clone(), it.offset.unwrap_or(u64::MAX)));
        let exit = match differences.is_empty() {
            false => Exit::Differs,
            true if self.unverified.is_empty() => Exit::Ok,
            true => Exit::Refused,
        };
        let views = differences.iter().map(
            |it| json!({ "log": it.log, "kind": it.kind, "offset": it.offset, "what": it.what }),
        );
        let unverified = self.unverified.iter().map(|(log, why)| json!({ "log": log, "why": why }));
        let document = json!({
            "name": name, "identical": exit == Exit::Ok, "logs": self.logs, "records": self.records,
            "rows": self.rows, "cursors": self.cursors, "differences": Value::from_iter(views),
            "unverified": Value::from_iter(unverified),
        });
        let printed = output.answer(&document, || {
            let [logs, records, rows, cursors] =
                [self.logs, self.records, self.rows, self.cursors].map(units::grouped);
            let mut text = format!(
                "Compared logs: {logs}, records: {records}, rows: {rows}, cursors: {cursors}\n"
            );
            let lines = differences.iter().map(|it| format!("  {}: {}\n", it.log, it.what));
            let open = self.unverified.iter().map(|(log, why)| format!("  {log}: {why}\n"));
            text.extend(lines.chain(open).take(SHOWN));
            let more = (differences.len() + self.unverified.len()).saturating_sub(SHOWN);
            if more > 0 {
                text += &format!("  and {more} more; --output json lists all\n");
            }
            text + &match exit {
                Exit::Ok => "The sites are identical.\n".to_owned(),
                Exit::Differs => format!("The sites differ. For the next step, run:\n  {advice}\n"),
                _ => format!("Not everything could be compared. Check the link:\n  {advice}\n"),
            }
        });
        keep_verdict(printed, exit)
    }
}
