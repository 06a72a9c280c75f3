//! Passes the observations of all clients to the history and to the rules, and tracks their progress.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use anyhow::{Result, ensure};
use parking_lot::Mutex;
use quorate_jepsen_core::{history::Event, ids::Moment};

use super::{
    ledger::Ledger,
    seen::{Contents, Seen, Stream},
};
use crate::{finding::Finding, record::Recorder};

/// Something that succeeds again and again while the application is served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Activity {
    Writing(Stream),
    Reading(Stream),
    Committing,
    Working,
}

#[derive(Debug)]
struct Failure {
    at: Moment,
    what: String,
}

#[derive(Debug, Default)]
struct State {
    ledger: Ledger,
    last_success: BTreeMap<Activity, Moment>,
    last_error: BTreeMap<Activity, String>,
    /// The latest error of a client whose library should hide a planned switch.
    latest_failure: Option<Failure>,
    /// Each rule is reported once, because every later read would break it again.
    reported: BTreeSet<&'static str>,
}

/// The journal of the clients at one site.
#[derive(Clone, Debug)]
pub(super) struct Journal {
    pub(super) recorder: Recorder,
    pub(super) site: usize,
    state: Arc<Mutex<State>>,
}

impl Journal {
    pub(super) fn new(recorder: Recorder, site: usize) -> Self {
        Self { recorder, site, state: Arc::default() }
    }

    /// A separate journal for clients at another site, which begins with what this one knows.
    pub(super) fn continued_at(&self, site: usize) -> Self {
        let next = Self::new(self.recorder.clone(), site);
        next.state.lock().ledger = self.state.lock().ledger.clone();
        next
    }

    pub(super) fn add(&self, seen: &Seen) {
        let mut state = self.state.lock();
        let at = self.recorder.moment();
        let site = self.site;
        let json = serde_json::to_value(seen).expect("all keys are text");
        self.recorder.add(Event::Application { at, site, seen: json });
        if let Err(Finding { name, what }) = state.ledger.add(at, seen)
            && state.reported.insert(name)
        {
            self.recorder.found(&Finding { name, what: format!("site {site}: {what}") });
        }
    }

    /// Notes how an attempt has ended. Errors are normal during a fault.
    pub(super) fn attempted(&self, activity: Activity, result: Result<()>) {
        let mut state = self.state.lock();
        if let Err(why) = result {
            // The reader of the compacted topic sends single requests, which no library repeats.
            if activity != Activity::Reading(Stream::Profiles) {
                let what = format!("{activity:?}: {why:#}");
                state.latest_failure = Some(Failure { at: self.recorder.moment(), what });
            }
            state.last_error.insert(activity, format!("{why:#}"));
        } else {
            state.last_error.remove(&activity);
            state.last_success.insert(activity, self.recorder.moment());
        }
    }

    /// Fails unless every activity has succeeded after this moment.
    pub(super) fn check_served_since(&self, since: Moment) -> Result<()> {
        let state = self.state.lock();
        let writing = Stream::ALL.map(Activity::Writing).into_iter();
        let reading = Stream::KEYED.map(Activity::Reading);
        for activity in writing.chain(reading).chain([Activity::Committing, Activity::Working]) {
            let why = state.last_error.get(&activity).map_or("it has no answer", String::as_str);
            ensure!(state.last_success.get(&activity) > Some(&since), "{activity:?}: {why}");
        }
        Ok(())
    }

    /// Fails if a client library has returned an error after this moment.
    pub(super) fn check_no_error_since(&self, since: Moment) -> Result<(), Finding> {
        match &self.state.lock().latest_failure {
            Some(Failure { at, what }) if *at > since => {
                Err(Finding { name: "app-noticed-switch", what: what.clone() })
            }
            _ => Ok(()),
        }
    }

    pub(super) fn check_drained(&self, contents: &Contents) -> Result<(), Finding> {
        self.state.lock().ledger.check_drained(contents)
    }
}
