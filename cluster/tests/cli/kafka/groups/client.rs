//! Requests about one group, with the retries that every client has.

use std::time::{Duration, Instant};

use bytes::Bytes;
use kafka_protocol::{
    ResponseError::{self, *},
    error::ParseResponseErrorCode as _,
    messages::{
        describe_groups_response::DescribedGroup,
        join_group_request::JoinGroupRequestProtocol,
        offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic},
        offset_fetch_request::{
            OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
        },
        sync_group_request::SyncGroupRequestAssignment,
        *,
    },
    protocol::{Request, StrBytes},
};

use crate::{
    cluster::TIMEOUT,
    kafka::harness::{Connection, text, topic},
};

/// The only topic of these tests.
pub const TOPIC: &str = "orders";
/// A consumer's metadata: version 0, and one topic.
pub const SUBSCRIPTION: &[u8] = b"\0\0\0\0\0\x01\0\x06orders";

/// A member of a group, or a tool until it joins.
pub struct Member {
    pub connection: Connection,
    pub group: GroupId,
    pub id: StrBytes,
    pub generation: i32,
}

pub fn result(code: i16) -> Result<(), ResponseError> {
    code.err().map_or(Ok(()), Err)
}

impl Member {
    pub fn new(connection: Connection, group: &str) -> Self {
        Self { connection, group: text(group).into(), id: text(""), generation: -1 }
    }

    /// The same member on another connection.
    pub fn on(&self, connection: Connection) -> Self {
        Self { connection, group: self.group.clone(), id: self.id.clone(), ..*self }
    }

    /// Repeats the request while the coordinator isn't ready.
    #[track_caller]
    pub fn call<R: Request>(
        &mut self,
        version: i16,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, ResponseError> {
        let end = Instant::now() + TIMEOUT;
        loop {
            let answer = self.connection.call(version, request);
            match result(code(&answer)) {
                Err(NotCoordinator | CoordinatorNotAvailable | CoordinatorLoadInProgress) => {}
                other => return other.map(|()| answer),
            }
            assert!(Instant::now() < end, "no coordinator within {TIMEOUT:?}");
            std::thread::sleep(Duration::from_millis(50));
        }
    }

    /// The broker id of the coordinator.
    pub fn coordinator(&mut self) -> i32 {
        let request = FindCoordinatorRequest::default().with_key(self.group.0.clone());
        self.call(3, &request, |answer| answer.error_code).unwrap().node_id.0
    }

    pub fn join_request(&self, metadata: &[u8]) -> JoinGroupRequest {
        let protocol = JoinGroupRequestProtocol::default().with_name(text("range"));
        JoinGroupRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_session_timeout_ms(600_000)
            .with_protocol_type(text("consumer"))
            .with_protocols(vec![protocol.with_metadata(Bytes::copy_from_slice(metadata))])
    }

    pub fn join(
        &mut self,
        version: i16,
        metadata: &[u8],
    ) -> Result<JoinGroupResponse, ResponseError> {
        loop {
            let failure = |code| if code == MemberIdRequired.code() { 0 } else { code };
            let request = self.join_request(metadata);
            let answer = self.call(version, &request, |answer| failure(answer.error_code))?;
            (self.id, self.generation) = (answer.member_id.clone(), answer.generation_id);
            if answer.error_code == 0 {
                return Ok(answer);
            }
        }
    }

    /// Assigns the bytes to itself, if it leads, and returns its assignment.
    pub fn sync(&mut self, version: i16, bytes: &[u8]) -> Result<Bytes, ResponseError> {
        let own = SyncGroupRequestAssignment::default().with_member_id(self.id.clone());
        let request = SyncGroupRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_generation_id(self.generation)
            .with_assignments(vec![own.with_assignment(Bytes::copy_from_slice(bytes))]);
        Ok(self.call(version, &request, |answer| answer.error_code)?.assignment)
    }

    pub fn heartbeat(&mut self, version: i16) -> Result<(), ResponseError> {
        let request = HeartbeatRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_generation_id(self.generation);
        self.call(version, &request, |answer| answer.error_code).map(drop)
    }

    pub fn leave(&mut self, version: i16) -> Result<(), ResponseError> {
        let request = LeaveGroupRequest::default().with_group_id(self.group.clone());
        let me = leave_group_request::MemberIdentity::default().with_member_id(self.id.clone());
        let request = match version {
            ..3 => request.with_member_id(self.id.clone()),
            _ => request.with_members(vec![me]),
        };
        let answer = self.call(version, &request, |answer| answer.error_code)?;
        answer.members.iter().try_for_each(|member| result(member.error_code))
    }

    /// Each offset is a partition, the offset and its metadata.
    pub fn commit_request(&self, offsets: &[(i32, i64, &str)]) -> OffsetCommitRequest {
        let partitions = offsets.iter().map(|&(index, offset, metadata)| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(index)
                .with_committed_offset(offset)
                .with_committed_metadata(Some(text(metadata)))
        });
        let topic = OffsetCommitRequestTopic::default().with_name(topic(TOPIC));
        OffsetCommitRequest::default()
            .with_group_id(self.group.clone())
            .with_member_id(self.id.clone())
            .with_generation_id_or_member_epoch(self.generation)
            .with_topics(vec![topic.with_partitions(partitions.collect())])
    }

