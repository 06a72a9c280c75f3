//! Makes a transport of a type that has a method for each RPC that its test needs.

use quorate_client::Error;
use quorate_proto::rpc::Method;

pub fn unsupported(method: &Method) -> Error {
    Error::from_status(&tonic::Status::unimplemented(method.name), false)
}

macro_rules! transport {
    ($fake:ty { $(call $call:ident => $answer:ident;)* $(stream $stream:ident => $answers:ident;)* }) => {
        const _: () = {
            use quorate_client::{Answers, Endpoint, Result, Transport};
            use quorate_proto::rpc::{AnyAnswer, AnyRequest, Requests};

            #[async_trait::async_trait]
            #[allow(unused_variables, reason = "a fake may have only calls, or only streams")]
            impl Transport for $fake {
                async fn call_any(
                    &self,
                    to: &Endpoint,
                    request: AnyRequest,
                    timeout: std::time::Duration,
                ) -> Result<AnyAnswer> {
                    $(if let AnyRequest::$call(request) = request {
                        return Ok(self.$answer(to, request, timeout).await?.into());
                    })*
                    Err($crate::sdk::fake::unsupported(request.method()))
                }

                async fn stream_any(
                    &self,
                    to: &Endpoint,
                    requests: Requests,
                    timeout: std::time::Duration,
                ) -> Result<Answers<AnyAnswer>> {
                    $(if let Some(AnyRequest::$stream(request)) = requests.only() {
                        let answers = self.$answers(to, request.clone(), timeout).await?;
                        return Ok(Box::pin(futures::TryStreamExt::map_ok(answers, AnyAnswer::from)));
                    })*
                    Err($crate::sdk::fake::unsupported(requests.method()))
                }
            }
        };
    };
}
pub(crate) use transport;
