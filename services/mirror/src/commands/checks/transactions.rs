//! Kafka's transactions. Their state is in logs that belong to no link, so an unfinished one can't follow a switch.

use quorate_client::{Client, Consistency, ErrorKind};
use quorate_kit::findings::{Report, some_of};

use super::{Checks, Purpose, if_allowed, logs::groups_of};
use crate::Result;

/// The gateways keep a row for each transactional id in these tables.
const TABLES: usize = 16;
const ID_PREFIX: &str = "id/";
/// The header of a row whose transaction is open or being published.
const UNFINISHED: &str = "unfinished";

/// Names some of the ids that have an unfinished transaction at this site, if there are any.
pub async fn unfinished(site: &Client) -> Result<Option<String>> {
    let mut ids = Vec::new();
    for index in 0..TABLES {
        let scan = site.table(&format!("_kafka/txn/{{{index}}}")).scan().prefix(ID_PREFIX);
        let mut rows = match scan.consistency(Consistency::linearizable()).open().await {
            Err(error) if error.kind() == ErrorKind::LogNotFound => continue,
            rows => rows?,
        };
        while let Some(row) = rows.next().await? {
            if row.headers.iter().any(|(name, _)| name == UNFINISHED) {
                ids.push(format!("{:?}", String::from_utf8_lossy(&row.key[ID_PREFIX.len()..])));
            }
        }
    }
    Ok((!ids.is_empty()).then(|| some_of(ids)))
}

impl Checks<'_> {
    /// Only for a switch: in normal operation, there are always open transactions.
    pub(super) async fn transactions(&self, report: &mut Report) -> Result<()> {
        let Some(source) = self.source.as_ref().filter(|_| self.purpose == Purpose::Switch) else {
            return Ok(());
        };
        report.begin("transactions");
        match if_allowed(unfinished(&source.site.client).await)? {
            Some(Some(ids)) => {
                let what = format!(
                    "unfinished Kafka transactions can't move to another site: {ids}. Stop their \
                     producers, and let the transactions end"
                );
                report.fail(what);
            }
            None if source.logs.values().flat_map(groups_of).next().is_some() => {
                let what = format!(
                    "Kafka's transactions are not checked without the permission read:_kafka/* at {}",
                    source.site.address()
                );
                report.warn(what).fix(source.command("access list"));
            }
            Some(None) | None => {}
        }
        Ok(())
    }
}
