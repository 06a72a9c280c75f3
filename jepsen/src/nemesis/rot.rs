//! Chooses records to damage, and then reads everything from their node to find out whether it noticed.
//!
//! That a node does not answer proves nothing. What counts is a refusal because of damage, a report of damage
//! in the node's log, or the damaged bytes in an answer.

use std::{ops::AddAssign, process::ExitStatus};

use anyhow::Result;
use quorate_jepsen_core::{
    history::Event,
    ids::Node,
    op::{Answer, Call, Claim, Identity, ReplicaLog},
};
use quorate_proto::v1::ErrorKind;
use tonic::Status;

use super::{
    processes::{release, stop, take_down},
    strike::{Effect, Strike},
    target::Target,
};
use crate::{
    direct::Failure,
    record::Recorder,
    workload::{DirectLoad, RECREATED, SHARED},
    world::{
        cluster::Cluster,
        disk::{self, Stored},
        node_api::NodeApi,
    },
};

/// How a node or RocksDB reports a damaged state in the node's log.
pub(super) const DAMAGED: [&str; 3] = [" is damaged: ", "damaged state: ", "Corruption: "];

/// The result of a search for the damage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Met {
    /// Logs that a node refused to serve because of damage, repaired, or served with damaged bytes.
    pub damaged: u64,
    /// Nodes that exited because of damage.
    pub stopped: u64,
    /// Logs without a result: no answer, or a refusal for another reason. A node that is not up counts as
    /// one.
    pub unknown: u64,
}

impl AddAssign for Met {
    fn add_assign(&mut self, other: Self) {
        self.damaged += other.damaged;
        self.stopped += other.stopped;
        self.unknown += other.unknown;
    }
}

impl Met {
    /// How often the damage was found.
    fn count(self) -> u64 {
        self.damaged + self.stopped
    }

    /// The same as text.
    fn in_words(self) -> String {
        let read = format!("{} damaged logs found by readers", self.damaged);
        let stopped = format!("{} nodes stopped because of damage", self.stopped);
        match (self.damaged, self.stopped) {
            (_, 0) => read,
            (0, _) => stopped,
            _ => format!("{read}, {stopped}"),
        }
    }
}

pub(super) async fn rot(strike: &mut Strike<'_>, target: Target) -> Result<Effect> {
    let machines = strike.aim(target).await?;
    let mut rotten = Vec::new();
    for machine in &machines {
        let stored = stop_and_choose(&strike.site, machine.number).await?;
        stored.iter().try_for_each(Stored::damage)?;
        rotten.extend(stored);
        machine.try_start()?;
    }
    let mut last = None;
    while strike.is_on().await {
        if look_again(last) {
            let met = last.insert(Met::default());
            for machine in &machines {
                *met += look(&strike.site, machine.number, &strike.world.recorder).await?;
            }
        }
    }
    take_down(strike, &machines).await?;
    // Flipping the bits again restores them.
    rotten.iter().try_for_each(Stored::damage)?;
    release(&machines)?;
    let met = last.unwrap_or_default();
    Ok(Effect { count: met.count(), what: met.in_words() })
}

/// Stops a node and chooses records in its state: about every second time in a segment, otherwise in RocksDB's files.
///
/// # Errors
/// It does not answer or stop, or has stored no record.
async fn stop_and_choose(cluster: &Cluster, node: Node) -> Result<Vec<Stored>> {
    let mut api = cluster.api(node)?;
    // A segment also has records that were refused or trimmed, which no read would find. This log is never trimmed.
    let batches = api.read_all(SHARED).await?.batches;
    let served = batches.into_iter().flat_map(|batch| batch.records).flatten().collect();
    // A snapshot moves the stored records from memory to files.
    let index = api.trigger_snapshot(0).await?;
    stop(&cluster.machine(node)).await?;
    let dir = cluster.data_dir(node);
    if index.is_multiple_of(2) {
        let large = disk::find_large_records(&dir, &served)?;
        if !large.is_empty() {
            return Ok(large);
        }
    }
    Ok(vec![disk::find_record(&dir)?])
}

