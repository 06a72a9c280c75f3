//! Keeps expired rows from being deleted before the operator has asked for that. They read as absent meanwhile.

use quorate_client::{Client, Consistency, ErrorKind};
use quorate_kit::{
    exit::Failure,
    output::{Output, units},
    overdue,
};
use quorate_proto::kafka::TRANSACTION_LOG_PREFIX;

use super::plan::{Log, Plan, Stage};

/// The tables whose rows expire. Those of Kafka's transactions go on expiring, because the row with which a switch
/// refuses new transactions would otherwise stay permanently. Schedules go on delivering.
pub(super) fn tables(plan: &Plan) -> impl Iterator<Item = &Log> {
    plan.logs
        .iter()
        .filter(|log| log.info.has_ttl() && log.info.schedule_target().is_none())
        .filter(|log| !log.name.starts_with(TRANSACTION_LOG_PREFIX))
}

/// Turns expiry off in the tables that are about to be finished, unless retention resumes. Returns how many
/// of their rows are past their time to live.
pub(super) async fn settle(plan: &Plan, client: &Client, output: Output) -> Result<u64, Failure> {
    let mut all_overdue = 0;
    for log in tables(plan).filter(|log| log.stage != Stage::Finished) {
        let name = &log.name;
        let (copy, _) = client.describe_log(name, &Consistency::linearizable()).await?;
        match overdue::rows(client, &copy, units::now_ms()).await {
            Err(error) if error.kind() == ErrorKind::NotAllowed => output.remark(&format!(
                "without the permission `read`, the overdue rows of {name} can't be counted"
            )),
            counted => all_overdue += counted?,
        }
        client.set_expiry(name, plan.resume_retention, Some(copy.incarnation)).await?;
    }
    Ok(all_overdue)
}
