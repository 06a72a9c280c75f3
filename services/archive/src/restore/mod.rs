//! `quorate restore`: copies logs from an archive, or from the survivors of a lost cluster, into a
//! running cluster.
//!
//! | module | holds |
//! |---|---|
//! | `args` | the command line |
//! | `plan` | what will be written; whatever can be refused is refused here |
//! | `point`, `archived` | which round of the archive to restore, and its logs |
//! | `parts`, `history` | where each part of a log comes from, also in other chains |
//! | `damage`, `placeholders` | what is lost, and what stands in for it |
//! | `absent` | the logs and rows that the source never got |
//! | `pin`, `reads` | keeps the chains from being deleted; resumes archive reads |
//! | `survivors`, `choice` | what salvaged nodes have, and the source of each group |
//! | `target`, `names`, `fit` | the cluster that is written to, and the logs' names in it |
//! | `group` | one group that is restored in place |
//! | `topics` | the partitions that are taken, and those that will be missing |
//! | `recreated` | the topics that running clients have created again |
//! | `defaults` | the defaults for topics |
//! | `schedules` | their new names, and the scheduled records that are overdue |
//! | `transactions` | the Kafka transactions that may be torn |
//! | `principals` | the principals and tokens, if they are asked for |
//! | `label` | what an unfinished log remembers, so that a restore needs no local state |
//! | `write`, `packer` | the order of the writes, and their requests |
//! | `show`, `json`, `commands` | the plan and the result, for people and programs |

mod absent;
mod archived;
mod args;
mod choice;
mod commands;
mod damage;
mod defaults;
mod expiry;
mod fit;
mod group;
mod history;
mod json;
mod label;
mod later;
mod names;
mod packer;
mod parts;
mod pin;
mod placeholders;
mod plan;
mod point;
mod principals;
mod reads;
mod recreated;
mod schedules;
mod show;
mod survivors;
mod target;
mod topics;
mod transactions;
mod write;

use futures::future::LocalBoxFuture;
use quorate_kit::{
    exit::{Exit, Failure, interrupt},
    options::Global,
    output::Output,
};

pub use self::args::RestoreArgs;
pub(crate) use self::{args::parse_pattern, pin::chain_being_restored, point::round_option};
use self::{
    group::Group, pin::Pins, plan::Plan, principals::Principals, target::Target,
    transactions::Exposure,
};

pub(crate) const UNFINISHED: &str = "the restore is unfinished, and its logs are read-only";
const CONTINUE: &str = "run the same command again to continue";

/// Runs `quorate restore`. It handles Ctrl-C itself.
/// The future is boxed so that its code is compiled in this crate, not in the caller's.
///
/// # Errors
/// The restore was refused, and nothing was written; or it is unfinished, and the failure says how to
/// continue.
pub fn run(
    global: &Global,
    output: Output,
    args: RestoreArgs,
) -> LocalBoxFuture<'_, Result<Exit, Failure>> {
    Box::pin(async move {
        let mut run =
            Run { global, output, args: &args, pins: Pins::default(), is_unfinished: false };
        let ended = tokio::select! {
            biased;
            ended = run.restore() => Ok(ended),
            interrupted = interrupt() => Err(interrupted),
        };
        if !run.is_unfinished {
            run.pins.release(output).await;
        }
        match ended {
            Ok(ended) => ended.map(|()| Exit::Ok),
            Err(interrupted) if run.is_unfinished => {
                Err(Failure { what: UNFINISHED.into(), ..interrupted }.advise(CONTINUE))
            }
            Err(interrupted) => Err(interrupted),
        }
    })
}

struct Run<'a> {
    global: &'a Global,
    output: Output,
    args: &'a RestoreArgs,
    pins: Pins,
    /// The target may have unfinished logs of this restore.
    is_unfinished: bool,
}