/// Whether to search again after this result: yes, if the damage may be in a log without a result.
fn look_again(last: Option<Met>) -> bool {
    last.is_none_or(|met| met.count() == 0 && met.unknown > 0)
}

/// Searches for the damage on one node.
///
/// # Errors
/// Its log can't be read.
async fn look(cluster: &Cluster, node: Node, recorder: &Recorder) -> Result<Met> {
    let mut api = cluster.api(node)?;
    if api.status().await.is_ok() {
        let met = read_everything(&mut api, recorder).await;
        // A node that has served the records from another copy says so only in its log.
        let log = cluster.machine(node).output()?;
        let is_logged = DAMAGED.iter().any(|word| log.contains(word));
        return Ok(Met { damaged: met.damaged.max(is_logged.into()), ..met });
    }
    // Not up yet, or stopped.
    let Some(status) = cluster.machine(node).exited() else { return Ok(of_end(false)) };
    Ok(of_end(ended_over_damage(status, &cluster.machine(node).output()?)))
}

/// The result for a node that is not up.
fn of_end(over_damage: bool) -> Met {
    let stopped = u64::from(over_damage);
    Met { stopped, unknown: 1 - stopped, ..Met::default() }
}

/// Reads all logs from this node, for the history.
async fn read_everything(api: &mut NodeApi, recorder: &Recorder) -> Met {
    let process = recorder.process();
    let mut met = Met::default();
    for log in DirectLoad::logs() {
        let at = recorder.moment();
        match api.show_all(&log).await {
            Ok((replica, _)) if replica.incarnation.is_none() => {}
            Ok((ReplicaLog { incarnation, start_offset, next_offset, batches, .. }, stamp)) => {
                let damaged = batches.iter().flat_map(|batch| &batch.records).any(Option::is_none);
                met.damaged += u64::from(damaged);
                let from = batches.first().map_or(start_offset, |batch| batch.first_offset);
                // This name belongs to several logs, one after the other. For other logs, the pages may be
                // from different states, so no single stamp fits.
                let recreated = log == RECREATED;
                let stamp = stamp.filter(|_| recreated);
                let call = Call::Read { log, from, linearizable: false };
                let op = recorder.invoke_at(process, call, at);
                if recreated {
                    let identity = Identity { op, asked: None, answered: incarnation };
                    recorder.add(Event::Identity(identity));
                }
                recorder.answer(op, Answer::Read { batches, next_offset, stamp });
                let node = api.node();
                let (bound_ms, age_ms, served, at_least) = (None, None, None, None);
                recorder.add(Event::Claim(Claim { op, node, bound_ms, age_ms, served, at_least }));
            }
            Err(why) => {
                recorder.fault(format!("n{} does not serve {log:?}: {why:#}", api.node()));
                match is_of_damage(&why) {
                    true => met.damaged += 1,
                    false => met.unknown += 1,
                }
            }
        }
    }
    met
}

/// Whether the node refused because its data is damaged.
fn is_of_damage(why: &anyhow::Error) -> bool {
    let failure = why.downcast_ref::<Status>().map(Failure::of);
    failure.is_some_and(|failure| failure.detail.is_some() && failure.kind == ErrorKind::Corrupt)
}

