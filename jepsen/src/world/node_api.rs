//! Requests to a single node. The SDK would route them to another one.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use quorate_jepsen_core::{
    ids::{Incarnation, Node, Offset, Stamp},
    op::{Batch, ReplicaLog},
};
use quorate_proto::{
    admin::v1::{
        AddLearnerRequest, ChangeMembersRequest, ChangePlacementRequest, DigestAtRequest,
        DigestAtResponse, GetPlacementRequest, GetPlacementResponse, MarkDigestRequest,
        MarkDigestResponse, MoveReplica, StatusRequest, StatusResponse, TransferLeaderRequest,
        TriggerSnapshotRequest, admin_service_client::AdminServiceClient,
        change_placement_request::Change,
    },
    v1::{
        Consistency, Level, OnUnmet, ReadFrom, ReadHeader, ReadRequest, ReadResponse,
        log_service_client::LogServiceClient, read_from::From,
    },
};
use tonic::transport::{Channel, Endpoint};

use crate::wire::{batch_of, header_stamp};

/// More than any answer takes on a busy machine.
pub(super) const ANSWER: Duration = Duration::from_secs(20);

/// A client for one node.
#[derive(Clone, Debug)]
pub struct NodeApi {
    node: Node,
    channel: Channel,
}

impl NodeApi {
    /// Connects at the first request.
    ///
    /// # Errors
    /// The URL is invalid.
    pub fn new(node: Node, url: &str) -> Result<Self> {
        let endpoint = Endpoint::from_shared(url.to_owned())?.timeout(ANSWER);
        Ok(Self { node, channel: endpoint.connect_lazy() })
    }

    /// The same, through this channel.
    #[must_use]
    pub fn over(node: Node, channel: Channel) -> Self {
        Self { node, channel }
    }

    #[must_use]
    pub fn node(&self) -> Node {
        self.node
    }

    fn admin(&self) -> AdminServiceClient<Channel> {
        AdminServiceClient::new(self.channel.clone())
    }

    /// The node's status, within two seconds.
    ///
    /// # Errors
    /// It does not answer.
    pub async fn status(&mut self) -> Result<StatusResponse> {
        let mut request = tonic::Request::new(StatusRequest {});
        request.set_timeout(Duration::from_secs(2));
        Ok(self.admin().status(request).await?.into_inner())
    }

    /// Places a digest marker, if the node leads.
    ///
    /// # Errors
    /// It does not lead, or does not answer.
    pub async fn mark_digest(&mut self, group: u32) -> Result<MarkDigestResponse> {
        Ok(self.admin().mark_digest(MarkDigestRequest { group }).await?.into_inner())
    }

    /// The node's digest at a marker.
    ///
    /// # Errors
    /// It did not apply the marker in time, or has dropped its digest.
    pub async fn digest_at(&mut self, group: u32, log_index: u64) -> Result<DigestAtResponse> {
        Ok(self.admin().digest_at(DigestAtRequest { group, log_index }).await?.into_inner())
    }

    /// Makes the node build a snapshot.
    ///
    /// # Errors
    /// It can't.
    pub async fn trigger_snapshot(&mut self, group: u32) -> Result<u64> {
        let request = TriggerSnapshotRequest { group };
        Ok(self.admin().trigger_snapshot(request).await?.into_inner().snapshot_index)
    }

    /// Asks a leader to transfer the leadership.
    ///
    /// # Errors
    /// It does not lead, or refuses.
    pub async fn transfer_leader(&mut self, group: u32, to: Node) -> Result<()> {
        self.admin().transfer_leader(TransferLeaderRequest { group, to: to.0 }).await?;
        Ok(())
    }

    /// Asks a leader to add a node as a learner.
    ///
    /// # Errors
    /// It does not lead, or refuses.
    pub async fn add_learner(
        &mut self,
        group: u32,
        node: Node,
        peer: &str,
        client: &str,
    ) -> Result<()> {
        let (peer_address, client_address) = (peer.to_owned(), client.to_owned());
        let request = AddLearnerRequest { group, node_id: node.0, peer_address, client_address };
        self.admin().add_learner(request).await?;
        Ok(())
    }