    pub fn commit(
        &mut self,
        version: i16,
        offsets: &[(i32, i64, &str)],
    ) -> Result<(), ResponseError> {
        let first_error = |answer: &OffsetCommitResponse| {
            assert_eq!(answer.topics[0].partitions.len(), offsets.len());
            answer.topics[0].partitions.iter().map(|p| p.error_code).find(|c| *c != 0).unwrap_or(0)
        };
        self.call(version, &self.commit_request(offsets), first_error).map(drop)
    }

    /// `None`: all partitions with an offset.
    pub fn fetch_request(&self, partitions: Option<&[i32]>) -> OffsetFetchRequest {
        let topic = OffsetFetchRequestTopic::default().with_name(topic(TOPIC));
        let topics = partitions.map(|named| vec![topic.with_partition_indexes(named.to_vec())]);
        OffsetFetchRequest::default().with_group_id(self.group.clone()).with_topics(topics)
    }

    /// Its part of a request of version 8 or later.
    pub fn fetch_group(&self, version: i16, partitions: Option<&[i32]>) -> OffsetFetchRequestGroup {
        let topic = OffsetFetchRequestTopics::default().with_name(topic(TOPIC));
        let topics = partitions.map(|named| vec![topic.with_partition_indexes(named.to_vec())]);
        let group = OffsetFetchRequestGroup::default()
            .with_group_id(self.group.clone())
            .with_topics(topics);
        match version {
            ..9 => group,
            _ => group.with_member_id(Some(self.id.clone())).with_member_epoch(self.generation),
        }
    }

    pub fn fetch(
        &mut self,
        version: i16,
        partitions: Option<&[i32]>,
    ) -> Result<Vec<(i32, i64, String)>, ResponseError> {
        if version >= 8 {
            let request = OffsetFetchRequest::default()
                .with_groups(vec![self.fetch_group(version, partitions)]);
            let mut answer = self.call(version, &request, |answer| answer.groups[0].error_code)?;
            let partitions = answer.groups.remove(0).topics.into_iter().flat_map(|t| t.partitions);
            let offsets = partitions.map(|p| {
                result(p.error_code)?;
                Ok((p.partition_index, p.committed_offset, p.metadata.unwrap().to_string()))
            });
            return offsets.collect();
        }
        let first_error = |answer: &OffsetFetchResponse| {
            let codes = answer.topics.iter().flat_map(|t| &t.partitions).map(|p| p.error_code);
            codes.chain([answer.error_code]).find(|code| *code != 0).unwrap_or(0)
        };
        let answer = self.call(version, &self.fetch_request(partitions), first_error)?;
        let partitions = answer.topics.into_iter().flat_map(|topic| topic.partitions);
        let offsets = partitions
            .map(|p| (p.partition_index, p.committed_offset, p.metadata.unwrap().to_string()));
        Ok(offsets.collect())
    }

    /// The committed offset of partition 0.
    pub fn offset(&mut self) -> i64 {
        self.fetch(7, Some(&[0])).unwrap()[0].1
    }

    pub fn describe(&mut self, version: i16) -> Result<DescribedGroup, ResponseError> {
        let request = DescribeGroupsRequest::default().with_groups(vec![self.group.clone()]);
        let request = request.with_include_authorized_operations(version >= 3);
        Ok(self.call(version, &request, |answer| answer.groups[0].error_code)?.groups.remove(0))
    }

    pub fn is_listed(&mut self, version: i16) -> bool {
        let answer = self.call(version, &ListGroupsRequest::default(), |answer| answer.error_code);
        answer.unwrap().groups.iter().any(|listed| listed.group_id == self.group)
    }

    pub fn delete(&mut self, version: i16) -> Result<(), ResponseError> {
        let request = DeleteGroupsRequest::default().with_groups_names(vec![self.group.clone()]);
        self.call(version, &request, |answer| answer.results[0].error_code).map(drop)
    }

    pub fn delete_offset(&mut self, index: i32) -> Result<(), ResponseError> {
        use offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
        let partition = OffsetDeleteRequestPartition::default().with_partition_index(index);
        let topic = OffsetDeleteRequestTopic::default().with_name(topic(TOPIC));
        let request = OffsetDeleteRequest::default().with_group_id(self.group.clone());
        let request = request.with_topics(vec![topic.with_partitions(vec![partition])]);
        let code = |answer: &OffsetDeleteResponse| {
            answer.topics.first().map_or(answer.error_code, |topic| topic.partitions[0].error_code)
        };
        self.call(0, &request, code).map(drop)
    }
}
