//! Keeps tables whose keys expire from nodes before 0.9.0. Such a node would drop the time to live
//! of a copied row, and a table's default.

use std::time::Duration;

use quorate_proto::{copy::v1::Rows, v1::DeleteRowsRequest};

use super::CopyRequest;
use crate::{
    errors::{Effect, ErrorKind, Result},
    transport::{Endpoint, Transport},
};

/// The first table in the request that has a time to live. An older node refuses one in a batch.
pub(super) fn table_with_ttl(request: &CopyRequest) -> Option<&String> {
    let restored = request.logs.iter().find(|log| {
        let limits = log.begin.as_ref().and_then(|begin| begin.table.as_ref());
        limits.is_some_and(|limits| limits.default_ttl_ms.is_some()) || log.rows.iter().any(has_ttl)
    });
    let mirrored = request.mirror.iter().flat_map(|mirror| &mirror.logs).find(|log| {
        let info = log.state.as_ref().and_then(|state| state.info.as_ref());
        info.is_some_and(|info| info.has_ttl()) || log.rows.iter().any(has_ttl)
    });
    restored.map(|log| &log.name).or(mirrored.map(|log| &log.name))
}

fn has_ttl(rows: &Rows) -> bool {
    rows.rows.iter().flat_map(|row| &row.record).any(|record| record.ttl_ms.is_some())
}

/// Checks that a node knows expiry, by an empty request for a call of the same release.
pub(super) async fn check_support(
    transport: &dyn Transport,
    to: &Endpoint,
    table: &str,
    timeout: Duration,
) -> Result<()> {
    match transport.delete_rows(to, DeleteRowsRequest::default(), timeout).await {
        Err(error) if error.kind() == ErrorKind::Unsupported => Err(error.with_message(format!(
            "table {table:?} can't be copied, because its keys expire, and that needs version 0.9.0 \
             on all nodes of the target cluster; upgrade them"
        ))),
        Err(error) if error.kind() != ErrorKind::Invalid => Err(error.with_effect(Effect::None)),
        _ => Ok(()),
    }
}
