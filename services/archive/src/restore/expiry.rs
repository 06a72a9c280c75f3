//! Keeps restored rows from expiring before the operator has asked for that.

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
        let overdue = match overdue::rows(client, &copy, units::now_ms()).await {
            Err(error) if error.kind() == ErrorKind::NotAllowed => {
                output.remark(&format!(
                    "without the permission `read`, the overdue rows of {name} can't be counted"
                ));
                None
            }
            counted => Some(counted?),
        };
        all_overdue += overdue.unwrap_or(0);
        match client.set_expiry(name, plan.resume_retention, Some(copy.incarnation)).await {
            Ok(_) => {}
            Err(error) if error.kind() != ErrorKind::Unsupported => return Err(error.into()),
            Err(_) if overdue == Some(0) => output.remark(&format!(
                "the rows of {name} go on expiring, because the cluster is below format level 15"
            )),
            Err(_) => {
                return Err(Failure::refused(format!(
                    "{} of the rows of {name} would expire at once, and below format level 15 the \
                     cluster can't prevent that. The restored logs can be read, but are unfinished",
                    overdue.map_or_else(|| "an unknown number".to_owned(), units::grouped)
                ))
                .advise(
                    "upgrade all nodes, and repeat this command. To let old rows and records \
                     expire instead, repeat it with --resume-retention",
                ));
            }
        }
    }
    Ok(all_overdue)
}
