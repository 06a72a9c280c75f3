//! A caller's rules, for decisions about things that only the gateway knows, such as groups.

use std::time::Duration;

use parking_lot::RwLock;
use quorate_client::{AccessRule, CallerRules, Client, Error};
use quorate_proto::patterns;
use tokio::time::Instant;

/// A lost rule with `own` is remembered until the gateway has read the exclusive names again.
pub(super) const LOST_RULES_KEPT: Duration = Duration::from_secs(15);

/// The actions that matter to the gateway.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    View,
    Read,
    Append,
    Configure,
    Own,
}

impl Action {
    fn is_allowed_by(self, rule: &AccessRule) -> bool {
        let allows = |given: &String| match self {
            Self::View => given == "read" || given == "view",
            Self::Read => given == "read",
            Self::Append => given == "append",
            Self::Configure => given == "configure",
            Self::Own => given == "own",
        };
        rule.actions.iter().any(allows)
    }
}

#[derive(Debug)]
struct Known {
    rules: Vec<AccessRule>,
    read_at: Instant,
    /// The patterns of rules with `own` that the caller has lost, and when.
    lost: Vec<(String, Instant)>,
}

/// A listing silently leaves out the logs that its caller may not view.
pub(crate) async fn may_view_all(client: &Client) -> Result<bool, Error> {
    let who = client.who_am_i().await?;
    Ok(who.administrator || Rights::new(who.rules).allow_for_all(Action::View))
}

/// The rules that the cluster last reported.
#[derive(Debug)]
pub(crate) struct Rights(RwLock<Known>);

impl Rights {
    pub fn new(reported: Option<CallerRules>) -> Self {
        let rules = reported.unwrap_or_default().rules;
        Self(RwLock::new(Known { rules, read_at: Instant::now(), lost: Vec::new() }))
    }

    pub fn update(&self, reported: Option<CallerRules>) {
        let rules = reported.unwrap_or_default().rules;
        let now = Instant::now();
        let mut known = self.0.write();
        let mut lost = std::mem::take(&mut known.lost);
        lost.retain(|(_, at)| now < *at + LOST_RULES_KEPT);
        let is_lost = |rule: &&AccessRule| Action::Own.is_allowed_by(rule) && !rules.contains(rule);
        lost.extend(known.rules.iter().filter(is_lost).map(|rule| (rule.logs.clone(), now)));
        *known = Known { rules, read_at: now, lost };
    }

    pub(super) fn were_read_before(&self, time: Instant) -> bool {
        self.0.read().read_at < time
    }

    /// Whether the caller has just lost a rule with `own` for this pattern.
    pub(super) fn have_just_lost(&self, pattern: &str) -> bool {
        let known = self.0.read();
        known.lost.iter().any(|(lost, at)| lost == pattern && at.elapsed() < LOST_RULES_KEPT)
    }

    pub fn allow(&self, action: Action, log: &str) -> bool {
        self.any(|rule| action.is_allowed_by(rule) && patterns::matches(&rule.logs, log))
    }

    /// Whether the gateway may store a group or a transactional id for the caller. `view` changes nothing.
    pub fn may_store(&self) -> bool {
        let changes = [Action::Read, Action::Append, Action::Own];
        self.any(|rule| changes.iter().any(|action| action.is_allowed_by(rule)))
    }

    /// Whether a rule allows the action on every log.
    pub fn allow_for_all(&self, action: Action) -> bool {
        self.any(|rule| rule.logs == "*" && action.is_allowed_by(rule))
    }

    /// Like [`Self::allow`], but a rule for all logs doesn't count.
    pub fn allow_by_name(&self, action: Action, log: &str) -> bool {
        self.any(|rule| {
            rule.logs != "*" && action.is_allowed_by(rule) && patterns::matches(&rule.logs, log)
        })
    }

    fn any(&self, test: impl Fn(&AccessRule) -> bool) -> bool {
        self.0.read().rules.iter().any(test)
    }
}
