//! Clients that read from any node at any level, and record what the answer claims.

use bytes::Bytes;
use quorate_jepsen_core::{
    history::Event,
    ids::{Moment, Node, Offset, OpId, Process},
    op::{self, Answer, Call, Claim},
};
use quorate_proto::v1::{Level, OnUnmet};

use super::{Client, FENCED, SHARED, TABLE, TRIMMED};
use crate::direct::{Asked, Failure, Shown};

impl Client {
    /// Reads all logs, linearizable.
    pub(super) async fn read(mut self) {
        let process = self.recorder.process();
        let mut logs = vec![SHARED, FENCED];
        logs.extend((self.mix.trimmers > 0).then_some(TRIMMED));
        logs.extend(self.mix.has_table().then_some(TABLE));
        logs.extend(self.mix.worked_on());
        while !self.stopped() {
            let log = (*self.seed.pick(&logs)).to_owned();
            self.ask(process, log, &Asked::linearizable(), None).await;
            // Each read costs a round of the quorum, so there are fewer of them than of appends.
            for _ in 0..10 {
                self.pause().await;
            }
        }
    }

    /// Reads from any node, and records the read with what the answer claims. `seen` is the end of the log
    /// that the client had seen, if the read carries a position.
    pub(super) async fn ask(
        &mut self,
        process: Process,
        log: String,
        asked: &Asked,
        seen: Option<Offset>,
    ) -> (OpId, Option<Shown>) {
        self.aim_anywhere();
        // The first offset of a read of the last records is known only from the answer. So the call is
        // recorded afterwards, with the time at which it was made.
        let sent = (self.recorder.moment(), self.direct.aimed());
        let result = self.direct.read_last(&log, 20, asked).await;
        let from = result.as_ref().map_or(Offset(0), |shown| shown.from);
        let linearizable = asked.level == Level::Linearizable;
        let call = Call::Read { log, from, linearizable };
        self.note_read(process, call, sent, asked, seen, result)
    }

    pub(super) fn aim_anywhere(&mut self) {
        let endpoint = self.seed.below(64) as usize;
        self.direct.aim(endpoint);
    }

    /// Records a read that was sent at a moment to a node, with what its answer claims.
    pub(super) fn note_read(
        &self,
        process: Process,
        call: Call,
        (invoked, node): (Moment, Node),
        asked: &Asked,
        seen: Option<Offset>,
        result: Result<Shown, Failure>,
    ) -> (OpId, Option<Shown>) {
        let op = self.recorder.invoke_at(process, call, invoked);
        self.recorder.add(Event::Asked(op::Asked {
            op,
            node,
            bound_ms: asked.bound_ms,
            or_fail: asked.on_unmet == OnUnmet::Fail,
        }));
        match result {
            Ok(shown) => {
                self.recorder.answer(op, shown.answer.clone());
                self.recorder.add(Event::Claim(Claim {
                    op,
                    node: shown.node,
                    bound_ms: asked.bound_ms,
                    age_ms: shown.age_ms,
                    served: None,
                    at_least: seen.filter(|_| asked.at_least.is_some()),
                }));
                (op, Some(shown))
            }
            Err(failure) => {
                self.recorder.answer(op, failure.answer());
                (op, None)
            }
        }
    }

    /// Any staleness bound, or none. If it is unmet, some wait and others want a refusal.
    pub(super) fn any_bound(&mut self) -> Asked {
        let bound_ms = *self.seed.pick(&[None, Some(20), Some(100), Some(500), Some(2000)]);
        Asked {
            level: if bound_ms.is_some() { Level::Bounded } else { Level::Eventual },
            bound_ms,
            at_least: None,
            on_unmet: *self.seed.pick(&[OnUnmet::Wait, OnUnmet::Fail, OnUnmet::Forward]),
        }
    }

    /// Reads from any node, with any staleness bound.
    pub(super) async fn read_bounded(mut self) {
        let process = self.recorder.process();
        while !self.stopped() {
            let asked = self.any_bound();
            self.ask(process, SHARED.to_owned(), &asked, None).await;
            self.pause().await;
        }
    }

    /// Appends and reads at any node, and must always see its own appends and what it has read before.
    pub(super) async fn session(mut self, log: String) {
        let process = self.recorder.process();
        let mut seen: Option<(Offset, Bytes)> = None;
        let mut is_redirected = false;
        while !self.stopped() {
            if std::mem::take(&mut is_redirected) || self.seed.one_in(2) {
                let append = self.new_append(&log);
                let op = self.recorder.invoke(process, Call::Append(append.clone()));
                let result = self.send(&append, None).await;
                self.note(op, &result);
                // Otherwise few appends would find the leader among many nodes.
                is_redirected = log != SHARED && result.is_err();
                if let Ok(Answer::Appended { next_offset, .. }) = &result {
                    seen = Some((*next_offset, self.direct.position().clone()));
                }
            } else {
                let asked = Asked {
                    level: Level::Eventual,
                    bound_ms: None,
                    at_least: seen.as_ref().map(|(_, position)| position.clone()),
                    on_unmet: OnUnmet::Wait,
                };
                let end = seen.as_ref().map(|(end, _)| *end);
                let (_, shown) = self.ask(process, log.clone(), &asked, end).await;
                if let Some(shown) = shown {
                    seen = Some((shown.next_offset, shown.position));
                }
            }
            // There are many further logs, and they add little load.
            for _ in 0..if log == SHARED || is_redirected { 1 } else { 3 } {
                self.pause().await;
            }
        }
    }
}
