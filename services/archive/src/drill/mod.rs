//! `quorate drill archive`: restores an archive into a temporary cluster, and checks the result.
//!
//! | module | holds |
//! |---|---|
//! | `restore` | runs `quorate restore`, the very command that a recovery would use |
//! | `compare` | reads the archive and the cluster again, independently of the restore |
//! | `pin` | keeps an older chain from being deleted meanwhile |
//!
//! The caller provides the cluster.

mod compare;
mod pin;
mod restore;

use std::{
    path::PathBuf,
    process::Command,
    time::{Duration, Instant},
};

use clap::Args;
use futures::future::LocalBoxFuture;
use quorate_archive::{Archive, Point};
use quorate_client::Client;
use quorate_kit::{
    access::is_operator,
    exit::{Exit, Failure},
    findings::{Report, some_of},
    output::{Output, moment, units},
    shell,
};
use quorate_proto::{groups::name_groups, permissions::Permissions, route::AUDIT_LOG};
use serde::Serialize;
use serde_json::json;

use self::{pin::Pins, restore::Plan};
use crate::store_args::{StoreArgs, failure, printable};

/// An archive knows only its cluster's id, and the default profile may lead to any other.
const AT_ITS_CLUSTER: &str = "quorate --profile PROFILE --no-env";

/// An archive doesn't record the options that only decide when it is written and deleted.
const IF_NO_ARCHIVER: &str = "If no archiver runs, start its service (with the packages: systemctl \
                              start quorate-archive), or run this with your usual --keep:";

/// Without `--max-age`, an archive gets a warning once it has missed a nightly run.
const OLD: Duration = Duration::from_secs(36 * 3600);

/// How far the archive's times may be ahead of this machine's clock.
const CLOCK_TOLERANCE_MS: u64 = 300_000;

/// The node's Raft log and its compactions need this much in addition to the data and a half.
const SPARE_BYTES: u64 = 256 << 20;

/// Restore an archive into a temporary cluster on this machine, and verify it.
#[derive(Clone, Debug, Args)]
#[command(after_help = "Examples:\n  \
    quorate drill archive ./backup\n  \
    quorate drill archive s3://backups/prod --max-age 15m --max-time 1h --output json\n  \
    quorate drill archive s3://backups/prod --logs 'orders/*' --temp-dir /var/tmp\n\n\
    Reports the recovery point and the time that the restore took. It uses no cluster of yours, \
    whatever your profile says, and needs only to read the archive. The temporary cluster has one \
    node, accepts only this command, and is deleted even if the command is killed.")]
pub struct ArchiveDrillArgs {
    /// The archive: s3://BUCKET/PREFIX, or a folder
    url: String,
    /// Restore only this log or topic, or the logs that match a pattern; can be repeated
    #[arg(long, value_name = "PATTERN", value_parser = crate::restore::parse_pattern)]
    logs: Vec<String>,
    /// Restore the last round that was completed by this time [default: the newest round]
    #[arg(long, value_name = "TIME", value_parser = moment::parse, allow_hyphen_values = true)]
    at: Option<moment::Moment>,
    /// Fail if the recovery point is more than this before the drill's start, or before --at
    #[arg(long, value_name = "TIME", value_parser = units::parse_duration)]
    max_age: Option<Duration>,
    /// Fail if the restore takes longer than this
    #[arg(long, value_name = "TIME", value_parser = units::parse_duration)]
    max_time: Option<Duration>,
    /// Create the temporary directory in this one [default: TMPDIR, or /tmp]
    #[arg(long, value_name = "DIR")]
    pub temp_dir: Option<PathBuf>,
    /// Fail on warnings too
    #[arg(long)]
    strict: bool,
    #[command(flatten)]
    store: StoreArgs,
}

/// The empty cluster that a drill restores into.
pub struct Stage<'a> {
    /// An administrator's.
    pub client: Client,
    /// Makes a `quorate` command for that cluster, without a subcommand.
    pub quorate: &'a dyn Fn() -> Command,
    pub free_bytes: u64,
}

/// What was measured. A value is absent if the drill did not get that far.
#[derive(Default, Serialize)]
struct Figures {
    archive: String,
    chain: Option<u64>,
    round: Option<u64>,
    recovery_point_ms: Option<u64>,
    age_ms: Option<u64>,
    logs: usize,
    records: u64,
    bytes: u64,
    restore_ms: Option<u64>,
    verify_ms: Option<u64>,
}

/// A drill and its result.
pub struct Drill<'a> {
    args: &'a ArchiveDrillArgs,
    archive: Archive,
    output: Output,
    figures: Figures,
    report: Report,
}

fn time(ms: u64) -> String {
    units::duration(Duration::from_millis(ms))
}

impl<'a> Drill<'a> {
    /// # Errors
    /// There is no readable archive at that location.
    pub async fn open(args: &'a ArchiveDrillArgs, output: Output) -> Result<Self, Failure> {
        let archive = args.store.open(&args.url).await?;
        let figures = Figures { archive: printable(archive.location()), ..Figures::default() };
        Ok(Self { args, archive, output, figures, report: Report::default() })
    }

