//! All pages of a list of logs, from the groups that are available.

use quorate_client::{AvailableLogs, Client, Consistency, Error, LogInfo};
use quorate_proto::{groups::name_groups, refusals::Refusal, v1::ErrorKind};

use crate::exit::Failure;

/// The logs with a prefix.
#[derive(Debug)]
pub struct Listing {
    /// Sorted by name.
    pub logs: Vec<LogInfo>,
    /// The groups whose logs are left out.
    pub missing_groups: Vec<u32>,
    /// The first of several sites is down, so the logs that no link covers are left out.
    pub lacks_first_site: bool,
}

impl Listing {
    /// Lists the logs whose names start with `prefix`.
    ///
    /// # Errors
    /// The cluster refuses it, or no group is available.
    pub async fn of(
        client: &Client,
        prefix: &str,
        consistency: &Consistency,
    ) -> Result<Self, Error> {
        let mut logs = Vec::new();
        let mut token = None;
        loop {
            let page = client.list_available_logs(prefix, 0, token.as_deref(), consistency).await?;
            logs.extend(page.logs);
            token = page.next_page;
            if token.is_none() {
                let AvailableLogs { missing_groups, lacks_first_site, .. } = page;
                return Ok(Self { logs, missing_groups, lacks_first_site });
            }
        }
    }
}

/// The failure of a command that needs these groups. `consequence` follows "so".
#[must_use]
pub fn unavailable(groups: &[u32], consequence: &str) -> Failure {
    let verb = if groups.len() == 1 { "is" } else { "are" };
    let what = format!("{} {verb} unavailable, so {consequence}", name_groups(groups));
    Failure::from(Error::from_detail(Refusal::of(ErrorKind::Unavailable).detail(what)))
        .advise("a group needs more than half of its voters; quorate status shows which are down")
}

/// The failure of a list that [lacks the first site](Listing::lacks_first_site).
#[must_use]
pub fn first_site_down() -> Failure {
    let what = "the first site is unavailable, so the list lacks the logs that no link covers";
    Failure::from(Error::from_detail(Refusal::of(ErrorKind::Unavailable).detail(what.to_owned())))
        .advise("if that site is gone permanently, use only the other site's profile")
}
