//! Reads the principals' rules for the rounds. Only their tokens need the permission `access`.

use std::convert::Infallible;

use futures::{FutureExt, future::select_ok};
use quorate_client::{Client, Error, ErrorKind, GetAccessResponse, copy::InspectRequest};

use super::{
    archiver::Archiver,
    problem::{Problem, Trouble},
};

pub struct Reader<'a> {
    archiver: &'a Archiver,
    trouble: Trouble,
}

impl<'a> Reader<'a> {
    pub fn new(archiver: &'a Archiver) -> Self {
        Self { archiver, trouble: archiver.trouble("archive the principals' rules") }
    }

    pub async fn keep_reading(&mut self) -> Infallible {
        loop {
            tokio::time::sleep(self.archiver.timing.upkeep).await;
            self.read().await;
        }
    }

    /// Takes the first answer of any node, unless an earlier one was newer.
    pub async fn read(&mut self) {
        let Archiver { client, args, lacks_principals, .. } = self.archiver;
        let answer =
            if args.tokens { with_tokens(client).await } else { rules(client, &args.logs).await };
        lacks_principals.set(match &answer {
            Ok(_) => false,
            Err(error) => lacks_principals.get() || error.kind() == ErrorKind::NotAllowed,
        });
        let read = answer.map(|table| {
            let mut known = self.archiver.principals.borrow_mut();
            if known.as_ref().is_none_or(|known| known.revision <= table.revision) {
                *known = Some(table);
            }
        });
        self.trouble.check(read.map_err(Problem::from));
    }
}

async fn rules(client: &Client, patterns: &[String]) -> Result<GetAccessResponse, Error> {
    let request = InspectRequest { patterns: patterns.to_vec(), with_rules: true };
    match client.inspect_for_archive(request).await.map(|answer| answer.rules) {
        Ok(Some(rules)) => Ok(rules),
        // The caller may have `access` instead.
        Err(error) if error.kind() == ErrorKind::NotAllowed => {
            with_tokens(client).await.map_err(|_| error)
        }
        _ => with_tokens(client).await,
    }
}

pub async fn with_tokens(client: &Client) -> Result<GetAccessResponse, Error> {
    let nodes: Vec<_> = client.endpoints().iter().map(|node| client.admin(node)).collect();
    let answer = select_ok(nodes.iter().map(|node| node.access(None).boxed_local())).await;
    answer.map(|(table, _)| table)
}
