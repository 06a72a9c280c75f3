//! Requests of Kafka's tools about the cluster as a whole. Where Quorate does something in its own
//! way, the answer says so and names the command.
//!
//! | module | holds |
//! |---|---|
//! | `cluster` | brokers, features, and what has settings |
//! | `quorum` | the Raft group that keeps the cluster's members and principals |
//! | `principals` | ACLs, quotas and SCRAM |

mod cluster;
mod principals;
mod quorum;

pub(crate) use self::{
    cluster::{describe_cluster, list_config_resources, unregister_broker, update_features},
    principals::{
        alter_client_quotas, alter_user_scram_credentials, create_acls, delete_acls, describe_acls,
        describe_client_quotas, describe_user_scram_credentials,
    },
    quorum::describe_quorum,
};
