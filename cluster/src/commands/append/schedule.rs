//! `quorate append --after` and `--at`.

use bytes::Bytes;
use quorate_client::{
    Batch, Effect,
    schedule::{Schedule, When},
};
use quorate_kit::{
    exit::{Failure, interrupt},
    input::{
        batches::{BatchRule, InputBatch},
        source::Source,
    },
    output::{json_text, records::escaped, units},
    shell,
};
use serde_json::json;

use super::{
    Run,
    pump::{self, Stop},
};

/// Small enough that a batch still fits when each of its records has got an id and a time.
const BATCH_RECORDS: u32 = 4096;

impl Run<'_> {
    /// Says how much of the input a failed run has scheduled.
    fn explain_scheduled(&self, failure: Failure, scheduled: u64, is_uncertain: bool) -> Failure {
        if scheduled == 0 && !is_uncertain {
            return failure;
        }
        let next = if is_uncertain { ", and some of the next ones may be" } else { "" };
        let done = format!("the first {} records are scheduled{next}", units::grouped(scheduled));
        failure.at(done).advise(format!(
            "list them with `quorate scan --scheduled {}`, and schedule only the rest of the input",
            shell::operand(&self.args.log)
        ))
    }

    /// Schedules each record of the input, and prints its id.
    pub(super) async fn schedule(&self, when: When, source: Source) -> Result<(), Failure> {
        let name = source.name.clone();
        let rule = BatchRule {
            max_bytes: self.args.batch_bytes,
            max_records: self.args.batch_records.min(BATCH_RECORDS),
            eager: source.len.is_none(),
        };
        let mut queue = pump::read(self.input(source, rule))?;
        let client = self.client.with_timeout(self.global.append_timeout());
        let schedule = client.schedule(&self.args.log);
        let mut signal = std::pin::pin!(interrupt());
        let mut scheduled = 0;
        // With --id, the record is held back until the end of the input shows that it is the only one.
        let mut only: Option<InputBatch> = None;
        loop {
            let next = tokio::select! {
                next = queue.recv() => next.transpose(),
                why = &mut signal => return Err(self.explain_scheduled(why, scheduled, false)),
            };
            let unreadable = |error| match Stop::input(&error, &name).into_failure() {
                failure if scheduled == 0 => {
                    Failure { what: format!("{}; nothing was scheduled", failure.what), ..failure }
                }
                failure => self.explain_scheduled(failure, scheduled, false),
            };
            let next = next.map_err(unreadable)?;
            let batch = match (next, &self.args.id) {
                (Some(batch), None) => batch,
                (Some(batch), Some(_)) if batch.records == 1 && only.is_none() => {
                    only = Some(batch);
                    continue;
                }
                (Some(_), Some(_)) => {
                    let why = format!("{name} has several records, so nothing was scheduled");
                    return Err(Failure::usage(why).advise("--id names one record; leave it out"));
                }
                (None, _) => match only.take() {
                    Some(batch) => batch,
                    None => break,
                },
            };
            let ids = tokio::select! {
                ids = self.send(&schedule, &batch.batch, when) => ids,
                why = &mut signal => return Err(self.explain_scheduled(why, scheduled, true)),
            };
            let ids = match ids {
                Ok(ids) => ids,
                Err(error) => {
                    let is_uncertain = error.effect() == Effect::Unknown && self.args.id.is_none();
                    let actions = if self.args.id.is_some() { "append,view" } else { "append" };
                    let failure = Failure::from(error).for_topic(&self.args.log, Some(actions));
                    return Err(self.explain_scheduled(failure, scheduled, is_uncertain));
                }
            };
            scheduled += ids.len() as u64;
            self.output.print(&ids.iter().map(|id| self.line(id)).collect::<String>())?;
        }
        if scheduled == 0 {
            self.output.note(&format!("{name} is empty, so nothing was scheduled"));
        }
        self.client.close().await;
        Ok(())
    }

    async fn send(
        &self,
        schedule: &Schedule,
        batch: &Batch,
        when: When,
    ) -> quorate_client::Result<Vec<Bytes>> {
        match &self.args.id {
            Some(id) => Ok(vec![schedule.append_encoded(batch, when, id.clone().into()).await?]),
            None => schedule.append_batch(batch, when).await,
        }
    }

    fn line(&self, id: &Bytes) -> String {
        let line = match self.output.is_json() {
            true => json_text(&json!({ "id": String::from_utf8_lossy(id) }), false),
            false => escaped(id),
        };
        line + "\n"
    }
}
