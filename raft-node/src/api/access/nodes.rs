//! The revoked certificates of nodes.
//!
//! The table of principals lists them under [`NODES_PRINCIPAL`]. Calls between nodes are not authorized by that table,
//! so each node passes the list on to its TLS layer, which closes their connections at every port.

use std::{sync::Arc, time::Duration};

use quorate_proto::{reserved::NODES_PRINCIPAL, v1::ErrorKind};
use quorate_state_machine::{
    access::{Principal, PrincipalName},
    types::AccessRevision,
};
use quorate_tls::presented::CertificateId;

use super::{
    ApiError, Caller, Context, Table,
    revocation::{Revocation, id_of},
    service::ANSWER_WITHIN,
};
use crate::{connections::dial::Dialer, runtime};

/// Time between checks of the table.
const CHECK_EVERY: Duration = Duration::from_millis(200);

/// Makes the node's connections follow the table, until the node stops.
pub async fn refuse_revoked_nodes(context: Arc<Context>, dialer: Dialer) {
    let name = PrincipalName::new(NODES_PRINCIPAL).expect("the reserved name is valid");
    let mut in_force = AccessRevision(0);
    while dialer.is_secure() && !context.stop.is_cancelled() {
        // A table that can't be read fails every call, which reports it. The last list stays in force meanwhile.
        if let Ok(table) = context.access.table(&context)
            && table.revision != in_force
        {
            let listed = table.principals.get(&name).into_iter();
            let revoked = listed.flat_map(|nodes| &nodes.revoked_certificates);
            dialer.set_revoked(revoked.map(id_of).collect());
            in_force = table.revision;
        }
        runtime::next_beat(CHECK_EVERY).await;
    }
}

/// Checks those of the `revocations` that concern nodes.
///
/// # Errors
/// The caller is no administrator, some node would ignore them, or a member would be cut off.
pub(super) async fn check(
    context: &Context,
    dialer: &Dialer,
    table: &Table,
    caller: &Caller,
    revocations: &[Revocation],
) -> Result<(), ApiError> {
    let is_new = |it: &&Revocation| {
        it.principal.as_str() == NODES_PRINCIPAL && !table.is_revoked(&it.principal, it.id)
    };
    let ids: Vec<CertificateId> = revocations.iter().filter(is_new).map(|it| it.id).collect();
    if ids.is_empty() {
        return Ok(());
    }
    if let Some(name) = &caller.principal
        && !table.principals.get(name).is_some_and(Principal::is_administrator)
    {
        let why = format!("{name} is no administrator, so it can't revoke a node's certificate");
        return Err(ApiError::of(ErrorKind::NotAllowed, why));
    }
    match member_that_presents(context, dialer, &ids).await {
        None => Ok(()),
        Some(node) => Err(ApiError::invalid(format!(
            "node {node} still presents this certificate, and would be cut off. Nothing was revoked. \
             Keep a copy of the certificate, give the node a new one with quorate cert renew, and \
             then revoke the copy. If you don't control the node any more, remove it first"
        ))),
    }
}

/// A member that doesn't answer is serving nobody, so it loses nothing.
async fn member_that_presents(
    context: &Context,
    dialer: &Dialer,
    ids: &[CertificateId],
) -> Option<u64> {
    let members = context.replicas.first().group().members().nodes;
    let asked = members.into_iter().map(|(node, member)| async move {
        let presented = dialer.presented_by(node, &member.address.peer);
        let id = runtime::timeout(ANSWER_WITHIN, presented).await.ok().flatten()?;
        ids.contains(&id).then_some(node)
    });
    runtime::join_all(asked).await.into_iter().flatten().next()
}
