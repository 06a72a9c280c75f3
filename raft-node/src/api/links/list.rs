//! `ListLinks` and `ListForks`.

use quorate_proto::copy::v1 as wire;
use quorate_state_machine::{access::Action, limits::MAX_PAGE, types::Term};

use super::{check_splits, find, group, key, refused_patterns, replicate, status::status};
use crate::{
    api::{
        access::{Caller, Need, Needs},
        context::{Context, Deadline},
        errors::{self, ApiError},
        read,
        relay::{Errand, Gathered},
    },
    layout::covers,
    raft::group::Leader,
};

pub(in crate::api) async fn list(
    context: &Context,
    caller: Caller,
    request: wire::ListLinksRequest,
    deadline: Deadline,
) -> Result<wire::ListLinksResponse, ApiError> {
    let errand = Errand::new(context, &caller, deadline);
    let ask = |channel, request| async move {
        wire::copy_service_client::CopyServiceClient::new(channel).list_links(request).await
    };
    let view = |id, deadline| async move {
        match request.linearizable {
            true => Ok(read::view(context, id, None, deadline).await?.state),
            false => Ok(context.replicas.get(id)?.group().view()?),
        }
    };
    let partial = request.allow_partial.then_some(&[][..]);
    let whole = wire::ListLinksRequest { allow_partial: false, ..request };
    let Gathered { local, relayed: others, missing } =
        errand.gather_available(partial, &whole, ask, view).await?;
    let mut rows = Vec::new();
    for (id, view) in local {
        if !covers(errand.layout, view.share()) {
            return Err(ApiError::was_split(id));
        }
        for link in view.links()? {
            rows.push(status(context, id, &view, &link)?);
        }
    }
    let observes = context.access.may(context, &caller, Action::Observe, None)?;
    let mut links = Vec::new();
    for mut link in rows {
        link.refused_patterns = refused_patterns(context, &caller, &link.patterns)?;
        if observes || link.refused_patterns.len() < link.patterns.len() {
            links.push(link);
        }
    }
    links.extend(others.into_iter().flat_map(|other| other.links));
    links.sort_by(|a, b| (&a.name, a.group).cmp(&(&b.name, b.group)));
    // A runner has to reach every node. Others have no use for their addresses.
    let members = context.replicas.first().group().members().nodes.into_iter();
    let nodes = members.filter(|_| observes || !links.is_empty()).map(|(id, member)| {
        errors::hint(Leader { id, client_address: member.address.client, term: Term(0) })
    });
    let layout = errand.layout;
    Ok(wire::ListLinksResponse {
        cluster_id: context.cluster.to_vec().into(),
        groups: layout.groups(),
        splits: layout.splits(),
        heir: layout.heir(),
        node_id: context.node_id,
        nodes: nodes.collect(),
        missing_groups: missing.into_keys().collect(),
        links,
    })
}

pub(in crate::api) async fn forks(
    context: &Context,
    _: Caller,
    request: wire::ListForksRequest,
    deadline: Deadline,
) -> Result<wire::ListForksResponse, ApiError> {
    let id = group(context, request.group)?;
    let key = key(request.link.as_ref())?;
    let view = read::view(context, id, None, deadline).await?.state;
    check_splits(context, &view, request.link.as_ref())?;
    let found = view.forks(&find(&view, &key)?.key, &request.page_token, MAX_PAGE)?;
    let last = found.last().filter(|_| found.len() == MAX_PAGE);
    let next_page = last.map(|(log, _)| log.clone()).unwrap_or_default();
    let forks = found.into_iter().map(|(log, fork)| wire::Fork {
        log,
        incarnation: fork.incarnation.0,
        next_offset: fork.next_offset.0,
        promoted_incarnation: fork.promoted.0,
    });
    Ok(wire::ListForksResponse { forks: forks.collect(), next_page })
}

/// The answer leaves out the links that the caller may not see.
impl Needs for wire::ListLinksRequest {
    fn needs<'a>(&'a self, _: &mut Vec<Need<'a>>) {}

    fn only_reads(&self) -> bool {
        true
    }
}

impl Needs for wire::ListForksRequest {
    fn needs<'a>(&'a self, needs: &mut Vec<Need<'a>>) {
        replicate(self.link.as_ref(), needs);
    }
}
