//! Reads the principals' rules for the rounds. The writer leaves out their tokens.

use std::convert::Infallible;

use futures::{FutureExt, future::select_ok};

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
        let client = &self.archiver.client;
        let nodes: Vec<_> = client.endpoints().iter().map(|node| client.admin(node)).collect();
        let answer = select_ok(nodes.iter().map(|node| node.access(None).boxed_local())).await;
        let read = answer.map(|(table, _)| {
            let mut known = self.archiver.principals.borrow_mut();
            if known.as_ref().is_none_or(|known| known.revision <= table.revision) {
                *known = Some(table);
            }
        });
        self.trouble.check(read.map_err(Problem::from));
    }
}
