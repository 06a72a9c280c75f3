//! What probes ask a running node, and how its answers are worded.

use std::{fmt, time::Duration};

use serde::Serialize;

use quorate_proto::admin::v1::LinkStatus;
use quorate_state_machine::types::{GroupId, Term};

use crate::member::NodeId;

/// The state of a node, for probes. Called on the event loop: an implementation answers from memory
/// and does not block.
pub trait Health: Send + Sync + 'static {
    /// Why this node is not ready, as far as it knows without asking its leaders.
    fn not_ready(&self) -> Vec<NotReady>;
    /// All reasons; empty when it is ready. May wait briefly for proof that it has caught up.
    fn check_ready(&self) -> impl Future<Output = Vec<NotReady>> + Send {
        std::future::ready(self.not_ready())
    }
    /// The number of groups that this node has to serve.
    fn own_groups(&self) -> usize {
        self.leaders().len()
    }
    /// Its groups that have lost their majority, provided that it serves another group.
    fn missing_groups(&self) -> Vec<GroupId> {
        Vec::new()
    }
    /// How far this replica lags in each group. Where the last proof is older than `bound`, it asks
    /// for a new one and waits for it briefly.
    fn lags(&self, bound: Duration) -> impl Future<Output = Vec<GroupLag>> + Send;
    /// The same, and the worst lag during probation. The node checks itself for a while from then
    /// on.
    fn probation(&self, bound: Duration) -> impl Future<Output = Vec<GroupLag>> + Send;
    /// The links to other sites, with a row for each of this node's groups.
    ///
    /// # Errors
    /// Why they can't be read.
    fn link_rows(&self) -> Result<Vec<LinkStatus>, String> {
        Ok(Vec::new())
    }
    /// The leader of each group, as far as this node knows.
    fn leaders(&self) -> Vec<GroupLeader>;
    /// What the status page shows, as JSON: the whole cluster. Of the last 15 minutes only what came after
    /// `since_ms`, milliseconds since the Unix epoch.
    fn overview(&self, since_ms: Option<u64>) -> impl Future<Output = String> + Send;
    /// The alarms of the whole cluster, the most urgent first.
    fn alarms(&self) -> impl Future<Output = Vec<ShownAlarm>> + Send;
}

/// An alarm as people and programs see it.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct ShownAlarm {
    /// A stable name.
    pub name: String,
    /// `critical` or `warning`.
    pub level: &'static str,
    /// Milliseconds since the Unix epoch.
    pub since_ms: u64,
    /// The affected node, if any.
    pub node: Option<NodeId>,
    /// The affected group, if any.
    pub group: Option<u32>,
    /// What is wrong.
    pub text: String,
    /// What to do.
    pub action: String,
}

/// One reason why a node is not ready.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotReady {
    /// The group that is not ready; `None` if the whole node is not.
    pub group: Option<GroupId>,
    /// For the operator.
    pub why: String,
}

impl fmt::Display for NotReady {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.group {
            Some(group) => write!(f, "group {group}: {}", self.why),
            None => f.write_str(&self.why),
        }
    }
}

/// How far a replica lags in a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupLag {
    pub group: GroupId,
    /// Now; `None`: nothing was proven since the start.
    pub now: Option<Duration>,
    /// The worst during probation; `None`: it was unknown at some time, or nobody asked.
    pub worst: Option<Duration>,
}

impl GroupLag {
    /// Checks that the lag is within the bound now.
    ///
    /// # Errors
    /// Why it is not.
    pub fn within(&self, bound: Duration) -> Result<(), String> {
        match self.now {
            Some(lag) if lag <= bound => Ok(()),
            Some(lag) => Err(format!("lags by up to {}", over(lag, bound))),
            None => Err("its lag is unknown: nothing was proven since the node started".to_owned()),
        }
    }

    /// Checks that the lag is within the bound now, and was during the whole probation.
    ///
    /// # Errors
    /// Why it is not.
    pub fn proven(&self, bound: Duration) -> Result<(), String> {
        self.within(bound)?;
        match self.worst {
            Some(worst) if worst <= bound => Ok(()),
            Some(worst) => {
                Err(format!("is on probation: it recently lagged by up to {}", over(worst, bound)))
            }
            None => {
                Err("is on probation: the node has just started or was stopped, or has not been \
                         probed recently; ask again"
                    .to_owned())
            }
        }
    }
}

fn over(lag: Duration, bound: Duration) -> String {
    format!("{} ms; the limit is {} ms", lag.as_millis(), bound.as_millis())
}

/// The leader of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupLeader {
    pub group: GroupId,
    /// The term this node is in.
    pub term: Term,
    /// The leader's node id and client address; `None` when this node knows none.
    pub leader: Option<(NodeId, String)>,
    /// This node leads, with a fresh quorum acknowledgement.
    pub leads_here: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_proves_itself_before_it_serves_again() {
        let ms = Duration::from_millis;
        let lag = |now, worst| GroupLag { group: GroupId(0), now, worst };
        let no = |why: &str| Err(why.to_owned());
        let cases = [
            (lag(Some(ms(500)), Some(ms(500))), Ok(()), Ok(())),
            (
                lag(Some(ms(501)), Some(ms(501))),
                no("lags by up to 501 ms; the limit is 500 ms"),
                no("lags by up to 501 ms; the limit is 500 ms"),
            ),
            (
                lag(Some(ms(20)), Some(ms(900))),
                Ok(()),
                no("is on probation: it recently lagged by up to 900 ms; the limit is 500 ms"),
            ),
            (
                lag(Some(ms(20)), None),
                Ok(()),
                no("is on probation: the node has just started or was stopped, or has not been \
                     probed recently; ask again"),
            ),
            (
                lag(None, None),
                no("its lag is unknown: nothing was proven since the node started"),
                no("its lag is unknown: nothing was proven since the node started"),
            ),
        ];
        for (lag, within, proven) in cases {
            assert_eq!(lag.within(ms(500)), within, "{lag:?}");
            assert_eq!(lag.proven(ms(500)), proven, "{lag:?}");
        }
    }
}
