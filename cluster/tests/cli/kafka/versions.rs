//! The versions that the crate `kafka_protocol` lacks, byte by byte.

use bytes::{BufMut, Bytes};
use kafka_protocol::messages::ApiKey;

use super::harness::{Connection, Gateway};
use crate::cluster::Cluster;

/// A part of a message in a version without compact lengths.
#[derive(Clone, Copy)]
pub enum Part<'a> {
    I8(i8),
    I16(i16),
    I32(i32),
    I64(i64),
    Text(&'a str),
    Null,
    Raw(&'a [u8]),
}

use Part::*;

pub fn bytes(parts: &[Part<'_>]) -> Bytes {
    let mut out = Vec::new();
    for part in parts {
        match *part {
            I8(number) => out.put_i8(number),
            I16(number) => out.put_i16(number),
            I32(number) => out.put_i32(number),
            I64(number) => out.put_i64(number),
            Text(text) => out.extend(bytes(&[I16(text.len() as i16), Raw(text.as_bytes())])),
            Null => out.put_i16(-1),
            Raw(bytes) => out.extend(bytes),
        }
    }
    out.into()
}

/// Returns what follows the answer's correlation id.
#[track_caller]
pub fn ask(connection: &mut Connection, key: ApiKey, version: i16, body: &[Part<'_>]) -> Bytes {
    let header = bytes(&[I16(key as i16), I16(version), I32(7), Null]);
    connection.send_frame(&[header, bytes(body)].concat());
    connection.receive_frame().expect("an answer").slice(4..)
}

#[test]
fn the_oldest_and_the_newest_versions_are_answered() {
    let cluster = Cluster::of(1);
    let gateway = Gateway::start(&cluster, &[]);
    let connection = &mut gateway.connect();
    let mut check = |key, version, request: &[Part<'_>], expected: &[Part<'_>]| {
        assert_eq!(ask(connection, key, version, request), bytes(expected), "{key:?} {version}");
    };
    let (one, none, t) = (I32(1), I32(0), Text("t"));

    let topic = bytes(&[one, t, I32(1), I16(1), none, one, Text("retention.ms"), Text("9999999")]);
    let validate = [Raw(&topic), I32(0), I8(1)];
    check(ApiKey::CreateTopics, 1, &validate, &[one, t, I16(0), Null]);
    check(ApiKey::CreateTopics, 0, &validate[..2], &[one, t, I16(0)]);
    check(ApiKey::CreateTopics, 0, &validate[..2], &[one, t, I16(36)]);

    for (name, value, is_default) in [("retention.ms", "9999999", 0), ("retention.bytes", "-1", 1)]
    {
        let setting = bytes(&[Text(name), Text(value), I8(0), I8(is_default), I8(0)]);
        let expected = [I32(0), one, I16(0), Null, I8(2), t, one, Raw(&setting)];
        check(ApiKey::DescribeConfigs, 0, &[one, I8(2), t, one, Text(name)], &expected);
    }

    assert!(cluster.quorate_with(&["append", "t"], b"a\nb\n").status.success());
    let partition = bytes(&[one, t, one, I32(0)]);
    let list = |time| [I32(-1), Raw(&partition), I64(time), one];
    check(ApiKey::ListOffsets, 0, &list(-1), &[Raw(&partition), I16(0), one, I64(2)]);
    check(ApiKey::ListOffsets, 0, &list(i64::MAX), &[Raw(&partition), I16(0), none]);

    let (epoch, end) = ([Raw(&partition), I32(0)], bytes(&[one, t, one, I16(0), I32(0)]));
    check(ApiKey::OffsetForLeaderEpoch, 0, &epoch, &[Raw(&end), I64(2)]);
    check(ApiKey::OffsetForLeaderEpoch, 1, &epoch, &[Raw(&end), I32(0), I64(2)]);

    // Nothing is in an archive, so no offset is about to be uploaded.
    let (partition, ends) = (Raw(b"\x02\x02t\x02\0\0\0\0"), Raw(&[0, 0]));
    let pending = [I8(0), I32(-1), I8(0), partition, I32(-1), I64(-6), ends, I32(1000), I8(0)];
    let no_offset = [I8(0), I32(0), partition, I16(0), I64(-1), I64(-1), I32(-1), ends, I8(0)];
    check(ApiKey::ListOffsets, 11, &pending, &no_offset);
    check(ApiKey::DeleteTopics, 0, &[one, t, I32(0)], &[one, t, I16(0)]);

    let software = Raw(b"\0\x02a\x021");
    let fourth = ask(connection, ApiKey::ApiVersions, 4, &[software, I8(0)]);
    assert_eq!(fourth[..2], [0, 0]);
    assert_eq!(ask(connection, ApiKey::ApiVersions, 5, &[software, I8(0), I32(-1), I8(0)]), fourth);
}
