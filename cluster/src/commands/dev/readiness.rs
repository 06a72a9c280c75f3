//! Checks that the nodes can do everything, and shortens the waits that a real cluster would go through.

use quorate_client::{Admin, Client, ErrorKind, GroupStatus};
use quorate_kit::exit::Failure;
use quorate_local::config::Node;
use quorate_proto::reserved::BROKERS_LOG;
use uuid::Uuid;

/// Makes one attempt to get the cluster ready for its gateway. The error says what is missing.
pub async fn prepare(
    client: &Client,
    endpoints: &[String],
    cluster_id: Uuid,
    nodes: &[Node],
) -> Result<(), Failure> {
    let mut all = Ok(());
    // Every node is asked each time, because only the leader can raise the format level.
    for (endpoint, node) in endpoints.iter().zip(nodes) {
        let admin = client.admin(&client.node_at(endpoint)?);
        let checked = check_node(&admin, cluster_id, nodes).await;
        all = all.and(checked.map_err(|failure| failure.at(format!("node {}", node.id))));
    }
    all?;
    forget_brokers(client).await
}

async fn check_node(admin: &Admin, cluster_id: Uuid, nodes: &[Node]) -> Result<(), Failure> {
    let status = admin.status().await?;
    if status.cluster_id[..] != cluster_id.as_bytes()[..] {
        return Err(Failure::refused("another cluster has taken its port"));
    }
    if status.groups.is_empty() {
        return Err(Failure::refused("it has no group yet"));
    }
    for group in &status.groups {
        if group.level < status.supported_level {
            return Err(Failure::refused(format!("its format level is only {}", group.level)));
        }
        if group.leader.is_none() {
            return Err(Failure::refused("it knows no leader"));
        }
        if has_old_port(group, nodes) {
            return Err(Failure::refused("it sends clients to the ports of an earlier run"));
        }
    }
    Ok(())
}

/// Hosts are not compared, because a member keeps its address for as long as that reaches it.
fn has_old_port(group: &GroupStatus, nodes: &[Node]) -> bool {
    group.members.iter().flat_map(|members| &members.nodes).any(|member| {
        let node = nodes.iter().find(|node| node.id == member.node_id);
        node.is_some_and(|node| port(&node.client) != port(&member.client_address))
    })
}

fn port(address: &str) -> Option<&str> {
    address.rsplit(':').next()
}

/// The gateway of a run that was killed still has its lease, so Kafka clients would be sent to it.
async fn forget_brokers(client: &Client) -> Result<(), Failure> {
    let brokers = match client.cursors(BROKERS_LOG).await {
        Err(error) if error.kind() == ErrorKind::LogNotFound => return Ok(()),
        listed => listed?,
    };
    for broker in brokers {
        client.delete_cursor(BROKERS_LOG, &broker.name).await?;
    }
    Ok(())
}
