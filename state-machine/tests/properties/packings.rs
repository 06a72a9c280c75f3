//! No outcome and no read depends on how batches are packed.

use proptest::prelude::*;
use quorate_packing::kafka;
use quorate_state_machine::{
    apply::ApplyItem,
    batch::{self, Body},
    command::{Command, RaiseLevel, SetRetention},
    level::FormatLevel,
    memory::Memory,
    read::{CheckPosition, StoredBatch},
    retention::{OnFull, Retention},
    types::{Batch, LogName},
};

use super::{
    replicas::apply,
    stream::{Resolved, Resolver, entries, pack},
};

#[derive(Clone, Copy, Debug)]
enum Form {
    Plain,
    Zstd,
    Kafka,
}

/// A compressible batch that stands for `small`.
fn enlarged(small: &Batch, form: Form) -> Batch {
    let records = batch::records(small.body.as_plain().unwrap());
    let values: Vec<Vec<u8>> = records.map(|record| record.unwrap().value.repeat(2100)).collect();
    let values: Vec<&[u8]> = values.iter().map(Vec::as_slice).collect();
    let sent = kafka::sample(&values, i64::from(small.crc32c % 100));
    let plain = sent.unpack().unwrap();
    let batch = Batch::validate(plain.clone(), None).unwrap();
    match form {
        Form::Plain => batch,
        Form::Zstd => batch.packed_as(quorate_packing::pack(&plain).unwrap()),
        Form::Kafka => batch.packed_as(sent),
    }
}

/// The stream with batches that take `forms` in turn. Its first commands raise the format level.
fn items(stream: &[Resolved], forms: &[Form]) -> Vec<ApplyItem> {
    let retention = Some(Retention {
        max_bytes: Some(200_000),
        on_full: OnFull::RefuseAppends,
        ..Retention::default()
    });
    let limit = SetRetention { name: LogName::new("a").unwrap(), retention, incarnation: None };
    let mut raise = Some(RaiseLevel { level: FormatLevel::V0_9, version: "0.9.0".to_owned() });
    let mut forms = forms.iter().copied().cycle();
    let mut items = Vec::new();
    for resolved in stream {
        let mut item = resolved.item.clone();
        if let Some(mut commands) = resolved.commands.clone() {
            if let Some(raise) = raise.take() {
                commands.push(raise.into());
            } else {
                for command in &mut commands {
                    let Command::Append(parts) = command else { continue };
                    for part in parts {
                        part.batch = enlarged(&part.batch, forms.next().unwrap());
                    }
                }
                commands.push(limit.clone().into());
            }
            item.payload = Some(pack(resolved.timestamp, &commands));
        }
        items.push(item);
    }
    items
}

fn assert_same_reads(plain: &Memory, packed: &Memory) {
    let plain = plain.reader().unwrap();
    let packed = packed.reader().unwrap();
    let logs = plain.list("", None, usize::MAX).unwrap();
    assert_eq!(logs, packed.list("", None, usize::MAX).unwrap());
    let unpack =
        |batch: StoredBatch| StoredBatch { body: Body::Plain(batch.plain().unwrap()), ..batch };
    for log in &logs {
        let of = log.incarnation;
        let from = log.start_offset;
        let to = log.next_offset;
        for max_bytes in [0, 30_000, usize::MAX] {
            let found = packed.batches(of, from, to, max_bytes).unwrap();
            assert!(
                found.into_iter().map(unpack).eq(plain.batches(of, from, to, max_bytes).unwrap())
            );
            assert_eq!(
                packed.checksums(of, from, to, max_bytes),
                plain.checksums(of, from, to, max_bytes)
            );
        }
        for time_ms in [0, 50, 95] {
            assert_eq!(
                packed.offset_for_record_time(log, time_ms),
                plain.offset_for_record_time(log, time_ms)
            );
        }
    }
    let mut position = CheckPosition::Start;
    while position != CheckPosition::Done {
        assert_eq!(packed.check(&mut position, 1 << 20).unwrap().damage, None);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn the_same_commands_with_any_packings_have_the_same_outcomes_and_reads(
        entries in entries(false),
        forms in prop::collection::vec(prop::sample::select(vec![Form::Plain, Form::Zstd, Form::Kafka]), 31),
    ) {
        let stream = Resolver::all(&entries);
        let (plain, expected) = apply(&items(&stream, &[Form::Plain]), |_| true);
        let (packed, outcomes) = apply(&items(&stream, &forms), |at| at % 3 == 1);
        prop_assert_eq!(outcomes, expected);
        assert_same_reads(&plain, &packed);
    }
}
