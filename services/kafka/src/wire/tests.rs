//! The layouts agree with the decoder that they protect.

use bytes::{BufMut, Bytes};
use kafka_protocol::{messages::*, protocol::Decodable};
use proptest::prelude::*;
use rand::{Rng, SeedableRng, rngs::StdRng};

use super::{
    Request,
    apis::{APIS, Api, api_versions},
    layout::{Field, MAX_ELEMENTS, PRESENT, UUID},
};

/// Writes a random request from a layout.
struct Writer {
    out: Vec<u8>,
    random: StdRng,
    version: i16,
    compact: bool,
}

impl Writer {
    fn length(&mut self, width: usize) -> usize {
        let length = self.random.random_range(0..4u8);
        match self.compact {
            true => self.out.put_u8(length + 1),
            false => self.out.put_uint(length.into(), width),
        }
        length.into()
    }

    fn field(&mut self, field: &Field) {
        let length = match *field {
            Field::Fixed(length) => length,
            Field::Preset(bytes) => bytes.len(),
            Field::NameOrId(first) if self.version >= first => return self.field(&UUID),
            Field::Text | Field::NameOrId(_) => self.length(2),
            Field::Blob => self.length(4),
            Field::Values(element) => return (0..self.length(4)).for_each(|_| self.field(element)),
            Field::Structs(fields) => {
                return (0..self.length(4)).for_each(|_| self.structure(fields));
            }
            Field::Struct(fields) => return self.structure(fields),
            Field::Optional(_) if self.random.random() => return self.out.put_i8(-1),
            Field::Optional(fields) => {
                self.out.put_u8(PRESENT);
                return self.structure(fields);
            }
            Field::Rewritten(..) => panic!("only answers are rewritten"),
            Field::Since(first, field) if self.version >= first => return self.field(field),
            Field::Until(last, field) if self.version <= last => return self.field(field),
            Field::Since(..) | Field::Until(..) | Field::Tagged(..) => 0,
        };
        self.out.put_bytes(1, length);
    }

    fn structure(&mut self, fields: &[Field]) {
        fields.iter().for_each(|field| self.field(field));
        if !self.compact {
            return;
        }
        if self.random.random() {
            return self.out.put_u8(0);
        }
        let count_at = self.out.len();
        self.out.put_u8(1);
        for field in fields {
            if let Some(Field::Tagged(tag, field)) = field.in_version(self.version) {
                self.out[count_at] += 1;
                self.out.put_slice(&[*tag as u8, 0]);
                let start = self.out.len();
                self.field(field);
                self.out[start - 1] = (self.out.len() - start) as u8;
            }
        }
        self.out.put_slice(&[77, 2, 0xff, 0xff]);
    }
}

fn random_request(api: &Api, version: i16, seed: u64) -> Vec<u8> {
    let out = [(api.key as i16).to_be_bytes(), version.to_be_bytes(), [0, 0], [0, 7]].concat();
    let mut writer = Writer { out, random: StdRng::seed_from_u64(seed), version, compact: false };
    writer.field(&Field::Text);
    writer.compact = api.key.request_header_version(version) >= 2;
    writer.structure(&[]);
    writer.structure(api.fields);
    writer.out
}

/// Decodes with the crate, and returns how many bytes are left.
fn left_by_decoder(request: &Request) -> Option<usize> {
    macro_rules! decode {
        ($input:ident in $version:ident: $($key:ident $message:ident)+) => {
            match request.key {
                $(ApiKey::$key => $message::decode(&mut $input, $version).is_ok(),)+
                other => panic!("{other:?} is offered, and not tested"),
            }
        };
    }
    let mut input = request.frame.clone();
    RequestHeader::decode(&mut input, request.key.request_header_version(request.version)).ok()?;
    let (mut input, version) = request.for_decoder(input);
    let decoded = decode! { input in version:
        DescribeTopicPartitions DescribeTopicPartitionsRequest DescribeLogDirs DescribeLogDirsRequest
        AlterReplicaLogDirs AlterReplicaLogDirsRequest ElectLeaders ElectLeadersRequest
        ListPartitionReassignments ListPartitionReassignmentsRequest
        AlterPartitionReassignments AlterPartitionReassignmentsRequest
        DescribeCluster DescribeClusterRequest DescribeQuorum DescribeQuorumRequest
        ListConfigResources ListConfigResourcesRequest UpdateFeatures UpdateFeaturesRequest
        UnregisterBroker UnregisterBrokerRequest DescribeAcls DescribeAclsRequest
        CreateAcls CreateAclsRequest DeleteAcls DeleteAclsRequest
        DescribeClientQuotas DescribeClientQuotasRequest AlterClientQuotas AlterClientQuotasRequest
        DescribeUserScramCredentials DescribeUserScramCredentialsRequest
        AlterUserScramCredentials AlterUserScramCredentialsRequest
        ApiVersions ApiVersionsRequest Metadata MetadataRequest SaslHandshake SaslHandshakeRequest
        SaslAuthenticate SaslAuthenticateRequest Produce ProduceRequest InitProducerId InitProducerIdRequest
        Fetch FetchRequest ListOffsets ListOffsetsRequest OffsetForLeaderEpoch OffsetForLeaderEpochRequest
        FindCoordinator FindCoordinatorRequest JoinGroup JoinGroupRequest SyncGroup SyncGroupRequest
        Heartbeat HeartbeatRequest LeaveGroup LeaveGroupRequest OffsetCommit OffsetCommitRequest
        OffsetFetch OffsetFetchRequest OffsetDelete OffsetDeleteRequest ListGroups ListGroupsRequest
        DescribeGroups DescribeGroupsRequest DeleteGroups DeleteGroupsRequest CreateTopics CreateTopicsRequest
        ConsumerGroupHeartbeat ConsumerGroupHeartbeatRequest ConsumerGroupDescribe ConsumerGroupDescribeRequest
        AddPartitionsToTxn AddPartitionsToTxnRequest AddOffsetsToTxn AddOffsetsToTxnRequest
        TxnOffsetCommit TxnOffsetCommitRequest EndTxn EndTxnRequest ListTransactions ListTransactionsRequest
        DescribeTransactions DescribeTransactionsRequest DescribeProducers DescribeProducersRequest
        DeleteTopics DeleteTopicsRequest CreatePartitions CreatePartitionsRequest
        DeleteRecords DeleteRecordsRequest DescribeConfigs DescribeConfigsRequest
        AlterConfigs AlterConfigsRequest IncrementalAlterConfigs IncrementalAlterConfigsRequest
    };
    decoded.then_some(input.len())
}

