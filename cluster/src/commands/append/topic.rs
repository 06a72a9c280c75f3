//! `quorate topic produce`.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt as _, stream::FuturesUnordered};
use quorate_client::{
    Client, Effect, Error,
    topic::{Topic, TopicError, split_by_key},
};
use quorate_kit::{
    exit::{Exit, Failure, interrupt},
    input::{
        batches::{BatchRule, InputBatch},
        source,
        split::Framing,
    },
    options::Global,
    output::{Output, progress::Progress, units},
    sdk,
};
use serde_json::{Value, json};

use super::{
    ONE_BATCH_BYTES, SETTLE, options,
    pump::{self, Stop},
    rest::Rest,
    sequences::{self, Sequences},
};
use crate::{args::ProduceArgs, commands::topic::render::numbered};

/// One batch is in flight at a time, so that a failure leaves only that batch incomplete. It is
/// large, because the partitions divide it.
const BATCH_RECORDS: u32 = 16_384;

/// What the partitions have acknowledged.
#[derive(Default)]
struct Produced {
    /// In this run.
    records: u64,
    /// In the input so far.
    without_key: u64,
    by_partition: BTreeMap<u32, u64>,
    rest: Option<Rest>,
    /// The partitions that may have their part of the last batch, without having acknowledged it.
    uncertain: BTreeSet<u32>,
    sequences: Sequences,
    writer_epoch: Option<u64>,
}

/// Appends each record of the input to its key's partition.
///
/// # Errors
/// The input can't be read, or a partition refuses its records. Earlier records stay.
pub async fn run(args: &ProduceArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let framing = options::framing(&args.input)?;
    let invalid = || Failure::usage("--resume-from needs the value that the failed run printed");
    let rest = args
        .resume_from
        .as_deref()
        .map(|text| Rest::parse(text).ok_or_else(invalid))
        .transpose()?;
    if rest.as_ref().is_some_and(|rest| !rest.is_of(&args.topic)) {
        let what =
            "this value of --resume-from is from a run on another topic; nothing was appended";
        return Err(Failure::refused(what).advise("name that topic, or leave out --resume-from"));
    }
    let source = source::open(&args.file)?;
    let client = sdk::client(global)?.single_logs();
    let lookup = client.topics();
    let client = client.with_timeout(global.append_timeout()).with_acknowledgement(args.ack.into());
    let mut signal = std::pin::pin!(interrupt());
    let advise = |failure: Failure| failure.for_topic(&args.topic, Some("append"));
    let mut topic = tokio::select! {
        found = lookup.find_available(&args.topic) => found.map_err(|it| advise(it.into()))?,
        interrupted = &mut signal => return Err(interrupted),
    };
    let progress = match source.typed {
        true => Progress::none(),
        false => Progress::bytes(
            output,
            source.text_len(args.input.encoding).filter(|_| framing != Framing::Csv),
        ),
    };
    let name = source.name.clone();
    let rule = BatchRule {
        max_bytes: ONE_BATCH_BYTES,
        max_records: BATCH_RECORDS,
        eager: source.len.is_none(),
    };
    let mut input = options::batches(&args.input, framing, source, rule);
    let mut produced =
        Produced { rest: rest.clone(), writer_epoch: args.writer_epoch, ..Produced::default() };
    let mut unfinished = None;
    if let Some(rest) = rest {
        let name = name.clone();
        let skip = move || rest.find_in(&mut input, &name).map(|batch| (batch, input));
        let skipping = tokio::task::spawn_blocking(skip);
        let (batch, remaining) = tokio::select! {
                found = skipping => found.expect("reading the input doesn't panic")?,
                interrupted = &mut signal => return Err(interrupted),
        };
        unfinished = Some(batch);
        input = remaining;
    }
    let mut queue = pump::read(input)?;
    let ended = loop {
        let next = async {
            match unfinished.take() {
                Some(batch) => Some(Ok(batch)),
                None => queue.recv().await,
            }
        };
        let batch = tokio::select! {
            biased;
            interrupted = &mut signal => break Err(interrupted),
            next = next => match next {
                Some(Ok(batch)) => batch,
                Some(Err(error)) => break Err(Stop::input(&error, &name).into_failure()),
                None => break Ok(()),
            },
        };
        let mut sending = std::pin::pin!(produced.send(&client, &mut topic, &batch, output));
        tokio::select! {
            sent = &mut sending => if let Err(error) = sent {
                break Err(error.into());
            },
            interrupted = &mut signal => {
                // Whatever the result is, `produced` reflects it.
                let _ = tokio::time::timeout(SETTLE, sending).await;
                break Err(interrupted);
            }
        }
        progress.at(batch.input_end, batch.first_record + u64::from(batch.records));
    };
    progress.done();
    ended.map_err(|failure| produced.explain(advise(failure), args.resume_from.is_some()))?;
    produced.sequences.end(&client).await;
    client.close().await;
    options::explain_no_rows(&args.input, produced.records, output);
    produced.report(&topic, output)
}

