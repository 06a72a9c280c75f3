//! Gives up a batch that has no intact copy.

use quorate_proto::{
    admin::v1::{GiveUpRecordsRequest, GiveUpRecordsResponse},
    v1::{Effect, ErrorKind},
};
use quorate_state_machine::{command::GiveUpRecords, lost::Placeholders, types::Offset};

use super::{access::Caller, admin::Admin, context::Deadline, errors::ApiError, logs, read};
use crate::{raft::group::Role, repair::loss::NotLost, runtime};

impl Admin {
    pub(super) async fn give_up(
        &self,
        caller: Caller,
        request: GiveUpRecordsRequest,
        deadline: Deadline,
    ) -> Result<GiveUpRecordsResponse, ApiError> {
        let context = &self.context;
        let (name, group) = context.locate(&request.log)?;
        let group = self.group(group.0)?;
        if group.role() != Role::Leader {
            return Err(ApiError::not_leader(group.leader(), Effect::None));
        }
        let view = read::view(context, group.id, None, deadline).await?.state;
        let log = view.log(&name)?.ok_or_else(|| ApiError::log_not_found(&request.log))?;
        if let Some(asked) = request.incarnation.filter(|asked| *asked != log.shown().0) {
            return Err(ApiError::log_recreated(&request.log, asked, log.shown().0));
        }
        let first_offset = Offset(request.from_offset);
        let refusal = |kind, why: String| {
            ApiError::of(
                kind,
                format!("offset {first_offset} of log {name:?} was not given up: {why}"),
            )
        };
        let compact_before = request.compact.then_some(Offset(request.to_offset));
        if let Some(done) =
            runtime::in_place(|| view.placeholders_at(log.incarnation, first_offset))?
            && compact_before.is_none_or(|before| before <= log.start_offset)
        {
            let next_offset = compact_before.unwrap_or(done.offsets().end).0;
            return Ok(GiveUpRecordsResponse { next_offset });
        }
        if !(log.start_offset..log.next_offset).contains(&first_offset) {
            let why = format!(
                "the log begins at {}, and ends before {}",
                log.start_offset, log.next_offset
            );
            return Err(refusal(ErrorKind::Invalid, why));
        }
        let confirm = async {
            let lost_nodes = &request.lost_nodes;
            let loss = context.repair.confirm_loss(
                group.id,
                &view,
                log.incarnation,
                first_offset,
                lost_nodes,
            );
            loss.await.map_err(|why| refusal(kind_of(&why), why.to_string()))
        };
        let key = deadline.run(confirm, Effect::None).await?;
        drop(view);
        let placeholders = Placeholders { shown: log.shown(), first_offset, key };
        let next_offset = placeholders.offsets().end.0;
        if next_offset > request.to_offset {
            let why = format!("a batch is lost as a whole, and this one ends before {next_offset}");
            return Err(refusal(ErrorKind::Invalid, why));
        }
        if let Some(before) = compact_before {
            logs::check_new_start(context, group.id, &name, before)?;
        }
        let command = GiveUpRecords { name, placeholders, compact_before };
        context.execute(group.id, caller.asks(command), deadline).await?;
        let next_offset = compact_before.map_or(next_offset, |before| before.0);
        tracing::warn!(
            log = request.log,
            first_offset = first_offset.0,
            next_offset,
            "lost records were given up"
        );
        Ok(GiveUpRecordsResponse { next_offset })
    }
}

fn kind_of(why: &NotLost) -> ErrorKind {
    match why {
        NotLost::Intact(_) => ErrorKind::Conflict,
        NotLost::Uncertain { .. } | NotLost::Silent(_) => ErrorKind::Unavailable,
        NotLost::NoBatch => ErrorKind::Invalid,
    }
}
