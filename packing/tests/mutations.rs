//! Random changes to valid batches, with corrected checksums so that they reach the decoders.
//!
//! `QUORATE_FUZZ_CASES` sets their number, and `QUORATE_SEED` their seed. `QUORATE_FUZZ_ACCEPTED` names a file for
//! `services/kafka/clients/check.sh --decode`. It gets each accepted Kafka batch and then its plain form, each after
//! its length in four big-endian bytes.

use std::{env, fs::File, io::Write};

use quorate_packing::{Packing, kafka::*};
use rand::{Rng, SeedableRng, rngs::StdRng, seq::IndexedRandom};

use crate::batches::{compress, *};

fn setting(name: &str, default: u64) -> u64 {
    env::var(name).map_or(default, |value| value.parse().expect("a number"))
}

fn cases() -> u64 {
    setting("QUORATE_FUZZ_CASES", 10_000)
}

fn seeded() -> StdRng {
    let seed = setting("QUORATE_SEED", 1);
    println!("QUORATE_SEED={seed}");
    StdRng::seed_from_u64(seed)
}

fn mutate(bytes: &mut Vec<u8>, random: &mut StdRng) {
    loop {
        // Headers and trailers have the most structure.
        let near = random.random_range(0..bytes.len().min(64));
        let anywhere = random.random_range(0..bytes.len());
        let at = *[near, bytes.len() - 1 - near, anywhere].choose(random).unwrap();
        let end = bytes.len().min(at + random.random_range(1..12_usize));
        match random.random_range(0..8) {
            0 => bytes[at] = random.random(),
            1 => bytes[at..end].fill(*[0, 0x7f, 0x80, 0xff].choose(random).unwrap()),
            2 => bytes.insert(at, random.random()),
            3 => drop(bytes.drain(at..end)),
            4 => *bytes = [&bytes[..end], &bytes[anywhere..]].concat(),
            _ => bytes[at] ^= 1_u8 << random.random_range(0..8_u8),
        }
        if bytes.is_empty() || random.random_bool(0.6) {
            return;
        }
    }
}

fn mutated_batch(random: &mut StdRng) -> Vec<u8> {
    let golden = *GOLDEN.choose(random).unwrap();
    match random.random_range(0..4) {
        0 => {
            let mut records = golden_records().to_vec();
            mutate(&mut records, random);
            let codec = *CODECS.choose(random).unwrap();
            with_body(codec, &compress(codec, &records))
        }
        1 => {
            let mut batch = golden.to_vec();
            mutate(&mut batch, random);
            if let Ok(header) = Header::of(&batch)
                && random.random_bool(0.9)
            {
                header.seal(&mut batch);
            }
            batch
        }
        _ => changed(golden, |body| mutate(body, random)),
    }
}

#[test]
fn nodes_and_the_gateway_agree_on_every_changed_kafka_batch() {
    let mut random = seeded();
    let mut file = env::var_os("QUORATE_FUZZ_ACCEPTED").map(|path| File::create(path).unwrap());
    let mut accepted = 0;
    for case in 0..cases() {
        let batch = mutated_batch(&mut random);
        let at_node = unpack(Packing::Kafka, &batch, PLAIN.len());
        let lenient = convert(&batch, Form::Any);
        let Ok(Converted { plain, normalized }) = convert(&batch, Form::Regular) else {
            assert!(at_node.is_err(), "case {case}");
            continue;
        };
        assert!(lenient.is_ok_and(|lenient| lenient.plain == plain), "case {case}");
        assert_eq!(
            at_node.is_ok(),
            normalized == batch && plain.len() == PLAIN.len(),
            "case {case}"
        );
        let stored = unpack(Packing::Kafka, &normalized, plain.len());
        assert!(stored.is_ok_and(|stored| stored == plain), "case {case}");
        accepted += 1;
        if let Some(file) = &mut file {
            for bytes in [normalized, plain] {
                file.write_all(&(bytes.len() as u32).to_be_bytes()).unwrap();
                file.write_all(&bytes).unwrap();
            }
        }
    }
    assert!((cases() / 50..cases() / 2).contains(&accepted), "{accepted} were accepted");
}

#[test]
fn a_changed_frame_is_refused_or_has_the_stated_size() {
    let mut random = seeded();
    let mut accepted = 0;
    for case in 0..cases() {
        let mut frame = FRAME.to_vec();
        mutate(&mut frame, &mut random);
        if let Ok(plain) = unpack(Packing::Zstd, &frame, PLAIN.len()) {
            assert_eq!(plain.len(), PLAIN.len(), "case {case}");
            accepted += 1;
        }
    }
    assert!((1..cases() / 2).contains(&accepted), "{accepted} were accepted");
}