impl Produced {
    async fn send(
        &mut self,
        client: &Client,
        topic: &mut Topic,
        batch: &InputBatch,
        output: Output,
    ) -> Result<(), Error> {
        let topics = &client.topics();
        // A pipe may stay open for months.
        let current = topics.find_available(topic.name()).await.map_err(TopicError::into_error)?;
        if current.partitions > topic.partitions {
            output
                .remark(&crate::commands::consume::growth_notice(topic.name(), current.partitions));
            *topic = current;
        }
        let topic = &*topic;
        self.sequences.renew(client).await;
        let resumed = self.rest.as_ref().filter(|rest| rest.first_record == batch.first_record);
        let partitions = resumed.map_or(topic.partitions, |rest| rest.partitions);
        // The turn depends only on the input, so that a resumed run divides the batch the same way.
        let mut parts = split_by_key(&batch.batch, partitions, batch.crc32c)?;
        parts.retain(|index, _| resumed.is_none_or(|rest| rest.missing.contains_key(index)));
        let earlier_run = resumed.map(|rest| (rest.producer, rest.missing.clone()));
        let is_own = earlier_run.is_none();
        let (id, missing) = earlier_run.unwrap_or_else(|| {
            let next = parts.keys().map(|index| (*index, self.sequences.next_in(*index)));
            (self.sequences.id, next.collect())
        });
        self.uncertain = parts.keys().copied().collect();
        self.without_key = batch.first_record + u64::from(batch.records) - batch.keyed;
        let rest = self.rest.insert(Rest {
            first_record: batch.first_record,
            records: batch.records,
            crc32c: batch.crc32c,
            partitions,
            missing: missing.clone(),
            producer: id,
            topic_crc32c: crc32c::crc32c(topic.name().as_bytes()),
        });
        let missing = &missing;
        let writer_epoch = self.writer_epoch;
        let appends = parts.into_iter().map(|(index, part)| async move {
            let producer = (id, missing[&index]);
            match topics.partition(topic, index).await {
                Ok(log) => (
                    index,
                    sequences::append(client, &log.name, part, producer, writer_epoch).await,
                ),
                Err(error) => (index, Err(error.into_error())),
            }
        });
        let mut appends: FuturesUnordered<_> = appends.collect();
        let mut outcome: Result<(), Error> = Ok(());
        while let Some((index, result)) = appends.next().await {
            if result.as_ref().err().is_none_or(|error| error.effect() == Effect::None) {
                self.uncertain.remove(&index);
            }
            match result {
                Ok((appended, was_known)) => {
                    if is_own {
                        self.sequences.acknowledged(index, topic.log_name(index));
                    }
                    if !was_known {
                        self.sequences.is_forgotten = true;
                        output.remark(&format!(
                            "warning: partition {index} does not know this input's producer, so \
                             it may have the records from {} on twice if an answer was lost",
                            units::grouped(batch.first_record + 1)
                        ));
                    }
                    let records = appended.next_offset - appended.first_offset;
                    *self.by_partition.entry(index).or_default() += records;
                    self.records += records;
                    rest.missing.remove(&index);
                }
                Err(error) => outcome = outcome.and(Err(error)),
            }
        }
        outcome
    }

    fn explain(&self, failure: Failure, is_resumed: bool) -> Failure {
        let is_interrupted = failure.exit == Exit::Interrupted;
        let why = if is_interrupted { "interrupted" } else { &failure.what };
        let had_effect = self.records > 0 || !self.uncertain.is_empty();
        let Some(rest) = self.rest.as_ref().filter(|_| had_effect || is_resumed) else {
            let what = format!("{why}; nothing was appended");
            return Failure { what, ..failure };
        };
        let end = units::grouped(rest.first_record + u64::from(rest.records));
        let mut what = format!("{why}; the topic has the input up to record {end}");
        if !rest.missing.is_empty() {
            let first = units::grouped(rest.first_record + 1);
            let missing = numbered(&rest.missing.keys().copied().collect::<Vec<_>>());
            let perhaps = if self.uncertain.is_empty() { "" } else { "perhaps " };
            what = format!("{what}, except {perhaps}in {missing} from record {first} on");
        }
        // The advice for an unknown effect is to check before repeating, which resuming makes unnecessary.
        let caution = failure.advice.clone().filter(|_| self.uncertain.is_empty());
        let caution = caution.map(|text| format!("{text}; ")).unwrap_or_default();
        let is_partial = had_effect && !rest.missing.is_empty() && !is_interrupted;
        let failure = if is_partial { Failure::unknown(what) } else { Failure { what, ..failure } };
        failure.advise(format!(
            "{caution}to send only the rest, keep the input the same up to record {end}, and \
             repeat it as topic produce with --resume-from {rest}"
        ))
    }

    fn report(&self, topic: &Topic, output: Output) -> Result<(), Failure> {
        let without_key = self.without_key;
        if without_key > 0 && topic.partitions > 1 {
            output.note(&format!(
                "records without a key keep no order ({} here); --key-separator or --key-field gives them one",
                units::grouped(without_key)
            ));
        }
        let partitions = self.by_partition.iter().map(|(partition, records)| {
            json!({ "partition": partition, "log": topic.log_name(*partition), "records": records })
        });
        let document = json!({
            "topic": topic.name(),
            "records": self.records,
            "without_key": without_key,
            "partitions": partitions.collect::<Value>(),
        });
        output.answer(&document, || {
            let noun = if self.records == 1 { "record" } else { "records" };
            format!(
                "appended {} {noun} to {} (partitions: {} of {})\n",
                units::grouped(self.records),
                topic.name(),
                self.by_partition.len(),
                topic.partitions
            )
        })
    }
}
