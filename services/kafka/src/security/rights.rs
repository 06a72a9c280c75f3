//! A caller's rules, for decisions about things that only the gateway knows, such as groups.

use parking_lot::RwLock;
use quorate_client::{AccessRule, CallerRules};
use quorate_proto::patterns;

/// The actions that matter to the gateway.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    View,
    Read,
    Append,
    Own,
}

impl Action {
    fn is_allowed_by(self, rule: &AccessRule) -> bool {
        let allows = |given: &String| match self {
            Self::View => given == "read" || given == "view",
            Self::Read => given == "read",
            Self::Append => given == "append",
            Self::Own => given == "own",
        };
        rule.actions.iter().any(allows)
    }
}

/// The rules that the cluster last reported. Nodes of 0.8.0 report none.
#[derive(Debug, Default)]
pub(crate) struct Rights(RwLock<Option<Vec<AccessRule>>>);

impl Rights {
    /// Keeps the known rules if a node of 0.8.0 has answered.
    pub fn update(&self, reported: Option<CallerRules>) {
        if let Some(reported) = reported {
            *self.0.write() = Some(reported.rules);
        }
    }

    pub fn are_known(&self) -> bool {
        self.0.read().is_some()
    }

    pub fn allow(&self, action: Action, log: &str) -> bool {
        self.any(|rule| action.is_allowed_by(rule) && patterns::matches(&rule.logs, log))
    }

    /// Whether the gateway may store a group or a transactional id for the caller. `view` changes nothing.
    pub fn may_store(&self) -> bool {
        let changes = [Action::Read, Action::Append, Action::Own];
        !self.are_known() || self.any(|rule| changes.iter().any(|action| action.is_allowed_by(rule)))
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
        self.0.read().iter().flatten().any(test)
    }
}
