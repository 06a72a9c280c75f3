//! Appends that wait for all voters, and what the voters have afterwards.

use quorate_jepsen_core::ids::{Node, Stamp};
use quorate_proto::{
    admin::v1::{StatusRequest, admin_service_client::AdminServiceClient},
    v1::Ack,
};

use super::Direct;

impl Direct {
    /// Sets the level of the following appends.
    pub fn acknowledge_at(&mut self, ack: Ack) {
        self.ack = ack;
    }

    /// The last log index of each voter that answers, right after the append with this stamp was acknowledged.
    /// Empty if the voters may have changed since that append.
    pub async fn voter_logs(&self, stamp: Stamp) -> Vec<(Node, u64)> {
        let asked = self.channels.iter().map(|channel| async {
            let mut admin = AdminServiceClient::new(channel.clone());
            let status = admin.status(self.request(StatusRequest {})).await.ok()?.into_inner();
            let group = status.groups.into_iter().find(|group| group.group == stamp.group)?;
            Some((status.node_id, group))
        });
        let answers = futures::future::join_all(asked).await;
        let Some((_, leader)) = &answers[self.current] else { return Vec::new() };
        let changed = leader.members.as_ref().is_none_or(|list| list.log_index > stamp.log_index);
        if changed || leader.term != stamp.term {
            return Vec::new();
        }
        let voters = answers.iter().flatten().filter(|(node, _)| leader.voters.contains(node));
        voters.map(|(node, group)| (Node(*node), group.last_log_index)).collect()
    }
}
