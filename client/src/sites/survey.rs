//! Asks the sites for their links. Only calls start a survey, so an idle client sends nothing.

use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use bytes::Bytes;
use futures::{StreamExt, stream::FuturesUnordered};
use quorate_proto::admin::v1::{WhoAmIRequest, WhoAmIResponse};
use tokio::sync::Notify;

use super::{
    Options, Site,
    roles::{Place, Roles},
};
use crate::{
    errors::Error,
    runtime::{self, Instant},
};

/// The pause between two surveys of a site while calls succeed.
const ROUTINE: Duration = Duration::from_secs(1);

/// The same while calls fail. It adds to the writers' pause in a switch.
const URGENT: Duration = Duration::from_millis(100);

/// A call waits for a survey if the last one is older than this.
const OUTDATED: Duration = Duration::from_secs(5);

/// How long a node may take to answer.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// A survey asks this many nodes at once, because one may be silent or behind.
const NODES_ASKED: usize = 5;

/// The surveys of one site.
#[derive(Default)]
struct Contact {
    is_running: bool,
    /// The number of surveys so far. Each asks other nodes, if there are many.
    count: usize,
    /// When the last complete one began.
    asked: Option<Instant>,
    /// Why no node has answered it.
    problem: Option<Error>,
    cluster_id: Option<Bytes>,
}

impl Contact {
    fn is_older_than(&self, age: Duration) -> bool {
        self.asked.is_none_or(|asked| asked.elapsed() >= age)
    }

    /// A site that is down delays only the first calls.
    fn is_awaited(&self) -> bool {
        self.problem.is_none() && self.is_older_than(OUTDATED)
    }
}

struct State {
    roles: Roles,
    contacts: Vec<Contact>,
}

/// The sites of a client, and what it knows about them.
pub(crate) struct Sites {
    /// Never empty.
    pub(super) all: Vec<Site>,
    pub(super) options: Options,
    state: Mutex<State>,
    surveyed: Notify,
}

impl Sites {
    pub(crate) fn new(all: Vec<Site>, options: Options) -> Arc<Self> {
        assert!(!all.is_empty(), "a client has a first site");
        let contacts = all.iter().map(|_| Contact::default()).collect();
        let state = Mutex::new(State { roles: Roles::default(), contacts });
        Arc::new(Self { all, options, state, surveyed: Notify::new() })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics while holding it")
    }

    /// Where `log` is written, as far as the client knows.
    pub(super) fn place(self: &Arc<Self>, log: &str) -> Place {
        let mut state = self.state();
        self.refresh(&mut state, ROUTINE);
        state.roles.choose(log)
    }

    /// The patterns of all known links.
    pub(super) fn patterns(&self) -> Vec<String> {
        self.state().roles.patterns()
    }

    /// Asks again soon, because a call has failed.
    pub(super) fn doubt(self: &Arc<Self>) {
        self.refresh(&mut self.state(), URGENT);
    }

    /// Waits until the sites have reported recently, so that a stale site is not chosen only because
    /// it answers first.
    pub(super) async fn settled(self: &Arc<Self>) {
        loop {
            let surveyed = self.surveyed.notified();
            {
                let mut state = self.state();
                if !state.contacts.iter().any(Contact::is_awaited) {
                    return;
                }
                self.refresh(&mut state, ROUTINE);
            }
            surveyed.await;
        }
    }

    /// Whether a link that existed at `moment` would be known, if the first site has it.
    pub(super) fn was_surveyed_after(&self, moment: Instant) -> bool {
        self.state().contacts[0].asked.is_some_and(|asked| asked >= moment)
    }

    /// The first site that has answered its last survey, or else the first that has refused it.
    pub(super) fn first_answering(&self) -> usize {
        let answers = |contact: &Contact| contact.asked.is_some() && contact.problem.is_none();
        let refuses = |contact: &Contact| contact.problem.as_ref().is_some_and(Error::is_from_node);
        let state = self.state();
        let first = state.contacts.iter().position(answers);
        first.or(state.contacts.iter().position(refuses)).unwrap_or(0)
    }

    /// Why a site can't be asked, if there is such a site.
    pub(super) fn problem(&self) -> Option<Error> {
        self.state().contacts.iter().find_map(|contact| contact.problem.clone())
    }

    fn refresh(self: &Arc<Self>, state: &mut State, pause: Duration) {
        for (site, contact) in state.contacts.iter_mut().enumerate() {
            // Nodes log refused credentials.
            let was_refused = contact.problem.as_ref().is_some_and(|error| !error.is_retryable());
            let pause = if was_refused { ROUTINE } else { pause };
            if !contact.is_running && contact.is_older_than(pause) {
                contact.is_running = true;
                runtime::spawn(self.clone().survey(site, contact.count));
                contact.count += 1;
            }
        }
    }

    /// The first answer completes a survey. Later ones still count.
    async fn survey(self: Arc<Self>, site: usize, number: usize) {
        let began = runtime::now();
        let Site { transport, routing } = &self.all[site];
        let mut nodes = routing.endpoints();
        let first = number * NODES_ASKED % nodes.len();
        nodes.rotate_left(first);
        nodes.truncate(NODES_ASKED);
        let mut answers = FuturesUnordered::new();
        for node in &nodes {
            answers.push(transport.call(node, WhoAmIRequest {}, ANSWER_WITHIN));
        }
        let mut is_complete = false;
        let mut problem: Option<Error> = None;
        while let Some(answer) = answers.next().await {
            match answer {
                Ok(answer) => {
                    self.learn(site, answer);
                    if !std::mem::replace(&mut is_complete, true) {
                        self.complete(site, began, None);
                    }
                }
                Err(error) => problem = problem.filter(Error::is_from_node).or(Some(error)),
            }
        }
        if !is_complete {
            self.complete(site, began, problem);
        }
    }

    fn learn(&self, site: usize, answer: WhoAmIResponse) {
        let state = &mut *self.state();
        state.contacts[site].cluster_id = Some(answer.cluster_id);
        let now = runtime::now();
        state.roles.learn_ended(site, answer.ended_links, now);
        state.roles.learn(site, answer.links, now);
        let ids = state.contacts.iter().map(|contact| contact.cluster_id.clone());
        if let Some(ids) = ids.collect::<Option<Vec<_>>>() {
            state.roles.keep_among(&ids);
        }
    }

    fn complete(&self, site: usize, began: Instant, problem: Option<Error>) {
        let mut state = self.state();
        let contact = &mut state.contacts[site];
        if let Some(error) = problem.as_ref().filter(|_| contact.problem.is_none()) {
            tracing::warn!(%error, "a site can't be used, so the client can't follow a switch to it");
        }
        contact.is_running = false;
        contact.asked = Some(began);
        contact.problem = problem;
        self.surveyed.notify_waiters();
    }
}
