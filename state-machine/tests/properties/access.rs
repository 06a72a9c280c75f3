//! Each command is authorized by the rules as of its entry, and by nothing else: the outcomes are those of a
//! plain table of who may do what, wherever the stream is cut into apply batches.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::{
    collection::{btree_map, vec},
    option,
    prelude::*,
    sample::{select, subsequence},
};
use quorate_state_machine::{
    access::{Action, Logs, Principal, PrincipalName, Rule},
    apply::ApplyItem,
    batch::{RecordRef, encode},
    command::{
        AccessChange, AppendPart, Command, CommitCursor, CreateLog, CursorId, DeleteLog, Fence,
        MarkDigest, RaiseLevel, SetReadLevel, TrimLog,
    },
    cursor::CursorName,
    level::FormatLevel,
    outcome::{Outcome, Refused},
    types::{AccessRevision, Batch, LogIndex, LogName, LogPoint, Offset, Term},
};

use super::{replicas::apply, stream::pack};

const NAMES: [&str; 3] = ["ann", "bob", "eve"];
const LOGS: [&str; 5] = ["a", "ab", "a/b", "a/b/c", "c"];
const PATTERNS: [&str; 5] = ["*", "a", "a/*", "a/b/*", "c"];
/// Logs that no command names; a prefix allows more than the names that are in use.
const OTHERS: [&str; 3] = ["z", "a/z", "a/b/z"];

