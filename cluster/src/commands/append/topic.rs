//! `quorate topic produce`.

use std::collections::BTreeMap;

use quorate_client::{
    Effect, Error,
    topic::{Topic, TopicError, Topics},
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
};
use crate::args::ProduceArgs;

/// One batch is in flight at a time, so that a failure leaves only that batch incomplete. It is
/// large, because the partitions divide it.
const BATCH_RECORDS: u32 = 16_384;

/// What all partitions have acknowledged.
#[derive(Default)]
struct Produced {
    records: u64,
    keyed: u64,
    by_partition: BTreeMap<u32, u64>,
    /// How many further records may be in some partitions.
    uncertain: u32,
}

/// Appends each record of the input to its key's partition.
///
/// # Errors
/// The input can't be read, or a partition refuses its records. Earlier records stay.
pub async fn run(args: &ProduceArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let framing = options::framing(&args.input)?;
    let source = source::open(&args.file)?;
    let client = sdk::client(global)?;
    let lookup = client.topics();
    let client = client.with_timeout(global.append_timeout()).with_acknowledgement(args.ack.into());
    let topics = client.topics();
    let mut signal = std::pin::pin!(interrupt());
    let mut topic = tokio::select! {
        found = lookup.find_available(&args.topic) => found?,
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
    let input = options::batches(&args.input, framing, source, rule);
    let has_rows =
        topic.is_table() && framing == Framing::Lines && args.input.key_separator.is_some();
    let mut queue = pump::read(if has_rows { input.for_table() } else { input })?;
    let mut produced = Produced::default();
    let ended = loop {
        let batch = tokio::select! {
            biased;
            interrupted = &mut signal => break Err(interrupted),
            next = queue.recv() => match next {
                Some(Ok(batch)) => batch,
                Some(Err(error)) => break Err(Stop::input(&error, &name).into_failure()),
                None => break Ok(()),
            },
        };
        batch.notices.iter().for_each(|notice| progress.note(output, notice));
        let mut sending = std::pin::pin!(produced.send(&topics, &mut topic, &batch, output));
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
    ended.map_err(|failure| produced.explain(failure))?;
    client.close().await;
    options::explain_no_rows(&args.input, produced.records, output);
    produced.report(&topic, output)
}

impl Produced {
    async fn send(
        &mut self,
        topics: &Topics,
        topic: &mut Topic,
        batch: &InputBatch,
        output: Output,
    ) -> Result<(), Error> {
        // A pipe may stay open for months.
        let current = topics.find_available(topic.name()).await.map_err(TopicError::into_error)?;
        if current.partitions > topic.partitions {
            output
                .remark(&crate::commands::consume::growth_notice(topic.name(), current.partitions));
            *topic = current;
        }
        self.uncertain = batch.records;
        let appended =
            topics.append(topic, &batch.batch, None).await.map_err(TopicError::into_error);
        if appended.as_ref().err().is_none_or(|error| error.effect() == Effect::None) {
            self.uncertain = 0;
        }
        for (partition, appended) in appended? {
            *self.by_partition.entry(partition).or_default() +=
                appended.next_offset - appended.first_offset;
        }
        self.records += u64::from(batch.records);
        self.keyed = batch.keyed;
        Ok(())
    }

    fn explain(&self, failure: Failure) -> Failure {
        let why = if failure.exit == Exit::Interrupted { "interrupted" } else { &failure.what };
        let complete = units::grouped(self.records);
        let uncertain = units::grouped(self.uncertain.into());
        let what = match (self.records, self.uncertain) {
            (0, 0) => format!("{why}; nothing was appended"),
            (0, _) => format!("{why}; some of the first {uncertain} records may be in the topic"),
            (_, 0) => format!("{why}; the topic has the input up to record {complete}"),
            _ => format!(
                "{why}; the topic has the input up to record {complete}, and may have some of the next {uncertain}"
            ),
        };
        let failure = Failure { what, ..failure };
        match self.uncertain {
            0 => failure,
            _ => failure
                .advise("send the uncertain records again only if workers tolerate duplicates"),
        }
    }

    fn report(&self, topic: &Topic, output: Output) -> Result<(), Failure> {
        let without_key = self.records - self.keyed;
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