impl Run<'_> {
    async fn restore(&mut self) -> Result<(), Failure> {
        let Self { global, output, args, .. } = *self;
        // The group that has to be emptied before the logs are written.
        let mut lost = None;
        if let Some(number) = args.group {
            let group = Group::examine(global, number).await?;
            if args.from.is_none() {
                return group.restore(args, output).await;
            }
            lost = group.for_archive(args, output).await?;
        }
        // Damage that shows only while writing leads to a second plan, which works around it.
        let mut has_met_damage = false;
        // So does each split of the target. This is its number of groups before the last one.
        let mut groups_before_split = None;
        loop {
            let target =
                Target::inspect(global, args, lost.as_ref().map(|group| group.number)).await?;
            let mut plan = self.plan(&target, has_met_damage).await?;
            plan.notes.extend(lost.iter().flat_map(Group::archive_notes));
            let exposure = Exposure::of(&plan, args, &target);
            plan.notes.extend(exposure.as_ref().and_then(Exposure::note));
            let principals = match args.principals {
                true => Some(Principals::plan(&mut plan, &target).await?),
                false => None,
            };
            if !output.is_json() {
                output.print(&show::plan(&plan, output.color))?;
            }
            if args.dry_run {
                return output.answer(&json::document(&plan, None), String::new);
            }
            if !args.skip_damaged {
                damage::refuse_losses(&plan).await?;
            }
            absent::refuse(&plan, args)?;
            let writes = !plan.is_repeated || args.principals;
            let is_new_plan = match has_met_damage {
                true => args.skip_damaged,
                false => groups_before_split.is_none(),
            };
            if !args.yes && writes && is_new_plan {
                confirm(show::question(&plan)).await?;
            }
            self.is_unfinished = true;
            if let Some(group) = lost.take() {
                group.empty(output).await?;
            }
            let written = tokio::select! {
                written = write::run(&plan, &target, output) => written,
                never = self.pins.keep_renewing(output) => match never {},
            };
            match written {
                Ok(copied) => {
                    return self.conclude(&plan, &target, copied, principals, exposure).await;
                }
                Err(stopped) if stopped.is_damage && !has_met_damage => {
                    output.note(&format!("warning: {}; checking the rest", stopped.failure.what));
                    has_met_damage = true;
                }
                Err(stopped)
                    if stopped.is_split && groups_before_split < Some(target.layout.groups()) =>
                {
                    output.note("A group of the target was split. Continuing with its new groups.");
                    groups_before_split = Some(target.layout.groups());
                }
                Err(stopped) => return Err(stopped.failure),
            }
        }
    }

    async fn plan(&mut self, target: &Target, has_met_damage: bool) -> Result<Plan, Failure> {
        let args = self.args;
        let mut plan = Plan::make(self.global, args, target).await?;
        self.is_unfinished = plan.resumed;
        let Some(archived) = plan.archived.as_ref().filter(|_| !plan.is_repeated) else {
            return Ok(plan);
        };
        let is_advisable = archived.is_suspect() || plan.bytes() <= damage::ALWAYS_CHECKED_BYTES;
        self.pin(&mut plan).await?;
        if has_met_damage || args.skip_damaged || (is_advisable && !args.no_precheck) {
            damage::check(&mut plan, self.output).await?;
            self.pin(&mut plan).await?;
        } else {
            let note = "the records are checked while they are written; to check them first, use \
                        --dry-run --skip-damaged";
            plan.notes.push(note.to_owned());
        }
        Ok(plan)
    }

    async fn pin(&mut self, plan: &mut Plan) -> Result<(), Failure> {
        if self.args.dry_run || self.args.no_pin { Ok(()) } else { self.pins.cover(plan).await }
    }

    async fn conclude(
        &mut self,
        plan: &Plan,
        target: &Target,
        copied: write::Copied,
        principals: Option<Principals>,
        exposure: Option<Exposure>,
    ) -> Result<(), Failure> {
        self.is_unfinished = false;
        let read_commands = reads::resume(plan, target, self.output).await;
        if let Some(restored) = &plan.defaults {
            defaults::write(&target.client, restored, self.output).await;
        }
        let mut done = show::Done::new(plan, copied, read_commands);
        if let Some(exposure) = exposure {
            done.doubtful_transactions = exposure.doubtful(&target.client, self.output).await;
        }
        if let Some(principals) = principals {
            done.principals = Some(principals.write().await?);
        }
        self.output.answer(&json::document(plan, Some(&done)), || done.text())
    }
}

/// Asks on a thread of its own, so that Ctrl-C is noticed meanwhile.
async fn confirm(question: String) -> Result<(), Failure> {
    let ask = move || quorate_kit::confirm::ask(&question, "not restored");
    let answer = tokio::task::spawn_blocking(ask).await;
    answer.map_err(|error| Failure::refused(format!("can't ask for confirmation: {error}")))?
}
