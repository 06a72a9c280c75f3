//! Certificates for the services on a node's machine. A join token allows only the principals that it
//! was created for, and a gateway's certificate names only the address of that node.

use std::sync::Arc;

use quorate_proto::admin::v1::{JoinRequest, JoinResponse, ServiceCertificate};
use quorate_tls::authority::Authority;
use uuid::Uuid;

use super::{ApiError, Joining};
use crate::{
    clock::{Clock, SystemClock},
    join::services::Principal,
    member::host_of,
    runtime,
};

impl Joining {
    /// Signs the requests in `request.services`. Reads the token's file.
    pub(super) fn certify_services(
        &self,
        authority: &Authority,
        request: &JoinRequest,
    ) -> Result<Vec<ServiceCertificate>, ApiError> {
        let mut allowed = self.invitations.services_of(&request.secret)?;
        let cluster = Uuid::from_bytes(self.context.cluster);
        let host = host_of(&request.client_address);
        let mut issued = Vec::new();
        for ServiceCertificate { principal: name, pem } in &request.services {
            let is_wanted = |principal: &Principal| principal.name() == name;
            let Some(at) = allowed.iter().position(is_wanted) else {
                return Err(ApiError::invalid(format!(
                    "the join token allows no certificate for the principal {name:?}. On the machine \
                     that has the authority's key, create one with the same --services: \
                     quorate-node join-token --services LIST"
                )));
            };
            // One certificate for each principal.
            let principal = allowed.swap_remove(at);
            let pem = authority.sign(pem, &principal.certificate(cluster, &host))?;
            issued.push(ServiceCertificate { principal: name.clone(), pem });
        }
        Ok(issued)
    }

    /// Answers a member's machine that adds or renews services. It counts as a use of the token.
    pub(super) async fn serve_member(
        self: &Arc<Self>,
        request: JoinRequest,
    ) -> Result<JoinResponse, ApiError> {
        let members = self.first_group().members().nodes;
        let is_member = members.values().any(|node| node.address.client == request.client_address);
        let this = self.clone();
        runtime::blocking(move || {
            let now_ms = SystemClock.wall_ms();
            this.invitations.check_unused(&request.secret, now_ms)?;
            if !is_member {
                return Err(ApiError::invalid(format!(
                    "no member has the address {:?}. Start the node on that machine first: \
                     --services node",
                    request.client_address
                )));
            }
            let (authority, _) = this.authority()?;
            let services = this.certify_services(&authority, &request)?;
            this.invitations.use_once(&request.secret, now_ms)?;
            for ServiceCertificate { principal, .. } in &services {
                let address = &request.client_address;
                tracing::info!(%principal, %address, "issued a certificate for a service");
            }
            Ok(JoinResponse { services, ..JoinResponse::default() })
        })
        .await
    }
}
