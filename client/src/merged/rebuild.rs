//! Runs the followers of a view, and builds the view again if it has applied records that a restore
//! or a promotion has lost. What those records replaced is no longer in memory.

use futures::future::select_all;
use tokio::sync::watch;

use super::{
    follow::{Follower, RecordsLost, Shared, TailStatus},
    state::State,
};
use crate::{
    client::Client,
    errors::{Error, Result},
};

/// The logs of a view.
pub(super) struct Logs {
    pub client: Client,
    pub name: String,
    pub sites: Vec<String>,
    pub own_site: Option<String>,
}

impl Logs {
    /// Keeps `shared` up to date until that is impossible.
    pub async fn run(&self, shared: &watch::Sender<Shared>) -> Error {
        loop {
            if let Err(error) = self.follow(shared).await {
                return error;
            }
            match self.read_again().await {
                Ok(new) => drop(shared.send_replace(new)),
                Err(error) => {
                    let message = format!(
                        "a restore or a promotion has lost records that the view includes, so it \
                         must be built from a state without them: {}",
                        error.message()
                    );
                    return error.with_message(message);
                }
            }
        }
    }

    async fn follow(&self, shared: &watch::Sender<Shared>) -> Result<RecordsLost> {
        let mut followers = Vec::new();
        for (index, site) in self.sites.iter().enumerate() {
            let follower = Follower {
                client: self.client.clone(),
                shared: shared.clone(),
                index,
                site: site.clone(),
                log: format!("{site}/{}", self.name),
                own: self.own_site.as_ref() == Some(site),
                found: false,
                found_at: None,
            };
            followers.push(Box::pin(follower.run()));
        }
        select_all(followers).await.0
    }

    /// Readers keep the old state meanwhile, because an unfinished one has replaced values.
    async fn read_again(&self) -> Result<Shared> {
        let empty = || Shared::new(State::new(&self.name), self.sites.len());
        loop {
            let (new, mut changes) = watch::channel(empty());
            let caught_up = async {
                let is_done = |tail: &TailStatus| matches!(tail.caught_up, Some(Ok(())));
                changes.wait_for(|shared| shared.tails.iter().all(is_done)).await.is_ok()
            };
            tokio::select! {
                biased;
                ended = self.follow(&new) => {
                    let RecordsLost = ended?;
                }
                _ = caught_up => return Ok(new.send_replace(empty())),
            }
        }
    }
}