    /// Asks a leader to give votes to nodes and to remove one, if the list of members is still that of this
    /// log index.
    ///
    /// # Errors
    /// It does not lead, or refuses.
    pub async fn change_members(
        &mut self,
        group: u32,
        promote: &[Node],
        remove: Option<Node>,
        if_log_index: u64,
    ) -> Result<()> {
        let request = ChangeMembersRequest {
            group,
            promote: promote.iter().map(|node| node.0).collect(),
            remove: remove.iter().map(|node| node.0).collect(),
            if_log_index: Some(if_log_index),
        };
        self.admin().change_members(request).await?;
        Ok(())
    }

    /// The replicas and their moves, if the node leads group 0.
    pub async fn placement(&mut self) -> Result<GetPlacementResponse> {
        Ok(self.admin().get_placement(GetPlacementRequest {}).await?.into_inner())
    }

    /// Asks the leader of group 0 to begin a move.
    pub async fn move_replica(&mut self, request: MoveReplica) -> Result<()> {
        let change = Some(Change::MoveReplica(request));
        self.admin().change_placement(ChangePlacementRequest { change }).await?;
        Ok(())
    }

    /// Reads one record, from whatever state the node has.
    pub async fn read_one(&mut self, log: &str, offset: Offset) -> Result<(), tonic::Status> {
        let request = ReadRequest {
            log: log.to_owned(),
            from: Some(ReadFrom { from: Some(From::Offset(offset.0)) }),
            max_records: 1,
            consistency: Some(Consistency {
                level: Level::Eventual.into(),
                // With placement, a replica without a majority serves only such reads.
                on_unmet: OnUnmet::ServeAndMark.into(),
                ..Consistency::default()
            }),
            ..ReadRequest::default()
        };
        let mut client =
            LogServiceClient::new(self.channel.clone()).max_decoding_message_size(64 << 20);
        let mut stream = client.read(request).await?.into_inner();
        while stream.message().await?.is_some() {}
        Ok(())
    }

    /// Reads everything that this replica serves of a log, from its own state. A log that does not exist is
    /// empty.
    ///
    /// # Errors
    /// The stream broke, or its framing is wrong.
    pub async fn read_all(&mut self, log: &str) -> Result<ReplicaLog> {
        Ok(self.show_all(log).await?.0)
    }

    /// As [`NodeApi::read_all`], with the stamp of the last page.
    ///
    /// # Errors
    /// As there.
    pub async fn show_all(&mut self, log: &str) -> Result<(ReplicaLog, Option<Stamp>)> {
        let id = self.admin().status(StatusRequest {}).await?.into_inner().node_id;
        let mut batches = Vec::new();
        let mut last: Option<ReadHeader> = None;
        let mut from: Option<u64> = None;
        loop {
            let request = ReadRequest {
                log: log.to_owned(),
                from: from.map(|offset| ReadFrom { from: Some(From::Offset(offset)) }),
                consistency: Some(Consistency {
                    level: Level::Eventual.into(),
                    ..Consistency::default()
                }),
                ..ReadRequest::default()
            };
            let mut client =
                LogServiceClient::new(self.channel.clone()).max_decoding_message_size(64 << 20);
            let mut stream = match client.read(request).await {
                Ok(answer) => answer.into_inner(),
                Err(status) if status.code() == tonic::Code::NotFound => {
                    let none = ReplicaLog {
                        node: self.node,
                        log: log.to_owned(),
                        incarnation: None,
                        start_offset: Offset(0),
                        next_offset: Offset(0),
                        batches: Vec::new(),
                    };
                    return Ok((none, None));
                }
                Err(status) => return Err(status.into()),
            };
            let before = batches.len();
            while let Some(ReadResponse { header, batches: stored, .. }) = stream.message().await? {
                if let Some(header) = header {
                    ensure!(header.served_by == id, "answered by {}", header.served_by);
                    let was = last.as_ref().map_or(header.incarnation, |last| last.incarnation);
                    ensure!(was == header.incarnation, "{log} became another log meanwhile");
                    last = Some(header);
                }
                for batch in stored {
                    batches.push(batch_of(batch)?);
                }
            }
            let header = last.as_ref().context("a read without a header")?;
            let (start_offset, next_offset) =
                (Offset(header.start_offset), Offset(header.next_offset));
            let reached = batches.last().map_or(start_offset, Batch::next_offset);
            if reached >= next_offset || batches.len() == before {
                let stamp = header_stamp(header);
                let shown = ReplicaLog {
                    node: self.node,
                    log: log.to_owned(),
                    incarnation: Some(Incarnation(header.incarnation)),
                    start_offset,
                    next_offset,
                    batches,
                };
                return Ok((shown, Some(stamp)));
            }
            from = Some(reached.0);
        }
    }
}
