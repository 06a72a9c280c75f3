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

impl Client {
    /// One page of logs. Its token is the last name, and so is valid at every site.
    pub(crate) fn list_page<'a>(
        &'a self,
        request: &'a wire::ListLogsRequest,
        consistency: &'a Consistency,
    ) -> BoxFuture<'a, Result<wire::ListLogsResponse>> {
        Box::pin(async move {
            let Some(sites) = self.shared.sites.get().filter(|_| self.pinned().is_none()) else {
                return page_of(self.clone(), request, consistency).await;
            };
            let began = runtime::now();
            self.await_sites().await;
            loop {
                let asked = plan(sites, &request.prefix)?;
                let left = self.timeout().saturating_sub(began.elapsed());
                let mut calls = Vec::new();
                for site in &asked {
                    let client = self.only_at(sites.all[*site].clone()).with_timeout(left);
                    calls.push(page_of(client, request, consistency));
                }
                let mut calls = std::pin::pin!(try_join_all(calls));
                loop {
                    let pages = runtime::timeout(CHECK_MOVE, calls.as_mut()).await;
                    let merged = pages.map(|pages| merge(sites, &asked, pages?, request.page_size));
                    // A site has gone down, or has taken over some logs.
                    if plan(sites, &request.prefix)? != asked {
                        break;
                    }
                    if let Some(merged) = merged {
                        return merged;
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

/// The sites to ask. The first one has the logs outside the links, and is left out while it is down.
fn plan(sites: &Arc<Sites>, prefix: &str) -> Result<BTreeSet<usize>> {
    let mut asked = BTreeSet::new();
    let mut is_all_linked = false;
    for pattern in sites.patterns() {
        let stem = patterns::topic_in(&pattern).unwrap_or(pattern.trim_end_matches('*'));
        if stem.starts_with(prefix) || prefix.starts_with(stem) {
            asked.insert(site_of(sites, stem)?);
        }
        is_all_linked |= pattern.ends_with('*') && prefix.starts_with(stem);
    }
    // No link includes the internal logs.
    is_all_linked &= !prefix.is_empty() && !prefix.starts_with('_');
    let first = sites.first_answering();
    if asked.is_empty() || first == 0 && !is_all_linked {
        asked.insert(first);
    }
    Ok(asked)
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
