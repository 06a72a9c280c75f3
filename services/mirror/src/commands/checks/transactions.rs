//! The check for Kafka's transactions that a switch would wait for in vain.

use quorate_kit::{findings::Report, output::units, shell};

use super::{Checks, if_allowed};
use crate::{
    Error, Result,
    commands::time,
    drain::{name_ids, unfinished_since},
};

impl Checks<'_> {
    /// A switch waits for transactions as long as its timeout, so shorter ones don't matter.
    pub(super) async fn transactions(&self, report: &mut Report) -> Result<()> {
        let Some(source) = &self.source else { return Ok(()) };
        let client = &source.site.client;
        let timeout_ms = u64::try_from(client.timeout().as_millis()).unwrap_or(u64::MAX);
        let found = unfinished_since(client, units::now_ms().saturating_sub(timeout_ms)).await;
        // A switch that may not read the transactions doesn't wait for them either.
        let Some(ids) = if_allowed(found.map_err(Error::from))? else { return Ok(()) };
        report.begin("transactions");
        if ids.is_empty() {
            return Ok(());
        }
        let what = format!(
            "the Kafka transactions of {} have been unfinished for more than {}, which is as long \
             as a switch waits for them. End them, or give the switch a longer --timeout",
            name_ids(&ids),
            time(timeout_ms)
        );
        let name = shell::operand(&self.mirror.site.name);
        let drill = self.with_source("drill link --timeout 5m");
        report.warn(what).fix(format!("{drill} {name}"));
        Ok(())
    }
}
