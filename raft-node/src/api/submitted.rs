//! Waits for the outcome of a command that is in its group's queue.
//!
//! A caller that times out sends its command again, and each copy has to be replicated. On a slow
//! line between the nodes, those copies would keep the group from ever catching up. So timeouts count
//! from the last progress on that line, as they do on the caller's own (docs/adr/0029).

use std::time::Duration;

use quorate_proto::v1::Effect;
use quorate_state_machine::{
    outcome::{Accepted, Outcome},
    types::GroupId,
};
use quorate_tls::net::line::{LONGEST_TRANSFER, Progress};
use tokio::sync::oneshot;

use super::{
    context::{Context, Deadline},
    errors::{self, ApiError},
    sites,
};
use crate::{runtime, write::proposer::Answer};

/// Several checks fit into the timeout of an SDK's attempt.
const CHECK_EVERY: Duration = Duration::from_millis(500);

/// A command from [`Context::submit`]. Dropping it does not take the command back.
pub struct Submitted<A> {
    pub(super) group: GroupId,
    pub(super) receiver: oneshot::Receiver<Answer>,
    /// Takes the command's answer out of its outcome.
    pub(super) answer: fn(Accepted) -> Option<A>,
    /// The caller's line, if it has one.
    pub(super) line: Option<Progress>,
}

impl<A> Submitted<A> {
    /// For a caller that needs only the outcome.
    #[must_use]
    pub fn without_answer(self) -> Submitted<()> {
        let Self { group, receiver, line, .. } = self;
        Submitted { group, receiver, answer: |_| Some(()), line }
    }

    /// Waits for the outcome, and splits acceptance from refusal. Slow lines postpone `deadline`.
    ///
    /// # Errors
    /// The write's failure, the state machine's refusal, or a missed deadline. The effect is then
    /// unknown, because the command stays in flight.
    pub async fn outcome(
        self,
        context: &Context,
        deadline: &mut Deadline,
    ) -> Result<(Outcome, A), ApiError> {
        let Self { group, receiver, answer, line } = self;
        let outcome = wait(context, group, receiver, line.as_ref(), deadline).await?;
        match &outcome.result {
            Ok(accepted) => {
                let answer =
                    answer(accepted.clone()).expect("apply returns its command's type of answer");
                Ok((outcome, answer))
            }
            Err(refused) => {
                let error = errors::refused(group, &outcome, refused);
                Err(sites::name_writer(context, group, refused, error))
            }
        }
    }
}

/// The receiver of an outcome that is known without proposing its command.
pub(super) fn decided(outcome: Outcome) -> oneshot::Receiver<Answer> {
    let (sender, receiver) = oneshot::channel();
    assert!(sender.send(Ok(outcome)).is_ok(), "the receiver is still here");
    receiver
}

/// Not generic, so that it is compiled once for all commands.
async fn wait(
    context: &Context,
    group: GroupId,
    mut receiver: oneshot::Receiver<Answer>,
    line: Option<&Progress>,
    deadline: &mut Deadline,
) -> Result<Outcome, ApiError> {
    let mut checks = 0;
    loop {
        if let Ok(answer) = runtime::timeout(deadline.left().min(CHECK_EVERY), &mut receiver).await
        {
            let outcome = answer.map_err(|_| ApiError::write_lost("its core is gone"))?;
            return outcome.map_err(|failure| ApiError::from(failure).in_group(group));
        }
        checks += 1;
        if CHECK_EVERY * checks < LONGEST_TRANSFER && is_replicating_slowly(context, group) {
            deadline.postpone();
            if let Some(line) = line {
                line.report();
            }
        }
        if deadline.left().is_zero() {
            return Err(ApiError::deadline(Effect::Unknown));
        }
    }
}

fn is_replicating_slowly(context: &Context, group: GroupId) -> bool {
    let replica = context.replicas.running_one(group);
    replica
        .is_some_and(|replica| context.peer_facts.client().is_replicating_slowly(replica.group()))
}
