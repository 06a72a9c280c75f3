//! The answer to Fetch, versions 4 to 18. The encoder of `kafka_protocol` would copy all records into one buffer.

use bytes::{BufMut, Bytes, BytesMut};
use prost::encoding::encode_varint;

use super::news::{IDS_SINCE, PartitionName};
use crate::{metrics::HasErrors, wire::Outgoing};

/// Copying smaller batches costs less than handing them to the socket one by one.
const COPIED_BELOW: usize = 4096;

/// From this version on, lengths are varints, and each structure ends with its tagged fields.
const FLEXIBLE_FROM: i16 = 12;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Watermarks {
    pub start: i64,
    pub end: i64,
}

impl Watermarks {
    /// For a partition with an error.
    pub const UNKNOWN: Self = Self { start: -1, end: -1 };
}

pub(super) struct Part {
    pub name: PartitionName,
    pub error_code: i16,
    pub watermarks: Watermarks,
    /// The broker from which the client should fetch this partition instead.
    pub preferred_replica: Option<i32>,
    pub batches: Vec<Bytes>,
}

pub(crate) struct Response {
    pub(super) error_code: i16,
    pub(super) session_id: i32,
    pub(super) parts: Vec<Part>,
}

impl HasErrors for Response {
    fn first_error(&self) -> Option<i16> {
        let of_parts = self.parts.iter().map(|part| part.error_code);
        std::iter::once(self.error_code).chain(of_parts).find(|code| *code != 0)
    }
}

impl Response {
    /// The whole frame.
    pub fn encode(&self, version: i16, correlation_id: i32) -> Outgoing {
        let batches = self.parts.iter().flat_map(|part| &part.batches);
        let copied: usize = batches.map(Bytes::len).filter(|bytes| *bytes < COPIED_BELOW).sum();
        let buffer = BytesMut::with_capacity(copied + 48 * self.parts.len() + 320);
        // The first piece is the frame's length.
        let mut out = Encoder { version, buffer, pieces: vec![Bytes::new()] };
        out.buffer.put_i32(correlation_id);
        out.end_structure();
        let throttle_time_ms = 0;
        out.buffer.put_i32(throttle_time_ms);
        if version >= 7 {
            out.buffer.put_i16(self.error_code);
            out.buffer.put_i32(self.session_id);
        }
        let topics = || self.parts.chunk_by(|one, next| one.name.topic == next.name.topic);
        out.length(topics().count());
        for parts in topics() {
            let topic = &parts[0].name.topic;
            match version >= IDS_SINCE {
                true => out.buffer.put_slice(topic.id().as_bytes()),
                false => out.text(topic.name()),
            }
            out.length(parts.len());
            parts.iter().for_each(|part| out.part(part));
            out.end_structure();
        }
        out.end_structure();

        let Encoder { buffer, mut pieces, .. } = out;
        pieces.push(buffer.freeze());
        let length: usize = pieces.iter().map(Bytes::len).sum();
        let length = i32::try_from(length).expect("requests, sessions and records are bounded");
        pieces[0] = Bytes::copy_from_slice(&length.to_be_bytes());
        Outgoing { pieces, has_records: self.parts.iter().any(|part| !part.batches.is_empty()) }
    }
}

struct Encoder {
    version: i16,
    pieces: Vec<Bytes>,
    /// What follows the pieces.
    buffer: BytesMut,
}

impl Encoder {
    fn part(&mut self, part: &Part) {
        self.buffer.put_i32(part.name.index);
        self.buffer.put_i16(part.error_code);
        self.buffer.put_i64(part.watermarks.end);
        let last_stable_offset = part.watermarks.end;
        self.buffer.put_i64(last_stable_offset);
        if self.version >= 5 {
            self.buffer.put_i64(part.watermarks.start);
        }
        let aborted_transactions = 0;
        self.length(aborted_transactions);
        if self.version >= 11 {
            self.buffer.put_i32(part.preferred_replica.unwrap_or(-1));
        }
        // Never null, which librdkafka can't parse.
        self.length(part.batches.iter().map(Bytes::len).sum());
        for batch in &part.batches {
            if batch.len() < COPIED_BELOW {
                self.buffer.put_slice(batch);
            } else {
                self.pieces.extend([self.buffer.split().freeze(), batch.clone()]);
            }
        }
        self.end_structure();
    }

    fn length(&mut self, length: usize) {
        match self.version >= FLEXIBLE_FROM {
            true => encode_varint(length as u64 + 1, &mut self.buffer),
            false => self.buffer.put_i32(length as i32),
        }
    }

    fn text(&mut self, text: &str) {
        match self.version >= FLEXIBLE_FROM {
            true => self.length(text.len()),
            false => self.buffer.put_i16(text.len() as i16),
        }
        self.buffer.put_slice(text.as_bytes());
    }

    fn end_structure(&mut self) {
        if self.version >= FLEXIBLE_FROM {
            let tagged_fields = 0;
            self.buffer.put_u8(tagged_fields);
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Buf;
    use kafka_protocol::{
        messages::{FetchResponse, ResponseHeader},
        protocol::{Decodable, HeaderVersion},
    };
    use proptest::{collection::vec, prelude::*};

    use super::*;
    use crate::fetch::news::TopicKey;

    fn key(topic: usize, version: i16) -> TopicKey {
        match version >= IDS_SINCE {
            true => TopicKey::Id(uuid::Uuid::from_u128(topic as u128)),
            false => TopicKey::Name("t".repeat(100 * topic).into()),
        }
    }

    proptest! {
        #[test]
        fn an_independent_decoder_reads_every_version(
            version in 4..=18_i16,
            shapes in vec((1..3_usize, 0..4_i16, vec(1..2 * COPIED_BELOW, 0..4)), 0..6),
        ) {
            let parts = shapes.into_iter().zip(0_i32..).map(|((topic, error_code, sizes), index)| Part {
                name: PartitionName { topic: key(topic, version), index },
                error_code,
                watermarks: Watermarks { start: 3, end: 9 },
                preferred_replica: (index % 2 == 1).then_some(index),
                batches: sizes.into_iter().map(|size| vec![size as u8; size].into()).collect(),
            });
            let sent = Response { error_code: 0, session_id: 77, parts: parts.collect() };
            let mut frame = Bytes::from(sent.encode(version, 5).pieces.concat());
            let length = frame.get_i32() as usize;
            assert_eq!(length, frame.len());
            let header = ResponseHeader::decode(&mut frame, FetchResponse::header_version(version));
            assert_eq!(header.unwrap().correlation_id, 5);
            let received = FetchResponse::decode(&mut frame, version).unwrap();
            assert!(frame.is_empty());
            assert_eq!(received.session_id, if version >= 7 { 77 } else { 0 });
            let mut parts = sent.parts.iter();
            for topic in &received.responses {
                for data in &topic.partitions {
                    let part = parts.next().unwrap();
                    assert_eq!(TopicKey::of(&topic.topic, topic.topic_id), part.name.topic);
                    assert_eq!(data.partition_index, part.name.index);
                    assert_eq!(data.error_code, part.error_code);
                    assert_eq!((data.high_watermark, data.last_stable_offset), (9, 9));
                    assert_eq!(data.log_start_offset, if version >= 5 { 3 } else { -1 });
                    let preferred = part.preferred_replica.filter(|_| version >= 11);
                    assert_eq!(data.preferred_read_replica.0, preferred.unwrap_or(-1));
                    assert_eq!(data.records, Some(Bytes::from(part.batches.concat())));
                }
            }
            assert!(parts.next().is_none());
        }
    }
}
