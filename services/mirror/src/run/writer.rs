//! One lane's requests to the groups of the target.

use futures::future::try_join_all;
use quorate_client::copy::{Copier, CopyRequest, HistoryPoint, MirrorLogs};

use super::Runs;
use crate::{Result, packer::Request, site::Site};

/// After an error, the lane's sequences are in doubt: start a new run.
pub(crate) struct Writer {
    /// For each group, its stream and the head of its last request.
    groups: Vec<(Copier, MirrorLogs)>,
}

impl Writer {
    pub fn new(target: &Site, runs: &Runs, lane: u32) -> Self {
        let group = |group| {
            let (link, run) = (target.name.clone(), runs.get(&group).map_or(0, |ours| ours.run));
            (target.client.copier(), MirrorLogs { link, run, lane, ..MirrorLogs::default() })
        };
        Self { groups: (0..target.groups).map(group).collect() }
    }

    /// Later requests have changes from this point of the source's history.
    pub fn set_history(&mut self, point: HistoryPoint) {
        self.groups.iter_mut().for_each(|(_, head)| head.history = Some(point));
    }

    /// Waits only while a group has too many unanswered requests.
    pub async fn send(&mut self, requests: Vec<Request>, epoch_floor: u64) -> Result<()> {
        let mut queues = vec![Vec::new(); self.groups.len()];
        for (group, logs) in requests {
            let (_, head) = &mut self.groups[group as usize];
            head.sequence += 1;
            let mirror = Some(MirrorLogs { epoch_floor, logs, ..head.clone() });
            queues[group as usize].push(CopyRequest { logs: Vec::new(), mirror });
        }
        let mut sends = Vec::new();
        for ((copier, _), queue) in self.groups.iter_mut().zip(queues) {
            sends.push(async move {
                for request in queue {
                    copier.send(request).await?;
                }
                Ok::<(), quorate_client::Error>(())
            });
        }
        try_join_all(sends).await?;
        Ok(())
    }

    /// Waits until all requests have taken effect. Returns, for each group, an entry by which they had.
    pub async fn flush(&mut self) -> Result<Vec<u64>> {
        let flushes: Vec<_> = self.groups.iter_mut().map(|(copier, _)| copier.flush()).collect();
        try_join_all(flushes).await?;
        Ok(self.groups.iter().map(|(copier, _)| copier.log_index()).collect())
    }
}
