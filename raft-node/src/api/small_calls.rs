//! The calls that `ReadMany` carries next to reads. Each has the permissions and the handler of its RPC.

use quorate_proto::v1::{
    CallRead, SmallAnswer, SmallCall, read_answer::Result as Answer, small_answer::Response,
    small_call::Request,
};

use super::{
    access::Credentials,
    append,
    context::{Context, Deadline},
    cursors,
    errors::ApiError,
    logs,
    relay::{self, unmet, writes},
};

pub(super) async fn answer(
    context: &Context,
    credentials: &Credentials,
    call: SmallCall,
    deadline: Deadline,
) -> Result<Answer, ApiError> {
    if !call.is_small() {
        return Ok(Answer::CallRead(CallRead::Large.into()));
    }
    macro_rules! read {
        ($handler:path, $request:ident) => {{
            context.access.admit(context, credentials, &$request, deadline).await?;
            if relay::reads::elsewhere(context, &$request).is_some()
                || unmet::requested($request.consistency.as_ref())
            {
                return Ok(Answer::CallRead(CallRead::Forward.into()));
            }
            Box::pin($handler(context, $request, deadline)).await?
        }};
    }
    macro_rules! write {
        ($handler:path, $request:ident) => {{
            let caller = context.access.admit(context, credentials, &$request, deadline).await?;
            if writes::destination(context, &caller, &$request).is_some() {
                return Ok(Answer::CallRead(CallRead::Forward.into()));
            }
            Box::pin($handler(context, caller, $request, deadline)).await?
        }};
    }
    // A later release may have added the request, and its RPC gives the right answer.
    let Some(request) = call.request else {
        return Ok(Answer::CallRead(CallRead::Unspecified.into()));
    };
    let response = match request {
        Request::DescribeLog(request) => Response::DescribeLog(read!(logs::describe, request)),
        Request::DescribeCursors(request) => {
            Response::DescribeCursors(read!(cursors::describe, request))
        }
        Request::Claim(request) => Response::Claim(write!(cursors::claim, request)),
        Request::Acknowledge(request) => {
            Response::Acknowledge(write!(cursors::acknowledge, request))
        }
        Request::CommitCursor(request) => Response::CommitCursor(write!(cursors::commit, request)),
        Request::DeleteCursor(request) => Response::DeleteCursor(write!(cursors::delete, request)),
        Request::AppendMulti(request) => {
            Response::AppendMulti(write!(append::append_multi, request))
        }
    };
    Ok(Answer::Call(Box::new(SmallAnswer { response: Some(response) })))
}
