//! The option `--node`: a node's id, or its address.

use futures::future::select_ok;
use quorate_client::{Client, Endpoint};

use crate::exit::Failure;

/// What `--node` names.
#[derive(Debug, PartialEq, Eq)]
enum Named<'a> {
    Id(u64),
    Address(&'a str),
}

/// A resolver would take a bare number for an IPv4 address, so one never counts as a host.
fn parse(text: &str) -> Result<Named<'_>, Failure> {
    let trimmed = text.trim();
    if trimmed.is_empty() || !trimmed.bytes().all(|byte| byte.is_ascii_digit()) {
        return Ok(Named::Address(text));
    }
    let too_large = |_| Failure::usage(format!("--node: {trimmed} is too large for a node's id"));
    trimmed.parse().map(Named::Id).map_err(too_large)
}

/// The node that `--node` names. For an id, the cluster is asked for the address.
///
/// # Errors
/// The address is invalid, or the cluster has no such node or doesn't say.
pub async fn endpoint(client: &Client, node: &str) -> Result<Endpoint, Failure> {
    let address = match parse(node)? {
        Named::Id(id) => address_of(client, id).await?,
        Named::Address(address) => address.to_owned(),
    };
    client.node_at(&address).map_err(|e| Failure::usage(format!("--node: {}", e.message())))
}

async fn address_of(client: &Client, id: u64) -> Result<String, Failure> {
    let nodes = client.endpoints();
    let asked = nodes.iter().map(|node| Box::pin(async move { client.admin(node).status().await }));
    let (status, _others) = select_ok(asked).await.map_err(|error| {
        let failure = Failure::from(error).at(format!("--node: can't look up node {id}"));
        failure.advise("give the node's address instead, such as HOST:PORT")
    })?;
    let lists = status.groups.into_iter().filter_map(|group| group.members);
    let member = lists.flat_map(|list| list.nodes).find(|member| member.node_id == id);
    member.map(|member| member.client_address).ok_or_else(|| {
        Failure::usage(format!("--node: the cluster has no node {id}"))
            .advise("quorate member list shows the ids")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bare_number_is_an_id_and_never_a_host() {
        for (text, id) in [("3", 3), (" 3\n", 3), ("007", 7), ("2130706433", 2_130_706_433)] {
            assert_eq!(parse(text).ok(), Some(Named::Id(id)));
        }
        assert!(parse("99999999999999999999").is_err());
        for address in ["node3", "127.0.0.1:7003", "https://db3:7001", "[::1]:7001"] {
            assert_eq!(parse(address).ok(), Some(Named::Address(address)));
        }
    }
}
