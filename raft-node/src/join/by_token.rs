//! Asks a node of the cluster for an id and a certificate.

use std::{error::Error, io, sync::Arc, time::Duration};

use quorate_proto::admin::v1::{
    JoinRequest, JoinResponse, admin_service_client::AdminServiceClient,
};
use quorate_tls::{connector::Connector, pinned};
use tokio_rustls::rustls;
use tonic::{
    Code, Request,
    transport::{self, Endpoint},
};

use super::{Failed, token::JoinToken};
use crate::{observe::exit::ExitCode, runtime};

/// How long to retry while the cluster's first node is still starting.
const WAIT: Duration = Duration::from_secs(15);
const PAUSE: Duration = Duration::from_millis(300);

const CONNECT: Duration = Duration::from_secs(5);

/// Includes the cluster's call back to this node.
const ANSWER: Duration = Duration::from_secs(30);

/// Whether the server's certificate was refused, somewhere in the reasons of a failed connection.
fn is_stranger(error: &transport::Error) -> bool {
    let mut reason: Option<&(dyn Error + 'static)> = error.source();
    while let Some(error) = reason {
        let inner = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
        let refused = inner.and_then(|inner| inner.downcast_ref::<rustls::Error>());
        if matches!(refused, Some(rustls::Error::InvalidCertificate(_))) {
            return true;
        }
        reason = error.source();
    }
    false
}

/// The innermost reason, which names the problem.
pub(super) fn reason(error: &dyn Error) -> String {
    let mut reason = error;
    while let Some(next) = reason.source() {
        reason = next;
    }
    reason.to_string()
}

/// Sends the request to the first node of the token that can be reached. The secret is sent only to a
/// node with a certificate of the token's authority.
///
/// # Errors
/// No node can be reached in time, it is the wrong cluster, or it refuses.
pub async fn ask(token: &JoinToken, request: JoinRequest) -> Result<JoinResponse, Failed> {
    let (began, mut said) = (runtime::now(), String::new());
    loop {
        match ask_once(token, request.clone()).await {
            Err(failed) if failed.code == ExitCode::NotYet && began.elapsed() < WAIT => {
                if std::mem::replace(&mut said, failed.message) != said {
                    eprintln!("trying for {} s: {said}", WAIT.as_secs());
                }
                runtime::sleep(PAUSE).await;
            }
            answer => return answer,
        }
    }
}

async fn ask_once(token: &JoinToken, request: JoinRequest) -> Result<JoinResponse, Failed> {
    let config = pinned::client(token.authority).map(Arc::new).map_err(Failed::wrong)?;
    let mut failures = Vec::new();
    for address in &token.addresses {
        let endpoint = Endpoint::from_shared(format!("https://{address}"))
            .map_err(|why| Failed::wrong(format!("the join token names {address}: {why}")))?
            .connect_timeout(CONNECT);
        let config = config.clone();
        let connector = Connector::new(Some(Arc::new(move || Ok(config.clone()))));
        let channel = match endpoint.connect_with_connector(connector).await {
            Ok(channel) => channel,
            Err(error) if is_stranger(&error) => {
                return Err(Failed::wrong(format!(
                    "the node at {address} does not belong to the cluster that issued the join \
                     token ({}). Nothing secret was sent. Check that no other machine has this \
                     address, and use a new token (quorate-node join-token)",
                    reason(&error)
                )));
            }
            Err(error) => {
                failures.push(format!("{address} ({})", reason(&error)));
                continue;
            }
        };
        let mut request = Request::new(request);
        request.set_timeout(ANSWER);
        let answer = AdminServiceClient::new(channel).join(request).await;
        return answer.map(tonic::Response::into_inner).map_err(|status| match status.code() {
            Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Unknown => {
                Failed::not_yet(format!("the node at {address}: {}", status.message()))
            }
            _ => Failed::wrong(format!("the node at {address} refuses: {}", status.message())),
        });
    }
    Err(Failed::not_yet(format!(
        "no node of the cluster can be reached at {}. Start it, and check that this machine can connect to it",
        failures.join(", ")
    )))
}
