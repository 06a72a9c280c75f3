//! Read probes, calling side: one request asks a peer for the read indexes of several groups.

use std::time::Duration;

use quorate_proto::raft::v1::{self as pb, control_frame::Request, control_reply_frame::Reply};
use quorate_state_machine::types::GroupId;

use super::{
    client::{CallError, PeerClient},
    handler::{ReadIndex, ReadRefusal},
    transport::PeerAddress,
    wire::WireError,
};

/// How long the caller waits for the answer.
pub const TIMEOUT: Duration = Duration::from_secs(1);

/// How long the receiving side waits for a group's quorum. Short enough that its answer about the
/// other groups arrives in time.
pub(super) const ROUND_WITHIN: Duration = Duration::from_millis(500);

/// A peer's answer about one group.
pub type ProbeAnswer = (u32, Result<ReadIndex, ReadRefusal>);

impl PeerClient {
    /// Asks `to` for read indexes. `nonce` must be new: it distinguishes the answer from older
    /// ones.
    pub async fn probe(
        &self,
        to: &PeerAddress,
        nonce: u64,
        groups: Vec<u32>,
        timeout: Duration,
    ) -> Result<Vec<ProbeAnswer>, CallError> {
        let requested = groups.clone();
        let request = Request::ReadProbe(pb::ReadProbe { nonce, groups });
        let reply = match self.control(to, GroupId(0).into(), request, timeout).await? {
            Reply::ReadProbe(reply) if reply.nonce == nonce => reply,
            Reply::ReadProbe(_) => {
                return Err(self.malformed(to, WireError::Missing("ReadProbeReply.nonce")));
            }
            _ => return Err(self.malformed(to, WireError::Missing("ReadProbeReply"))),
        };
        Ok(reply
            .groups
            .into_iter()
            .filter(|answer| requested.contains(&answer.group))
            .map(|answer| {
                let result = if answer.refused.is_empty() {
                    Ok(ReadIndex { term: answer.term, read_index: answer.read_index })
                } else {
                    let leader = (answer.leader != 0).then_some(answer.leader);
                    Err(ReadRefusal { message: answer.refused, leader })
                };
                (answer.group, result)
            })
            .collect())
    }
}