fn every_version() -> impl Iterator<Item = (&'static Api, i16)> {
    APIS.iter().flat_map(|api| api.served.clone().map(move |version| (api, version)))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn the_decoder_reads_exactly_what_a_layout_describes(seed: u64) {
        for (api, version) in every_version() {
            let frame = Bytes::from(random_request(api, version, seed));
            let request = Request::check(frame.clone()).unwrap();
            prop_assert_eq!(left_by_decoder(&request), Some(0), "{:?} {}", api.key, version);
            for end in [frame.len() - 1, seed as usize % frame.len()] {
                prop_assert!(Request::check(frame.slice(..end)).is_err());
            }
        }
    }

    /// If a huge length got through, the decoder would fail to allocate, and abort this test.
    #[test]
    fn a_damaged_request_is_refused_or_decoded_within_bounds(
        seed: u64,
        damage in prop::collection::vec((any::<usize>(), prop_oneof![Just(0x7f), Just(0xff), any::<u8>()]), 1..6),
    ) {
        for (api, version) in every_version() {
            let mut frame = random_request(api, version, seed);
            let length = frame.len();
            damage.iter().for_each(|(at, byte)| frame[8 + at % (length - 8)] = *byte);
            if let Ok(request) = Request::check(frame.into()) {
                prop_assert!(request.decoded_bytes <= 256 * length);
                // What the decoder leaves is not a part of the request for the check either.
                if let Some(left) = left_by_decoder(&request) {
                    prop_assert!(Request::check(request.frame.slice(..length - left)).is_ok());
                }
            }
        }
    }
}

/// The crate decodes only the tags that a layout names. Others it keeps as bytes, or refuses.
#[test]
fn every_tagged_field_that_the_decoder_reads_is_in_a_layout() {
    for (api, version) in every_version() {
        for (seed, tag) in (0..32).flat_map(|seed| (0..4).map(move |tag| (seed, tag))) {
            let mut frame = random_request(api, version, seed);
            let unknown = |at: &usize| frame[*at..].starts_with(&[77, 2, 0xff, 0xff]);
            let places: Vec<usize> = (8..frame.len()).filter(unknown).collect();
            for at in places {
                // As a text, an array or a structure, this value is shorter than its size.
                frame[at..at + 4].copy_from_slice(&[tag, 2, 0, 0]);
                if let Ok(request) = Request::check(frame.clone().into()) {
                    let left = left_by_decoder(&request);
                    assert!(matches!(left, None | Some(0)), "{:?} {version} tag {tag}", api.key);
                }
                frame[at..at + 4].copy_from_slice(&[77, 2, 0xff, 0xff]);
            }
        }
    }
}

#[test]
fn arrays_must_have_their_elements_and_not_too_many() {
    let metadata = |claimed: usize, present: usize| {
        let mut frame = vec![0, 3, 0, 1, 0, 0, 0, 7, 0, 0];
        frame.put_u32(claimed as u32);
        frame.put_bytes(0, 2 * present);
        Request::check(frame.into()).map_err(|why| why.to_string())
    };
    assert!(metadata(MAX_ELEMENTS, MAX_ELEMENTS).is_ok());
    assert!(metadata(1000, 999).unwrap_err().contains("claims more bytes than it has"));
    assert!(metadata(i32::MAX as usize, 0).unwrap_err().contains("more than 100000"));
    assert!(metadata(MAX_ELEMENTS + 1, MAX_ELEMENTS + 1).is_err());
}

#[test]
fn a_newer_api_versions_request_gets_error_35_in_version_0() {
    let request = Request::check(Bytes::from_static(&[0, 18, 0, 99, 0, 0, 0, 7, 0xff])).unwrap();
    let mut answer = api_versions(&request).unwrap().slice(4..);
    assert_eq!(ResponseHeader::decode(&mut answer, 0).unwrap().correlation_id, 7);
    let decoded = ApiVersionsResponse::decode(&mut answer, 0).unwrap();
    assert_eq!((decoded.error_code, decoded.api_keys.len(), answer.len()), (35, APIS.len(), 0));
}
