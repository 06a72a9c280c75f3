//! Accepts a jump of a group's clock that is too long for the nodes to decide alone.

use quorate_proto::{
    admin::v1::{AcceptTimeRequest, AcceptTimeResponse},
    time::WRONG_MS,
    v1::{Effect, ErrorKind},
};
use quorate_state_machine::command::AcceptTime;
use quorate_tls::material::date;

use super::{access::Caller, admin::Admin, context::Deadline, errors::ApiError, read};
use crate::raft::group::Role;

impl Admin {
    pub(super) async fn accept_jump(
        &self,
        caller: Caller,
        request: AcceptTimeRequest,
        deadline: Deadline,
    ) -> Result<AcceptTimeResponse, ApiError> {
        let context = &self.context;
        let group = self.group(request.group)?;
        if group.role() != Role::Leader {
            return Err(ApiError::not_leader(group.leader(), Effect::None));
        }
        let view = read::view(context, group.id, None, deadline).await?.state;
        let stamp = context.replicas.get(group.id)?.stamps.now();
        if stamp.trust.is_none() {
            let why = "no majority of the nodes agrees on the time, so there is none to accept. \
                       Start the nodes that are down, and correct the clocks that are wrong";
            return Err(ApiError::of(ErrorKind::Unavailable, why));
        }
        let clock = view.clock_after(stamp);
        drop(view);
        let waited = clock < stamp.time;
        if let Some(confirmed_ms) = request.time_ms.filter(|_| waited) {
            if confirmed_ms.abs_diff(stamp.time.0) > WRONG_MS {
                return Err(ApiError::invalid(format!(
                    "the nodes agree on {}, and not on {}, so group {} keeps its clock. Check the \
                     time again",
                    date((stamp.time.0 / 1000).cast_signed()),
                    date((confirmed_ms / 1000).cast_signed()),
                    group.id
                )));
            }
            context
                .execute(group.id, caller.asks(AcceptTime { time: stamp.time }), deadline)
                .await?;
        }
        Ok(AcceptTimeResponse { agreed_ms: stamp.time.0, clock_ms: clock.0, waited })
    }
}
