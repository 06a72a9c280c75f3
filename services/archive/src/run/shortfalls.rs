//! What the archiver can't do, for `quorate status`, and the advice when a permission is missing.
//!
//! The status page needs no login, so the shortfalls name no location, log or principal.

use quorate_client::{Client, Error, ErrorKind};
use quorate_kit::{exit::Failure, service::Service, shell};
use quorate_proto::{permissions::Permissions, route::AUDIT_LOG};

use super::problem::Problem;
use crate::args::RunArgs;

const SEE_LOG: &str = "The archiver's log has the reason, and what to do.";

/// A part of the archiver's work that it can run without.
#[derive(Clone, Copy)]
pub enum Duty {
    Start,
    Disk,
    Holds,
    Alarms,
    Principals,
}

impl Duty {
    fn kind(self) -> &'static str {
        match self {
            Self::Start => "not_started",
            Self::Disk => "unmounted",
            Self::Holds => "no_holds",
            Self::Alarms => "no_alarms",
            Self::Principals => "no_principals",
        }
    }

    fn problem(self) -> &'static str {
        match self {
            Self::Start => "The archiver can't start, so nothing is archived.",
            Self::Disk => "The archive's disk seems not to be mounted, so nothing is archived.",
            Self::Holds => "Retention may delete records before they are archived.",
            Self::Alarms => "No alarm would show that the archive is behind or damaged.",
            Self::Principals => "The archive lacks the principals, so a restore can't add them.",
        }
    }

    fn grant(self, args: &RunArgs) -> String {
        if args.logs.iter().any(|pattern| pattern == "*") {
            let needed = if args.tokens {
                Permissions::archiver_with_tokens()
            } else {
                Permissions::archiver()
            };
            return format!(
                "Grant the permissions, with the archiver's principal as ARCHIVER: \
                 `quorate access add ARCHIVER {}`.",
                needed.options()
            );
        }
        match self {
            Self::Principals if args.tokens => {
                "Give the archiver's principal the permission access, or drop --tokens.".to_owned()
            }
            Self::Principals => format!(
                "Let the archiver's principal read {AUDIT_LOG}, or start it with --no-principals."
            ),
            Self::Start | Self::Disk | Self::Holds | Self::Alarms => {
                "Let the archiver's principal read and configure its logs.".to_owned()
            }
        }
    }

    /// Notes how an attempt has ended. An outage changes nothing, because it has alarms of its own.
    pub fn note(self, service: &Service, args: &RunArgs, problem: Option<&Problem>) {
        let action = match problem {
            None => return service.clear_shortfall(self.kind()),
            Some(Problem::Unmounted(_)) => format!("Mount the archive's disk. {SEE_LOG}"),
            Some(problem) if problem.is_transient() => return,
            Some(problem) if lacks_permission(problem) => self.grant(args),
            Some(_) => SEE_LOG.to_owned(),
        };
        service.report_shortfall(self.kind(), self.problem(), &action);
    }
}

/// Fails a run with `--once` that leaves records or principals unprotected. It is not among the
/// services of `quorate status`, so only its exit code can report that.
pub fn check_protection(service: &Service) -> Result<(), Failure> {
    let duties = [(Duty::Holds, "--hold-bytes 0"), (Duty::Principals, "--no-principals")];
    let unmet: Vec<_> = duties
        .into_iter()
        .filter_map(|(duty, waiver)| Some((service.shortfall(duty.kind())?, waiver)))
        .collect();
    let Some((first, _)) = unmet.first() else { return Ok(()) };
    let problems: Vec<&str> = unmet.iter().map(|(it, _)| it.problem.as_str()).collect();
    let waivers: Vec<&str> = unmet.iter().map(|(_, waiver)| *waiver).collect();
    let what = format!("the round is stored, but the backup falls short. {}", problems.join(" "));
    let advice = format!("{} To accept the shortfall, add {}", first.action, waivers.join(" "));
    Err(Failure::refused(what).advise(advice))
}

fn lacks_permission(problem: &Problem) -> bool {
    match problem {
        Problem::Cluster(error) => error.kind() == ErrorKind::NotAllowed,
        other => matches!(other, Problem::Unpermitted(_)),
    }
}

/// Explains why a new archive of all logs is refused. A caller that may read only some logs most
/// likely wants to archive those, and shouldn't ask for the permission to read the others.
pub async fn refusal_of_all_logs(client: &Client, error: Error) -> Problem {
    // The refusal has its own advice, for callers whose rules are unknown.
    let rules = client.who_am_i().await.ok().and_then(|caller| caller.rules).unwrap_or_default();
    let shows_records = |action: &String| action == "read" || action == "view";
    let readable = rules.rules.iter().filter(|rule| rule.actions.iter().any(shows_records));
    let options: Vec<String> =
        readable.map(|rule| format!("--logs {}", shell::word(&rule.logs))).collect();
    if options.is_empty() {
        return error.into();
    }
    Problem::Unpermitted(Failure::from(error).advise(format!(
        "without --logs, an archive has all logs. To archive those that you may read, add {}",
        options.join(" ")
    )))
}
