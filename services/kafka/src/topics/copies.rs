//! Logs that come from elsewhere: a mirror's copies, and logs that are being restored.

use kafka_protocol::ResponseError;
use quorate_client::{Consistency, ErrorKind, Level, LogInfo};

use crate::{call::Call, refusal::Refusal};

/// The level at which the gateway reads a log.
pub(crate) fn level_of(call: &Call, is_copy: bool) -> Level {
    if is_copy { call.gateway.mirror_level } else { Level::Linearizable }
}

/// The log, if it is a copy and the operator lets the gateway read copies at a weaker level.
pub(super) async fn describe_copy(call: &Call, name: &str) -> Result<Option<LogInfo>, Refusal> {
    let level = call.gateway.mirror_level;
    if level == Level::Linearizable {
        return Ok(None);
    }
    match call.caller.client.describe_log(name, &Consistency::new(level)).await {
        Ok((log, _)) => Ok(Some(log).filter(|log| !log.mirror.is_empty())),
        Err(error) if error.kind() == ErrorKind::LogNotFound => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// A log, without the cache of topics.
pub(crate) async fn describe_log(call: &Call, name: &str) -> Result<LogInfo, Refusal> {
    if let Some(copy) = describe_copy(call, name).await? {
        return Ok(copy);
    }
    let (log, _) = call.caller.client.describe_log(name, &Consistency::linearizable()).await?;
    check_restored(&log)?;
    Ok(log)
}

/// A log gets its lineage and its cursors at the end of its restore. Until then clients have to
/// wait as in an outage, or they would reset their offsets.
pub(super) fn check_restored(log: &LogInfo) -> Result<(), Refusal> {
    if log.copying.is_empty() {
        return Ok(());
    }
    let message = format!("the log {:?} is being restored; wait for that to finish", log.name);
    Err(Refusal::new(ResponseError::RequestTimedOut, message))
}
