//! A listing shows each log as its writing site has it, so it may merge the pages of several sites.

use std::{collections::BTreeSet, sync::Arc};

use futures::future::{BoxFuture, try_join_all};
use quorate_proto::{patterns, v1 as wire};

use super::{CHECK_MOVE, Sites, choose, stays};
use crate::{
    call::{Call, rpc},
    client::Client,
    consistency::Consistency,
    errors::Result,
    runtime,
};

/// The size of a page unless the request asks for less.
const MAX_PAGE: usize = 1000;

/// One page of logs, from one site or several.
pub(crate) struct Page {
    pub(crate) answer: wire::ListLogsResponse,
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
    /// One page of logs. Its token is the last name, and so is valid at every site.
    pub(crate) fn list_page<'a>(
        &'a self,
        request: &'a wire::ListLogsRequest,
        consistency: &'a Consistency,
    ) -> BoxFuture<'a, Result<Page>> {
        Box::pin(async move {
            let Some(sites) = self.shared.sites.get().filter(|_| self.pinned().is_none()) else {
                let answer = page_of(self.clone(), request, consistency).await?;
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
                    calls.push(page_of(client, request, consistency));
                }
                let mut calls = std::pin::pin!(try_join_all(calls));
                loop {
                    let pages = runtime::timeout(CHECK_MOVE, calls.as_mut()).await;
                    let merged =
                        pages.map(|pages| merge(sites, &asked.sites, pages?, request.page_size));
                    // A site has gone down, or has taken over some logs.
                    if plan(sites, request)? != asked {
                        break;
                    }
                    if let Some(merged) = merged {
                        return Ok(Page {
                            answer: merged?,
                            lacks_first_site: asked.lacks_first_site,
                        });
                    }
                    sites.doubt();
                }
            }
        })
    }
}

async fn page_of(
    site: Client,
    request: &wire::ListLogsRequest,
    consistency: &Consistency,
) -> Result<wire::ListLogsResponse> {
    if request.allow_partial {
        return site.most_complete_page(request, consistency).await;
    }
    let call = Call::read("ListLogs", &request.prefix, consistency);
    Ok(site.call(call, rpc!(list_logs, request)).await?.0)
}

fn site_of(sites: &Arc<Sites>, log: &str) -> Result<usize> {
    let any = Consistency::eventual();
    let call = Call::read("DescribeLog", log, &any);
    if stays(&call) { Ok(0) } else { choose(sites, &call) }
}

/// The first site has the logs outside the links. While it is down, only a partial listing leaves
/// them out.
fn plan(sites: &Arc<Sites>, request: &wire::ListLogsRequest) -> Result<Plan> {
    let prefix = request.prefix.as_str();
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
    if lacks_first_site && !request.allow_partial {
        asked.insert(0);
    }
    Ok(Plan { sites: asked, lacks_first_site: lacks_first_site && request.allow_partial })
}

fn merge(
    sites: &Arc<Sites>,
    asked: &BTreeSet<usize>,
    pages: Vec<wire::ListLogsResponse>,
    page_size: u32,
) -> Result<wire::ListLogsResponse> {
    // Past the end of the shortest page, that site's logs are unknown.
    let end = pages.iter().map(|page| page.next_page.clone()).filter(|end| !end.is_empty()).min();
    let mut merged = wire::ListLogsResponse::default();
    for (site, page) in asked.iter().zip(pages) {
        for log in page.logs {
            if end.as_ref().is_none_or(|end| log.name <= *end)
                && site_of(sites, &log.name)? == *site
            {
                merged.logs.push(log);
            }
        }
        merged.headers.extend(page.headers);
        merged.missing_groups.extend(page.missing_groups);
    }
    merged.logs.sort_by(|a, b| a.name.cmp(&b.name));
    merged.next_page = end.unwrap_or_default();
    let limit = if page_size == 0 { MAX_PAGE } else { MAX_PAGE.min(page_size as usize) };
    if merged.logs.len() > limit {
        merged.logs.truncate(limit);
        merged.next_page.clone_from(&merged.logs[limit - 1].name);
    }
    Ok(merged)
}