/// Actions, and the logs on which they are allowed.
type Rules = Vec<(Vec<Action>, &'static str)>;

/// What is asked for.
#[derive(Clone, Debug)]
enum Ask {
    /// An action on each of these logs.
    OnLogs(Action, Vec<&'static str>),
    Mark,
    /// New rules for some principals; `None` removes one. With `stale`, for an earlier table.
    Change {
        changes: BTreeMap<&'static str, Option<Rules>>,
        enforced: bool,
        stale: bool,
    },
}

/// The table, and nothing else.
#[derive(Default)]
struct Plain {
    level: FormatLevel,
    revision: u64,
    enforced: bool,
    rules: BTreeMap<&'static str, Rules>,
}

fn may(rules: &Rules, action: Action, log: Option<&str>) -> bool {
    rules.iter().any(|(actions, pattern)| {
        let here = match (log, pattern.strip_suffix('*')) {
            (_, Some("")) => true,
            (Some(log), Some(prefix)) => log.starts_with(prefix),
            (Some(log), None) => log == *pattern,
            (None, _) => false,
        };
        let is_included = action == Action::View && actions.contains(&Action::Read);
        here && (actions.contains(&action) || actions.contains(&Action::Admin) || is_included)
    })
}

/// Whether `giver` may do whatever `other` may.
fn covers(giver: &Rules, other: &Rules) -> bool {
    Action::ALL.iter().all(|action| {
        let logs = LOGS.iter().chain(&OTHERS).map(|log| Some(*log)).chain([None]);
        let logs = logs.filter(|log| log.is_some() == action.concerns_logs());
        logs.into_iter().all(|log| !may(other, *action, log) || may(giver, *action, log))
    })
}

impl Plain {
    /// The refusal of a command, or `None` if it is allowed. Carries out changes of the table.
    fn decide(&mut self, by: Option<&'static str>, index: u64, ask: &Ask) -> Option<Refused> {
        let needs: Vec<(Action, Option<&str>)> = match ask {
            Ask::OnLogs(action, logs) => logs.iter().map(|log| (*action, Some(*log))).collect(),
            Ask::Mark => vec![(Action::Operate, None)],
            Ask::Change { .. } => vec![(Action::Access, None)],
        };
        let allowed = |(action, log): &(Action, Option<&str>)| match by {
            Some(name) => self.rules.get(name).is_some_and(|rules| may(rules, *action, *log)),
            None => !self.enforced || !matches!(ask, Ask::OnLogs(..)),
        };
        let refuse = |(action, log): (Action, Option<&str>)| {
            let (principal, log) = (by.map(str::to_owned), log.map(str::to_owned));
            Some(Refused::NotAllowed { principal, action, log })
        };
        if let Some(need) = needs.into_iter().find(|need| !allowed(need)) {
            return refuse(need);
        }
        let Ask::Change { changes, enforced, stale } = ask else { return None };
        if *stale {
            let (expected, actual) = (self.revision + 1, self.revision);
            return Some(Refused::AccessChanged {
                expected: AccessRevision(expected),
                actual: AccessRevision(actual),
            });
        }
        if let Some(giver) = by.map(|name| &self.rules[name]) {
            let only_administrators_may =
                self.level >= FormatLevel::V0_8 && *enforced != self.enforced;
            if only_administrators_may && !may(giver, Action::Admin, None) {
                return refuse((Action::Admin, None));
            }
            let old = changes.keys().filter_map(|name| self.rules.get(name));
            let touched = old.chain(changes.values().flatten());
            if !touched.into_iter().all(|rules| covers(giver, rules)) {
                return refuse((Action::Admin, None));
            }
        }
        let mut rules = self.rules.clone();
        for (name, new) in changes {
            match new {
                Some(new) => rules.insert(name, new.clone()),
                None => rules.remove(name),
            };
        }
        if *enforced && !rules.values().any(|rules| may(rules, Action::Admin, None)) {
            return Some(Refused::LastAdministrator);
        }
        (self.rules, self.enforced, self.revision) = (rules, *enforced, index);
        None
    }
}

fn command(plain: &Plain, ask: &Ask) -> Command {
    let name = |log: &str| LogName::new(log).expect("a valid name");
    let (action, logs) = match ask {
        Ask::OnLogs(action, logs) => (action, logs),
        Ask::Mark => return Command::MarkDigest(MarkDigest),
        Ask::Change { changes, enforced, stale } => {
            let rule = |(actions, logs): &(Vec<Action>, &str)| Rule {
                actions: actions.iter().copied().collect(),
                logs: Logs::parse(logs).expect("a pattern"),
            };
            let principal = |rules: &Rules| Principal {
                rules: rules.iter().map(rule).collect(),
                ..Principal::default()
            };
            let change = |(name, rules): (&&str, &Option<Rules>)| {
                let name = PrincipalName::new(name).expect("a valid name");
                (name, rules.as_ref().map(principal))
            };
            return Command::SetAccess(AccessChange {
                expected: AccessRevision(plain.revision + u64::from(*stale)),
                revision: None,
                enforced: *enforced,
                node_secret: [7; 32],
                changes: changes.iter().map(change).collect(),
                audit: None,
            });
        }
    };
    let (log, incarnation) = (name(logs[0]), None);
    match action {
        Action::Append => {
            let batch = encode([RecordRef { value: b"v", ..RecordRef::default() }]);
            let batch = Batch::validate(batch, None).expect("a valid batch");
            let part = |log: &&str| AppendPart {
                log: name(log),
                expected_offset: None,
                writer_epoch: None,
                producer: None,
                incarnation: None,
                batch: batch.clone(),
                keys: None,
                counting: None,
                sole_partition: false,
            };
            Command::Append(logs.iter().map(part).collect())
        }
        Action::Create => Command::CreateLog(CreateLog {
            name: log,
            if_absent: true,
            read_level: None,
            retention: None,
            table: None,
            attributes: None,
            inherited: quorate_state_machine::command::Inherited::NOTHING,
        }),
        Action::Delete => Command::DeleteLog(DeleteLog { name: log, incarnation }),
        Action::Trim => Command::TrimLog(TrimLog { name: log, before: Offset(1), incarnation }),
        Action::Fence => Command::Fence(Fence { name: log, min_epoch: None, incarnation }),
        Action::Configure => {
            Command::SetReadLevel(SetReadLevel { name: log, read_level: None, incarnation })
        }
        Action::Read => {
            let name = CursorName::new("kafka:g").expect("a valid name");
            let id = CursorId { log, incarnation, name };
            CommitCursor {
                id,
                offset: Offset(0),
                epoch: 0,
                state: Bytes::new(),
                decided: None,
                owner: Default::default(),
            }
            .into()
        }
        other => unreachable!("no command needs {other} on a log"),
    }
}

fn rules(level: FormatLevel) -> impl Strategy<Value = Rules> {
    let later = [Action::View, Action::Replicate, Action::Delegate, Action::Own];
    let exists = |action: &Action| level == FormatLevel::HIGHEST || !later.contains(action);
    let all: Vec<Action> = Action::ALL.iter().copied().filter(exists).collect();
    let rule = (subsequence(all, 1..4), select(&PATTERNS[..])).prop_map(|(actions, logs)| {
        // Actions that concern the cluster are allowed for all logs at once.
        let whole = actions.iter().any(|action| !action.concerns_logs());
        (actions, if whole { "*" } else { logs })
    });
    vec(rule, 0..3)
}

fn ask(level: FormatLevel) -> impl Strategy<Value = Ask> {
    let mut others =
        vec![Action::Create, Action::Delete, Action::Trim, Action::Fence, Action::Configure];
    if level >= FormatLevel::V0_8 {
        others.push(Action::Read);
    }
    let changes = btree_map(select(&NAMES[..]), option::weighted(0.8, rules(level)), 1..3);
    prop_oneof![
        8 => subsequence(LOGS.to_vec(), 1..4).prop_map(|logs| Ask::OnLogs(Action::Append, logs)),
        4 => (select(others), select(&LOGS[..]))
            .prop_map(|(action, log)| Ask::OnLogs(action, vec![log])),
        1 => Just(Ask::Mark),
        4 => (changes, proptest::bool::weighted(0.9), proptest::bool::weighted(0.1))
            .prop_map(|(changes, enforced, stale)| Ask::Change { changes, enforced, stale }),
    ]
}

/// The caller; `None`: a call without a principal.
fn by() -> impl Strategy<Value = Option<&'static str>> {
    option::weighted(0.9, prop_oneof![1 => Just("root"), 4 => select(&NAMES[..])])
}

/// The commands of one entry, with their callers.
type Entry = Vec<(Option<&'static str>, Ask)>;

/// A history at the first level with principals, or at the highest.
fn history() -> impl Strategy<Value = (FormatLevel, Vec<Entry>)> {
    select(vec![FormatLevel::V0_7, FormatLevel::HIGHEST])
        .prop_flat_map(|level| (Just(level), vec(vec((by(), ask(level)), 1..5), 1..40)))
}

/// Raises the level, and makes `root` an administrator.
fn first(plain: &mut Plain, level: FormatLevel) -> Vec<Command> {
    let root = vec![(vec![Action::Admin], "*")];
    let changes = BTreeMap::from([("root", Some(root))]);
    let ask = Ask::Change { changes, enforced: true, stale: false };
    let change = command(plain, &ask);
    assert_eq!(plain.decide(None, 1, &ask), None);
    let version = level.version().expect("a known level").to_owned();
    plain.level = level;
    vec![Command::RaiseLevel(RaiseLevel { level, version }), change]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(500))]

    #[test]
    fn a_command_is_allowed_by_the_rules_of_its_entry(
        (level, entries) in history(),
        cuts in vec(any::<bool>(), 41),
    ) {
        let mut plain = Plain::default();
        let mut streams = vec![first(&mut plain, level)];
        let mut expected = vec![vec![None; 2]];
        for (index, asks) in (2..).zip(&entries) {
            let (mut commands, mut refusals) = (Vec::new(), Vec::new());
            for (by, ask) in asks {
                let asked = command(&plain, ask);
                refusals.push(plain.decide(*by, index, ask));
                commands.push(match by {
                    Some(name) => Command::As {
                        principal: PrincipalName::new(name).expect("a valid name"),
                        command: Box::new(asked),
                    },
                    None => asked,
                });
            }
            streams.push(commands);
            expected.push(refusals);
        }
        let item = |(index, commands): (u64, &Vec<Command>)| ApplyItem {
            at: LogPoint { term: Term(1), index: LogIndex(index) },
            payload: Some(pack(1000 + index, commands)),
            membership: None,
        };
        let items: Vec<ApplyItem> = (1..).zip(&streams).map(item).collect();
        let (memory, outcomes) = apply(&items, |_| true);
        let refusal = |outcome: &Outcome| match &outcome.result {
            Err(refused @ (Refused::NotAllowed { .. }
                | Refused::AccessChanged { .. }
                | Refused::LastAdministrator)) => Some(refused.clone()),
            // Allowed, whatever the logs are like.
            Err(Refused::LogNotFound(_) | Refused::Fenced { .. } | Refused::TrimBeyondEnd { .. })
            | Ok(_) => None,
            Err(other) => panic!("{other}"),
        };
        let refused: Vec<Vec<Option<Refused>>> =
            outcomes.iter().map(|each| each.iter().map(refusal).collect()).collect();
        prop_assert_eq!(refused, expected);
        for (other, same) in [apply(&items, |_| false), apply(&items, |at| cuts[at])] {
            prop_assert_eq!(&same, &outcomes);
            prop_assert!(other == memory, "other rows");
        }
    }
}
