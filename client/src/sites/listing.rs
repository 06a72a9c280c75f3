//! A listing shows each log as its writing site has it, so it may merge the pages of several sites.

use std::{collections::BTreeSet, sync::Arc};

use futures::future::try_join_all;
use quorate_proto::patterns;

use super::{CHECK_MOVE, Sites, choose, stays};
use crate::{
    call::Call, client::Client, consistency::Consistency, errors::Result, listing::ListRequest,
    runtime,
};

/// One page, from one site or several.
pub(crate) struct Page<A> {
    pub(crate) answer: A,
    /// Only with `allow_partial`: the first site is down, and may have logs that no link covers.
    pub(crate) lacks_first_site: bool,
}

/// The sites that a listing asks.
#[derive(PartialEq, Eq)]
struct Plan {
    sites: BTreeSet<usize>,
    lacks_first_site: bool,
}

impl Client {
    /// One page of logs or of cursors. The future is large, so callers box it.
    pub(crate) async fn page_of_sites<R: ListRequest>(
        &self,
        request: &R,
        consistency: &Consistency,
    ) -> Result<Page<R::Answer>> {
        let Some(sites) = self.shared.sites.get().filter(|_| self.pinned().is_none()) else {
            let answer = self.most_complete_page(request, consistency).await?;
            return Ok(Page { answer, lacks_first_site: false });
        };
        let began = runtime::now();
        self.await_sites().await;
        loop {
            let asked = plan(sites, request)?;
            let left = self.timeout().saturating_sub(began.elapsed());
            let mut calls = Vec::new();
            for site in &asked.sites {
                let client = self.only_at(sites.all[*site].clone()).with_timeout(left);
                calls.push(async move { client.most_complete_page(request, consistency).await });
            }
            let mut calls = std::pin::pin!(try_join_all(calls));
            loop {
                let pages = runtime::timeout(CHECK_MOVE, calls.as_mut()).await;
                let merged = pages.map(|pages| merge(sites, &asked.sites, pages?, request));
                // A site has gone down, or has taken over some logs.
                if plan(sites, request)? != asked {
                    break;
                }
                if let Some(merged) = merged {
                    return Ok(Page { answer: merged?, lacks_first_site: asked.lacks_first_site });
                }
                sites.doubt();
            }
        }
    }
}

fn site_of(sites: &Arc<Sites>, log: &str) -> Result<usize> {
    let any = Consistency::eventual();
    let call = Call::read("DescribeLog", log, &any);
    if stays(&call) { Ok(0) } else { choose(sites, &call) }
}

/// The first site has the logs outside the links. While it is down, only a partial listing leaves
/// them out.
fn plan(sites: &Arc<Sites>, request: &impl ListRequest) -> Result<Plan> {
    let prefix = request.prefix();
    let mut asked = BTreeSet::new();
    let mut is_all_linked = false;
    for pattern in sites.patterns() {
        let stem = patterns::topic_in(&pattern).unwrap_or(pattern.trim_end_matches('*'));
        if stem.starts_with(prefix) || prefix.starts_with(stem) {
            asked.insert(site_of(sites, stem)?);
        }
        is_all_linked |= pattern.ends_with('*') && prefix.starts_with(stem);
    }
    // No link includes the internal logs, but each site has its own, so they are never missed.
    let may_be_internal = prefix.is_empty() || prefix.starts_with('_');
    let first = sites.first_answering();
    if asked.is_empty() || first == 0 && (may_be_internal || !is_all_linked) {
        asked.insert(first);
    }
    let lacks_first_site = !is_all_linked && !prefix.starts_with('_') && !asked.contains(&0);
    if lacks_first_site && !request.allows_partial() {
        asked.insert(0);
    }
    Ok(Plan { sites: asked, lacks_first_site: lacks_first_site && request.allows_partial() })
}

fn merge<R: ListRequest>(
    sites: &Arc<Sites>,
    asked: &BTreeSet<usize>,
    mut pages: Vec<R::Answer>,
    request: &R,
) -> Result<R::Answer> {
    let mut failure = None;
    for (site, page) in asked.iter().zip(&mut pages) {
        R::retain(page, &mut |log| match site_of(sites, log) {
            Ok(writer) => writer == *site,
            Err(error) => {
                failure = Some(error);
                false
            }
        });
    }
    failure.map_or_else(|| Ok(request.merge(pages)), Err)
}
