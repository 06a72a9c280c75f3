//! Could the mirror take over? `quorate drill link`, a switch and a promotion's preview ask this.
//! The checks change nothing.
//!
//! | module | checks |
//! |---|---|
//! | `nodes` | health, age, format level, space |
//! | `logs` | topics, dead letters, atomic appends, consumer groups, cursors, archive reads |
//! | `principals` | whether the applications may work at the mirror |
//! | `runners` | before `mirror extend`: whether the runners may copy the added logs |
//! | `time` | both sites' clocks |
//! | `transactions` | Kafka's transactions that would outlast a switch's timeout |

mod logs;
mod nodes;
mod principals;
pub mod runners;
mod time;
mod transactions;

use std::{fmt::Display, time::Duration};

use futures::future::{OptionFuture, join, join4};
use quorate_client::{Client, ErrorKind, GetAccessResponse};
use quorate_kit::{
    exit::Failure,
    findings::{Finding, Report, Severity},
    options::Global,
    output::Output,
    profile, shell,
    target::{self, Target},
};

use self::nodes::Nodes;
use super::{
    inventory::{self, Inventory},
    sites::Sites,
};
use crate::{Error, Link, Result, site::Site};

/// Who asks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// Everything fails that would hurt if the source were lost now, or that can't be checked.
    Drill { max_age: Option<Duration> },
    /// A failure refuses the switch, so only what certainly stops applications is one.
    Switch,
    /// The source is presumed lost.
    Promotion,
}

/// What is known about one site.
struct Side<'a> {
    site: &'a Site,
    /// For commands that run there. `None`: it is the cluster of this process.
    target: Option<&'a Target>,
    /// Its profile, as a word for `--from`.
    profile: String,
    logs: Inventory,
    link: Link,
    nodes: Nodes,
    /// `None`: the caller may not see them.
    principals: Option<GetAccessResponse>,
}

impl<'a> Side<'a> {
    async fn read(site: &'a Site, target: Option<&'a Target>, profile: String) -> Result<Self> {
        let (logs, status, nodes, principals) = join4(
            inventory::read(site, &site.rows[0].patterns),
            crate::status(&site.client),
            Nodes::read(site),
            principals::read(site),
        )
        .await;
        let link = status?.links.into_iter().find(|link| link.name == site.name);
        let link =
            link.ok_or_else(|| Error::NoLink(format!("link {:?} has been deleted", site.name)))?;
        Ok(Self { site, target, profile, logs: logs?, link, nodes, principals: principals? })
    }

    /// Directs the commands in `text` to this site.
    fn qualify(&self, text: &str) -> String {
        self.target.map_or_else(|| target::qualify(text), |target| target.qualify(text))
    }

    fn command(&self, arguments: impl Display) -> String {
        self.qualify(&format!("quorate {arguments}"))
    }
}

struct Checks<'a> {
    purpose: Purpose,
    mirror: Side<'a>,
    source: Option<Side<'a>>,
}

