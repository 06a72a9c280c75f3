//! Reads the principals' rules for the rounds. Only their tokens need the permission `access`.

use std::time::Duration;

use futures::{StreamExt, stream::FuturesUnordered};
use quorate_archive::Draft;
use quorate_client::{Client, Error, ErrorKind, GetAccessResponse, copy::InspectRequest};
use tokio::time::{Instant, timeout};

use super::{
    archiver::Archiver,
    problem::{Problem, Trouble},
    shortfalls::Duty,
};
use crate::groups::Missing;

/// How long a round waits for an answer that it can do without.
const GRACE: Duration = Duration::from_secs(1);

pub struct Reader<'a> {
    archiver: &'a Archiver,
    trouble: Trouble,
    /// A refused call isn't repeated in every round.
    refused_at: Option<Instant>,
}

impl<'a> Reader<'a> {
    pub fn new(archiver: &'a Archiver) -> Self {
        let trouble = archiver.optional_trouble("archive the principals' rules");
        Self { archiver, trouble, refused_at: None }
    }

    /// Reads the principals after the draft's time was taken, so that it has every earlier
    /// revocation. A transient failure fails the round, unless that already lacks group 0.
    pub async fn add_to(
        &mut self,
        draft: &mut Draft<'_>,
        missing: &Missing,
        is_full_copy: bool,
    ) -> Result<(), Problem> {
        let Archiver { client, args, timing, principals, service, .. } = self.archiver;
        if args.no_principals
            || self.refused_at.is_some_and(|at| at.elapsed() < timing.after_refusal())
        {
            draft.lack_principals();
            return Ok(());
        }
        let lacks_group = missing.groups.contains(&0);
        let client = client.with_timeout(if lacks_group { GRACE } else { client.timeout() });
        let answer =
            if args.tokens { with_tokens(&client).await } else { rules(&client, &args.logs).await };
        let answer = answer.map_err(Problem::from);
        Duty::Principals.note(service, args, answer.as_ref().err());
        match answer {
            Ok(table) => {
                self.trouble.succeeded();
                let newer = principals.take().filter(|known| known.revision > table.revision);
                let table = newer.unwrap_or(table);
                if args.tokens {
                    draft.set_principals_with_tokens(table.principals.clone());
                } else {
                    draft.set_principals(table.principals.clone());
                }
                principals.replace(Some(table));
            }
            Err(problem) if !problem.is_transient() => {
                self.refused_at = Some(Instant::now());
                draft.lack_principals();
                self.trouble.failed(problem);
            }
            Err(problem) if lacks_group => {
                // A selected group holds the recovery point back, so the chain's principals fit it.
                if is_full_copy || !missing.selected_by(&args.logs).contains(&0) {
                    draft.lack_principals();
                }
                self.trouble.failed(problem);
            }
            Err(problem) => return Err(problem),
        }
        Ok(())
    }
}

async fn rules(client: &Client, patterns: &[String]) -> Result<GetAccessResponse, Error> {
    let request = InspectRequest { patterns: patterns.to_vec(), with_rules: true };
    match client.inspect_for_archive(request).await.map(|answer| answer.rules) {
        Ok(Some(rules)) => Ok(rules),
        Ok(None) => with_tokens(client).await,
        // The caller may have `access` instead.
        Err(error) => with_tokens(client).await.map_err(|_| error),
    }
}

/// The newest table among a majority of the endpoints, or among those that answer in time. A single
/// node may have missed a revocation.
pub async fn with_tokens(client: &Client) -> Result<GetAccessResponse, Error> {
    let nodes: Vec<_> = client.endpoints().iter().map(|node| client.admin(node)).collect();
    let mut calls: FuturesUnordered<_> = nodes.iter().map(|node| node.access(None)).collect();
    let mut tables: Vec<GetAccessResponse> = Vec::new();
    let mut errors: Vec<Error> = Vec::new();
    let is_refusal = |error: &Error| error.kind() == ErrorKind::NotAllowed;
    while tables.len() <= nodes.len() / 2 {
        let answer = if tables.is_empty() && !errors.iter().any(is_refusal) {
            calls.next().await
        } else {
            timeout(GRACE, calls.next()).await.unwrap_or_default()
        };
        match answer {
            Some(Ok(table)) => tables.push(table),
            Some(Err(error)) => errors.push(error),
            None => break,
        }
    }
    let newest = tables.into_iter().max_by_key(|table| table.revision);
    newest.ok_or_else(|| errors.into_iter().max_by_key(is_refusal).expect("a client has a node"))
}
