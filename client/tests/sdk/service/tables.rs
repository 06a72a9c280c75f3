//! Gets of a scripted node. Scans and filtered tails are scripted in `following.rs`.

use quorate_proto::v1 as wire;
use tonic::Status;

use super::Node;
use crate::sdk::cluster::status;

impl Node {
    pub(super) fn serve_get(
        &self,
        request: &wire::GetKeysRequest,
    ) -> Result<wire::GetKeysResponse, Status> {
        self.shared.check_up(self.at)?;
        let (_, header) = self.log_info(&request.log).map_err(status)?;
        let state = self.shared.state();
        let rows = request.keys.iter().filter_map(|key| state.logs[&request.log].row(key));
        let rows = rows.collect();
        Ok(wire::GetKeysResponse { header: Some(header), rows, ..Default::default() })
    }
}