impl Checks<'_> {
    fn is_drill(&self) -> bool {
        matches!(self.purpose, Purpose::Drill { .. })
    }

    /// Reports something that fails a drill, but that an operator can also fix after a switch.
    fn harm<'r>(&self, report: &'r mut Report, what: impl AsRef<str>) -> &'r mut Finding {
        report.add(if self.is_drill() { Severity::Failure } else { Severity::Warning }, what)
    }

    /// The site that knows best how the logs are used.
    fn original(&self) -> &Side<'_> {
        self.source.as_ref().unwrap_or(&self.mirror)
    }

    /// A command at the mirror that takes the source's profile.
    fn with_source(&self, arguments: impl Display) -> String {
        let profile = self.source.as_ref().map_or("PROFILE", |source| source.profile.as_str());
        self.mirror.command(format!("{arguments} --from {profile}"))
    }

    /// The same for a subcommand of `quorate mirror`.
    fn link_command(&self, arguments: impl Display) -> String {
        let name = shell::operand(&self.mirror.site.name);
        format!("{} {name}", self.with_source(format!("mirror {arguments}")))
    }

    /// Reports that the caller lacks a permission for the current check.
    /// It advises no grant, because the caller is often the runner, which should stay narrow.
    fn unchecked(&self, report: &mut Report, side: &Side<'_>, rule: &str) {
        let address = side.site.address();
        let what = format!(
            "not checked without the permission {rule} at {address}. With profiles that have it:"
        );
        let from = if self.source.is_some() { "--from OTHER_PROFILE " } else { "" };
        let drill = format!("quorate drill link {from}{}", shell::operand(&side.site.name));
        self.harm(report, what).fix(Target::placeholder("PROFILE").qualify(&drill));
    }

    async fn run(&self) -> Result<Outcome> {
        let mut report = Report::default();
        self.health(&mut report);
        // A switch catches up and extends the link itself, and a promotion shows both itself.
        if let Purpose::Drill { max_age } = self.purpose {
            self.age(&mut report, max_age);
            self.topics(&mut report);
            self.transactions(&mut report).await?;
        }
        self.clocks(&mut report);
        self.dead_letters(&mut report);
        self.atomic_appends(&mut report);
        self.groups(&mut report).await?;
        self.cursors(&mut report);
        self.principals(&mut report).await;
        self.format_level(&mut report);
        self.archive_reads(&mut report).await;
        self.space(&mut report);
        let link = &self.mirror.link;
        Ok(Outcome { report, age_ms: link.age_ms, awaits_runner: link.runner.is_none() })
    }
}

pub struct Outcome {
    pub report: Report,
    /// The mirror's proven age.
    pub age_ms: Option<u64>,
    /// The result may change as soon as a runner reports.
    pub awaits_runner: bool,
}

/// All checks, at either site.
pub async fn of_both(
    sites: &Sites,
    [here, other]: [&Site; 2],
    purpose: Purpose,
    global: &Global,
) -> Result<Outcome> {
    let (near, far) = join(
        Side::read(here, None, profile::word_for(global)),
        Side::read(other, Some(&sites.other_target), sites.profile.clone()),
    )
    .await;
    let [source, mirror] =
        if inventory::is_source(here, other) { [near?, far?] } else { [far?, near?] };
    Checks { purpose, mirror, source: Some(source) }.run().await
}

/// The checks that need no source.
pub async fn of_mirror(site: &Site, target: Option<&Target>, purpose: Purpose) -> Result<Outcome> {
    let mirror = Side::read(site, target, String::new()).await?;
    Checks { purpose, mirror, source: None }.run().await
}

/// The checks of a switch that has not begun. It prints their findings.
pub async fn before_switch(
    sites: &Sites,
    both: [&Site; 2],
    global: &Global,
    output: Output,
) -> Result<Report, Failure> {
    let report = advisory(of_both(sites, both, Purpose::Switch, global).await);
    if !report.findings.is_empty() {
        output.note(report.findings_text(output.color_stderr).trim_end());
    }
    let Some(first) = report.findings.iter().find(|f| f.severity == Severity::Failure) else {
        return Ok(report);
    };
    let what = format!("this site can't take over, and nothing was changed: {}", first.what);
    let advice = if first.fix.is_empty() {
        "fix that and repeat this command, or add --skip-checks".to_owned()
    } else {
        format!("fix that with `{}`, or add --skip-checks", first.fix.join("; "))
    };
    Err(Failure::refused(what).advise(advice))
}

/// The checks in the preview of a promotion. They don't delay the promotion itself.
pub async fn before_promotion(client: &Client, name: &str, force: bool) -> Report {
    let checked = async {
        let site = Site::read(client, name, true).await?.complete()?;
        of_mirror(&site, None, Purpose::Promotion).await
    };
    OptionFuture::from((!force).then_some(checked)).await.map(advisory).unwrap_or_default()
}

/// Checks that can't be made must not stand in the way of a failover.
fn advisory(checked: Result<Outcome>) -> Report {
    checked.map(|outcome| outcome.report).unwrap_or_else(|error| {
        let mut report = Report::default();
        report.begin("health");
        report.warn(format!("the checks could not be made: {error}")).fix("quorate status");
        report
    })
}

/// `None` if the caller lacks the permission.
fn if_allowed<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.kind() == Some(ErrorKind::NotAllowed) => Ok(None),
        other => other.map(Some),
    }
}