    /// Restores and verifies.
    ///
    /// # Errors
    /// The drill could not be made on this machine. Problems of the archive are findings.
    pub fn run<'s>(&'s mut self, stage: &'s Stage<'_>) -> LocalBoxFuture<'s, Result<(), Failure>> {
        Box::pin(async move {
            let pins = Pins::new(self.archive.clone(), self.output);
            let ended = tokio::select! {
                ended = self.rehearse(stage, &pins) => ended,
                never = pins.keep_checking() => match never {},
            };
            pins.release().await;
            if ended.is_err() || self.figures.verify_ms.is_none() {
                pins.check_still_stored().await?;
            }
            ended
        })
    }

    async fn rehearse(&mut self, stage: &Stage<'_>, pins: &Pins) -> Result<(), Failure> {
        let Some(plan) = self.restore(stage, pins).await? else { return Ok(()) };
        self.output.note("Comparing the cluster with the archive.");
        let began = Instant::now();
        let point = self.archive.point(plan.archive.chain, plan.archive.round).await;
        let point = point.map_err(failure)?;
        let differences =
            compare::run(&self.archive, &point, &plan, &stage.client, self.output).await?;
        self.figures.verify_ms = Some(began.elapsed().as_millis() as u64);
        self.report.begin("content");
        let verify = self.command("verify");
        for difference in differences {
            self.report.fail(difference).fix(&verify);
        }
        self.check_completeness(&plan, &point);
        self.check_principals(&point);
        self.check_limits(&point);
        Ok(())
    }

    fn command(&self, subcommand: &str) -> String {
        self.args.store.command(subcommand, &self.archive)
    }

    /// Returns the plan that was carried out, unless the restore has failed.
    async fn restore(&mut self, stage: &Stage<'_>, pins: &Pins) -> Result<Option<Plan>, Failure> {
        self.report.begin("restore");
        let mut restored = restore::plan(self.args, stage).await?;
        let reference_ms = self.args.at.as_ref().map_or(u64::MAX, |at| at.ms).min(units::now_ms());
        let began = Instant::now();
        if let Ok(plan) = &restored {
            let bytes = plan.bytes;
            check_space(bytes, stage.free_bytes)?;
            pins.begin(plan.archive.chain).await;
            self.output.note(&format!("Restoring {}.", units::bytes(bytes)));
            restored = restore::run(self.args, stage, bytes, self.output).await?;
        }
        let plan = match restored {
            Ok(plan) => plan,
            Err(why) => {
                let verify = self.command("verify");
                self.report.fail(why).fix(verify);
                return Ok(None);
            }
        };
        let point_ms = plan.archive.complete_until_ms;
        self.figures = Figures {
            chain: Some(plan.archive.chain),
            round: Some(plan.archive.round),
            recovery_point_ms: Some(point_ms),
            age_ms: Some(reference_ms.saturating_sub(point_ms)),
            logs: plan.logs.len(),
            records: plan.records,
            bytes: plan.bytes,
            restore_ms: Some(began.elapsed().as_millis() as u64),
            ..std::mem::take(&mut self.figures)
        };
        Ok(Some(plan))
    }

    fn check_completeness(&mut self, plan: &Plan, point: &Point) {
        let status = self.command("status");
        let verify = self.command("verify");
        let report = &mut self.report;
        report.begin("completeness");
        let names: Vec<&str> = point.logs().map(|log| log.info.name.as_str()).collect();
        if let Some(patterns) =
            crate::coverage::unmatched(&self.archive.manifest().patterns, &names)
        {
            report.warn(format!("the archive has no log that matches {patterns}")).fix(&status);
        }
        for damage in &plan.damage {
            report.warn(format!("{} is damaged: {}", damage.object, damage.problem)).fix(&verify);
        }
        if !plan.archive.missing_groups.is_empty() {
            let groups = name_groups(&plan.archive.missing_groups);
            report.fail(format!("this round lacks the latest changes of {groups}")).fix(&status);
        }
        for topic in &plan.incomplete_topics {
            let missing = some_of(&topic.missing_partitions);
            report.fail(format!("topic {} lacks partitions: {missing}", topic.topic)).fix(&status);
        }
        for log in &plan.logs {
            let name = &log.original;
            if point.gaps().iter().any(|gap| gap.log == *name && !gap.is_intended()) {
                report
                    .warn(format!("some trimmed records of {name} were never archived"))
                    .fix(&status);
            }
            for cursor in point.log(name).iter().flat_map(|log| log.cursors.values()) {
                let target = &cursor.dead_letter_log;
                if !target.is_empty() && point.log(target).is_none() {
                    report
                        .warn(format!("{target}, the dead-letter log of {name}, is not archived"))
                        .fix(&status);
                }
            }
        }
    }

    fn check_principals(&mut self, point: &Point) {
        self.report.begin("principals");
        let header = point.header();
        if header.lacks_principals {
            let what =
                "the archiver may not read the principals, so a restored cluster would lack them";
            let grant = format!("{AT_ITS_CLUSTER} access add ARCHIVER --allow read:{AUDIT_LOG}");
            self.report.warn(what).fix(grant);
        } else if !header.has_tokens && !point.principals().iter().all(is_operator) {
            let what = "the archive has no tokens, so each application would need a new one. To \
                        archive their hashes, first grant the permission below to the archiver's \
                        principal, which lets it manage all principals. Then add --tokens to the \
                        archiver's options and restart it. With the packages, ARCHIVER is archiver: \
                        set QUORATE_ARCHIVE_TOKENS=true in /etc/default/quorate-archive, and run \
                        systemctl restart quorate-archive";
            // The archiver has its other rules, which may be narrower than the usual ones.
            let mut needed = Permissions::archiver_with_tokens();
            needed.rules.retain(|rule| !Permissions::archiver().rules.contains(rule));
            let grant = format!("{AT_ITS_CLUSTER} access add ARCHIVER {}", needed.options());
            self.report.warn(what).fix(grant);
        }
    }

    /// The command that continues the archive.
    fn archiver(&self, with_tokens: bool) -> String {
        let arguments = self.args.store.run_arguments(
            &self.archive,
            &self.archive.manifest().patterns,
            with_tokens,
        );
        printable(&format!("{AT_ITS_CLUSTER} {arguments}"))
    }

    fn check_limits(&mut self, point: &Point) {
        let status = self.command("status");
        self.report.begin("age");
        let age = Duration::from_millis(self.figures.age_ms.unwrap_or_default());
        let what = format!("the recovery point is {} old", units::duration(age));
        let run = self.archiver(point.header().has_tokens);
        if let Some(limit) = self.args.max_age.filter(|limit| age > *limit) {
            let limit = units::duration(limit);
            self.report
                .fail(format!("{what}, and --max-age is {limit}. {IF_NO_ARCHIVER}"))
                .fix(run);
        } else if self.args.max_age.is_none() && age > OLD {
            self.report.warn(format!("{what}. {IF_NO_ARCHIVER}")).fix(run);
        } else if self.figures.recovery_point_ms > Some(units::now_ms() + CLOCK_TOLERANCE_MS) {
            let what =
                "the recovery point is in the future, so its age is unknown; check the clocks";
            self.report.fail(what).fix(status);
        }
        let Some(limit) = self.args.max_time else { return };
        self.report.begin("time");
        let took_ms = self.figures.restore_ms.unwrap_or_default();
        if Duration::from_millis(took_ms) > limit {
            let what = format!(
                "the restore took {}, and --max-time is {}. Shorten the logs' retention, or plan to \
                 restore the urgent ones first, and time that:",
                time(took_ms),
                units::duration(limit)
            );
            let words =
                ["quorate", "drill", "archive", self.archive.location(), "--logs", "PATTERN"];
            let words = words.map(str::to_owned).into_iter().chain(self.args.store.words());
            self.report.fail(what).fix(shell::command(words));
        }
    }

    /// Prints the result.
    ///
    /// # Errors
    /// Stdout can't be written to.
    pub fn answer(&self) -> Result<Exit, Failure> {
        let figures = &self.figures;
        let mut text = format!("archive         {}\n", figures.archive);
        if let Some((point_ms, age_ms)) = figures.recovery_point_ms.zip(figures.age_ms) {
            text += &format!(
                "recovery point  {}, {} old\nrestored        logs: {}, records: {} ({})\n",
                units::timestamp(point_ms),
                time(age_ms),
                units::grouped(figures.logs as u64),
                units::grouped(figures.records),
                units::bytes(figures.bytes)
            );
        }
        if let Some((restore_ms, verify_ms)) = figures.restore_ms.zip(figures.verify_ms) {
            text += &format!(
                "time            {} to restore, {} to verify\n",
                time(restore_ms),
                time(verify_ms)
            );
        }
        self.report.answer(json!(figures), &text, self.args.strict, self.output)
    }
}

fn check_space(bytes: u64, free_bytes: u64) -> Result<(), Failure> {
    let needed = bytes.saturating_add(bytes / 2).saturating_add(SPARE_BYTES);
    if needed <= free_bytes {
        return Ok(());
    }
    Err(Failure::refused(format!(
        "the drill needs {} of temporary space, and {} are free; nothing was restored",
        units::bytes(needed),
        units::bytes(free_bytes)
    ))
    .advise("choose a larger disk with --temp-dir, or fewer logs with --logs"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drill_needs_more_space_than_its_data() {
        assert!(check_space(1 << 30, 2 << 30).is_ok());
        assert!(check_space(1 << 30, 1 << 30).unwrap_err().what.contains("nothing was restored"));
    }
}
