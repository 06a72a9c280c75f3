//! The clients that append to plain logs.

use quorate_jepsen_core::{
    history::Event,
    ids::Offset,
    op::{Answer, Call, VoterLog},
};
use quorate_proto::v1::{Ack, Effect, ErrorKind};

use super::{Client, FENCED, SHARED, TRIMMED};
use crate::direct::Failure;

impl Client {
    /// Makes one attempt for each append.
    pub(super) async fn write_plainly(mut self) {
        let process = self.recorder.process();
        let mut known_end = Offset(0);
        while !self.stopped() {
            let mut append = self.new_append(SHARED);
            let expects = self.mix.expect_one_in > 0 && self.seed.one_in(self.mix.expect_one_in);
            append.expected_offset = expects.then_some(known_end);
            let op = self.recorder.invoke(process, Call::Append(append.clone()));
            let result = self.send(&append, None).await;
            self.note(op, &result);
            match &result {
                Ok(Answer::Appended { next_offset, .. }) => known_end = *next_offset,
                Err(Failure { detail: Some(detail), .. }) => {
                    known_end = detail.next_offset.map_or(known_end, Offset);
                }
                _ => {}
            }
            self.pause().await;
        }
    }

    /// Appends with an acknowledgement by all voters, and records what each has afterwards.
    pub(super) async fn write_warily(mut self) {
        let process = self.recorder.process();
        while !self.stopped() {
            self.direct.acknowledge_at(*self.seed.pick(&[Ack::All, Ack::AllApplied]));
            let append = self.new_append(SHARED);
            let op = self.recorder.invoke(process, Call::Append(append.clone()));
            let result = self.send(&append, None).await;
            self.note(op, &result);
            if let Ok(Answer::Appended { stamp: Some(stamp), .. }) = result {
                for (node, last_log_index) in self.direct.voter_logs(stamp).await {
                    self.recorder.add(Event::VoterLog(VoterLog { op, node, last_log_index }));
                }
            }
            self.pause().await;
        }
    }

    /// Appends records for workers and latecomers.
    pub(super) async fn feed(mut self) {
        let process = self.recorder.process();
        let logs = self.mix.fed();
        let mut redirected = None;
        while !self.stopped() {
            let log = redirected.unwrap_or_else(|| *self.seed.pick(&logs));
            let append = self.new_append(log);
            let op = self.recorder.invoke(process, Call::Append(append.clone()));
            let result = self.direct.append(&append, None, self.mix.record_bytes).await;
            self.note(op, &result);
            // The next log may have another leader.
            redirected = result.is_err_and(|why| why.kind == ErrorKind::NotLeader).then_some(log);
            self.pause().await;
        }
    }

    /// Retries each append with the same producer id and sequence until its outcome is known.
    pub(super) async fn produce(mut self) {
        let process = self.recorder.process();
        let base = format!("producer-{process}");
        let mut id = uuid::Uuid::new_v4();
        let mut name = base.clone();
        let mut restarts = 0;
        let mut sequence = 0;
        while !self.stopped() {
            let mut append = self.new_append(SHARED);
            append.producer = Some(name.clone());
            let op = self.recorder.invoke(process, Call::Append(append.clone()));
            // After a lost answer, a refusal proves nothing about the attempt whose answer was lost.
            let mut lost = false;
            loop {
                let result = self.send(&append, Some((id, sequence))).await;
                match &result {
                    Ok(_) => {
                        self.note(op, &result);
                        sequence += 1;
                        break;
                    }
                    Err(failure) if failure.effect == Effect::Applied => {
                        self.note(op, &result);
                        sequence += 1;
                        break;
                    }
                    Err(failure) => {
                        lost |= failure.effect != Effect::None;
                        if self.stopped() {
                            let kind = "gave up".to_owned();
                            let answer = match lost {
                                true => Answer::Unknown { kind },
                                false => Answer::Refused { kind, next_offset: None, stamp: None },
                            };
                            self.recorder.answer(op, answer);
                            return;
                        }
                        let retryable = failure.detail.as_ref().is_none_or(|why| why.retryable);
                        if !retryable && !lost {
                            // A final refusal. The client continues with a new producer id.
                            self.note(op, &result);
                            restarts += 1;
                            id = uuid::Uuid::new_v4();
                            sequence = 0;
                            name = format!("{base}-{restarts}");
                            break;
                        }
                        self.pause().await;
                    }
                }
            }
            self.pause().await;
        }
    }

    /// Takes over the log, appends until another writer takes it over, and takes it back.
    pub(super) async fn write_fenced(mut self) {
        let process = self.recorder.process();
        let mut epoch = None;
        while !self.stopped() {
            if epoch.is_none() {
                let call = Call::Fence { log: FENCED.to_owned() };
                let op = self.recorder.invoke(process, call);
                let result = self.direct.fence(FENCED).await;
                self.note(op, &result);
                if let Ok(Answer::Fenced { epoch: granted, .. }) = &result {
                    epoch = Some(*granted);
                }
            } else {
                let mut append = self.new_append(FENCED);
                append.writer_epoch = epoch;
                let op = self.recorder.invoke(process, Call::Append(append.clone()));
                let result = self.send(&append, None).await;
                self.note(op, &result);
                // Sometimes it goes on appending although it was fenced.
                let fenced = matches!(&result, Err(f) if f.kind == ErrorKind::Fenced);
                // If the log has forgotten this epoch, the next fence shows that to the checker.
                let forgotten = matches!(&result, Err(f) if f.kind == ErrorKind::EpochNotGranted);
                if forgotten || (fenced && self.seed.one_in(3)) {
                    epoch = None;
                }
            }
            self.pause().await;
        }
    }

    /// Appends, and sometimes trims all but the last records that it knows of.
    pub(super) async fn trim(mut self) {
        let process = self.recorder.process();
        let mut known_end = Offset(0);
        while !self.stopped() {
            if self.seed.one_in(8) {
                let before = Offset(known_end.0.saturating_sub(self.seed.below(40)));
                let call = Call::Trim { log: TRIMMED.to_owned(), before };
                let op = self.recorder.invoke(process, call);
                let result = self.direct.trim(TRIMMED, before).await;
                self.note(op, &result);
            } else {
                let append = self.new_append(TRIMMED);
                let op = self.recorder.invoke(process, Call::Append(append.clone()));
                let result = self.send(&append, None).await;
                self.note(op, &result);
                if let Ok(Answer::Appended { next_offset, .. }) = &result {
                    known_end = *next_offset;
                }
            }
            self.pause().await;
        }
    }
}