/// Whether a node exited because of a damaged state, according to its log since its start.
fn ended_over_damage(status: ExitStatus, log: &str) -> bool {
    let failed = status.code().is_some_and(|code| code != 0);
    failed && DAMAGED.iter().any(|word| log.contains(word))
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt as _;

    use anyhow::Result;
    use prost::Message as _;
    use quorate_proto::v1::ErrorDetail;
    use tonic::Code;

    use super::*;

    fn refusal(kind: ErrorKind) -> anyhow::Error {
        let detail = ErrorDetail { kind: kind.into(), ..ErrorDetail::default() };
        let mut packed = tonic_types::pb::Status::default();
        packed.details.push(Default::default());
        packed.details[0].type_url = "type.googleapis.com/quorate.v1.ErrorDetail".to_owned();
        packed.details[0].value = detail.encode_to_vec();
        Status::with_details(Code::DataLoss, "", packed.encode_to_vec().into()).into()
    }

    #[test]
    fn only_a_refusal_of_the_node_reports_damage() {
        assert!(is_of_damage(&refusal(ErrorKind::Corrupt)));
        assert!(is_of_damage(&refusal(ErrorKind::Corrupt).context("reading")));
        for kind in [ErrorKind::Unavailable, ErrorKind::ShuttingDown, ErrorKind::Deadline] {
            assert!(!is_of_damage(&refusal(kind)), "{kind:?}");
        }
        assert!(!is_of_damage(&Status::data_loss("not from a node").into()));
        assert!(!is_of_damage(&Status::unavailable("connection refused").into()));
        assert!(!is_of_damage(&anyhow::anyhow!("n2 became another log meanwhile")));
    }

    #[test]
    fn the_log_of_a_stopped_node_reports_damage() {
        let log =
            "INFO serving\nERROR group 0 stopped: the state in /d is damaged: Corruption: x\n";
        let (io, software) = (ExitStatus::from_raw(74 << 8), ExitStatus::from_raw(70 << 8));
        assert!(ended_over_damage(io, log) && ended_over_damage(software, log));
        let full = "ERROR the Raft log could not be written (No space left on device)\n";
        assert!(!ended_over_damage(io, full));
        assert!(!ended_over_damage(ExitStatus::from_raw(libc::SIGKILL), log), "it was killed");
        assert!(!ended_over_damage(ExitStatus::from_raw(0), log), "it was stopped");
    }

    #[test]
    fn the_search_goes_on_until_there_is_a_result() {
        let met = |damaged, stopped, unknown| Met { damaged, stopped, unknown };
        // The number of searches, if these are their results.
        let looks = |script: &[Met]| {
            let (mut last, mut looks) = (None, 0);
            while look_again(last) && looks < script.len() {
                last = Some(script[looks]);
                looks += 1;
            }
            looks
        };
        assert_eq!(looks(&[met(0, 0, 3), met(1, 0, 2), met(1, 0, 2)]), 2, "some had no result");
        assert_eq!(looks(&[met(0, 0, 3), met(0, 0, 3), of_end(true), of_end(true)]), 3);
        assert_eq!(looks(&[of_end(false), of_end(false), met(1, 0, 0), met(1, 0, 0)]), 3);
        assert_eq!(looks(&[met(0, 0, 0); 2]), 1, "all was served, and nothing was damaged");
    }

    #[test]
    fn the_text_names_readers_and_nodes() {
        let words = |damaged, stopped| Met { damaged, stopped, unknown: 9 }.in_words();
        let (read, ended) =
            ("2 damaged logs found by readers", "1 nodes stopped because of damage");
        assert_eq!(words(0, 0), "0 damaged logs found by readers");
        assert_eq!((words(2, 0), words(0, 1)), (read.to_owned(), ended.to_owned()));
        assert_eq!(words(2, 1), format!("{read}, {ended}"));
    }

    #[tokio::test]
    async fn a_refused_connection_is_no_result() -> Result<()> {
        let dir = std::env::temp_dir().join(format!("quorate-rot-{}", std::process::id()));
        std::fs::create_dir_all(&dir)?;
        let recorder = Recorder::new(&dir, "rot", 1)?;
        // Bound but not listening, so that no other program can listen there.
        let socket = tokio::net::TcpSocket::new_v4()?;
        socket.bind("127.0.0.1:0".parse()?)?;
        let url = format!("http://{}", socket.local_addr()?);
        let mut api = NodeApi::new(quorate_jepsen_core::ids::Node(1), &url)?;
        let logs = DirectLoad::logs().len() as u64;
        let met = read_everything(&mut api, &recorder).await;
        assert_eq!(met, Met { unknown: logs, ..Met::default() });
        assert!(look_again(Some(met)), "it may come up later");
        Ok(std::fs::remove_dir_all(&dir)?)
    }
}
