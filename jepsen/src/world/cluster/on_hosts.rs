//! Nodes on the user's hosts: whether they are reachable, and what happens to their data.

use anyhow::Result;

use super::Cluster;
use crate::world::rack::Between;

impl Cluster {
    /// Keeps the data of a run that is not valid. Otherwise it would be removed at the next run or the end
    /// of the program.
    pub(super) fn keep_data_on_hosts(&self) {
        let Between::Fleet(fleet) = &self.rack.between else { return };
        let run = self.dir.file_name().map(|name| name.to_string_lossy().into_owned());
        for kept in fleet.keep_data(&run.unwrap_or_default()) {
            match kept {
                Ok(place) => eprintln!("data of the run: {place}"),
                Err(why) => eprintln!("the data of the run was not kept: {why}"),
            }
        }
    }

    /// Checks that no firewall separates the nodes, if they run on the user's hosts.
    ///
    /// # Errors
    /// Nodes can't reach each other, or one does not listen in time.
    pub fn check_reach(&self) -> Result<()> {
        match &self.rack.between {
            Between::Fleet(fleet) => Ok(fleet.reachable(self.settings.nodes)?),
            _ => Ok(()),
        }
    }
}
