//! Writes the history during a run, so that it is there even if the run fails.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{BufWriter, Write as _},
    path::{Path, PathBuf},
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result};
use parking_lot::{Mutex, MutexGuard};
use quorate_jepsen_core::{
    history::{Event, History, write_event},
    ids::{Moment, Offset, OpId, Process, RecordId, Stamp},
    op::{Answer, Call},
    seed::Seed,
};

use crate::{finding::Finding, known, scene::Scene};

/// Something that belongs into the results, and that the history doesn't show.
#[derive(Clone, Debug)]
pub enum Remark {
    /// It makes the run invalid.
    Failure(Moment, String),
    /// A known failure, which leaves the run valid.
    Known(Moment, String),
    /// It makes the verdict unknown.
    Gap(String),
    /// It is only printed.
    Summary(String),
}

/// The first record of an acknowledged append.
#[derive(Clone, Debug)]
pub struct Acknowledged {
    pub log: String,
    pub offset: Offset,
}

/// The history of a run that goes on, shared by all clients.
#[derive(Clone, Debug)]
pub struct Recorder(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    start: Instant,
    path: PathBuf,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    next_op: u64,
    next_process: u32,
    next_record: u64,
    /// The log of each append that has no answer yet.
    open: BTreeMap<OpId, String>,
    acknowledged: Vec<Acknowledged>,
    /// When an append was last refused.
    refused: Option<Instant>,
    remarks: Vec<Remark>,
    scene: Scene,
    /// When the last turn ended.
    recovered: Option<Moment>,
    /// By activity, since they were last taken.
    latencies: BTreeMap<String, Vec<Duration>>,
    events: Vec<Event>,
    file: BufWriter<File>,
}

impl Recorder {
    /// Starts the history of a run in `dir`.
    ///
    /// # Errors
    /// The file can't be created.
    pub fn new(dir: &Path, name: &str, seed: u64) -> Result<Self> {
        let path = dir.join("history.jsonl");
        let file = File::create(&path).with_context(|| format!("creating {}", path.display()))?;
        let state = State {
            next_op: 0,
            next_process: 0,
            next_record: 0,
            open: BTreeMap::new(),
            acknowledged: Vec::new(),
            refused: None,
            remarks: Vec::new(),
            scene: Scene::default(),
            recovered: None,
            latencies: BTreeMap::new(),
            events: Vec::new(),
            file: BufWriter::new(file),
        };
        let recorder =
            Self(Arc::new(Shared { start: Instant::now(), path, state: Mutex::new(state) }));
        recorder.add(Event::Run { name: name.to_owned(), seed });
        Ok(recorder)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // Each change is a single push, so a client that panicked left a consistent state.
        self.0.state.lock()
    }

    fn now(&self) -> Moment {
        Moment(u64::try_from(self.0.start.elapsed().as_nanos()).expect("a run of 584 years"))
    }

    /// The file with the history.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.0.path
    }

    /// The id of a new sequential client.
    #[must_use]
    pub fn process(&self) -> Process {
        let mut state = self.state();
        state.next_process += 1;
        Process(state.next_process)
    }

    /// New record ids.
    #[must_use]
    pub fn fresh_records(&self, count: usize) -> Vec<RecordId> {
        let mut state = self.state();
        let first = state.next_record;
        state.next_record += count as u64;
        (first..state.next_record).map(RecordId).collect()
    }

    /// Records a call. The time is taken under the lock, so that two calls that follow each other have
    /// their times in that order.
    #[must_use]
    pub fn invoke(&self, process: Process, call: Call) -> OpId {
        let mut state = self.state();
        let op = OpId(state.next_op);
        state.next_op += 1;
        let at = self.now();
        state.push(Event::Invoke { op, process, at, call });
        op
    }

    /// The current time, for [`Recorder::invoke_at`].
    #[must_use]
    pub fn moment(&self) -> Moment {
        self.now()
    }

    /// Records a call that was made earlier.
    #[must_use]
    pub fn invoke_at(&self, process: Process, call: Call, at: Moment) -> OpId {
        let mut state = self.state();
        let op = OpId(state.next_op);
        state.next_op += 1;
        state.push(Event::Invoke { op, process, at, call });
        op
    }

    /// Records the answer to a call.
    pub fn answer(&self, op: OpId, answer: Answer) {
        let at = self.now();
        self.add(Event::Return { op, at, answer });
    }

    /// Records an event of the cluster, and prints it.
    pub fn fault(&self, what: impl Into<String>) {
        let (at, what) = (self.now(), what.into());
        eprintln!("{:>9.3} s  {what}", at.0 as f64 / 1e9);
        self.add(Event::Fault { at, what });
    }

    /// Runs a task. If it fails, this is recorded at once, although its result is collected only after the load.
    ///
    /// # Errors
    /// Those of the task.
    pub async fn noting_failure<T>(self, task: impl Future<Output = Result<T>>) -> Result<T> {
        task.await.inspect_err(|why| self.fault(format!("FAILED: {why:#}")))
    }

    /// Adds an event.
    pub fn add(&self, event: Event) {
        self.state().push(event);
    }

    /// The number of appends that were acknowledged so far.
    #[must_use]
    pub fn acknowledged(&self) -> usize {
        self.state().acknowledged.len()
    }

    /// One of the acknowledged appends.
    #[must_use]
    pub fn any_acknowledged(&self, seed: &mut Seed) -> Option<Acknowledged> {
        let state = self.state();
        (!state.acknowledged.is_empty()).then(|| seed.pick(&state.acknowledged).clone())
    }

    /// Whether an append was refused so recently.
    #[must_use]
    pub fn was_refused_within(&self, time: Duration) -> bool {
        self.state().refused.is_some_and(|at| at.elapsed() < time)
    }

    #[must_use]
    pub fn scene(&self) -> Scene {
        self.state().scene
    }

    pub fn change_scene(&self, change: impl FnOnce(&mut Scene)) {
        let mut state = self.state();
        let was_calm = state.scene.is_calm();
        change(&mut state.scene);
        if !was_calm && state.scene.is_calm() {
            state.recovered = Some(self.now());
        }
    }

    /// Whether no turn has lasted into the time since this moment.
    #[must_use]
    pub fn is_calm_since(&self, since: Moment) -> bool {
        let state = self.state();
        state.scene.is_calm() && state.recovered.is_none_or(|recovered| recovered < since)
    }

    /// Makes the run invalid, unless this is a known failure under the current fault. The run goes on.
    pub fn found(&self, finding: &Finding) {
        match self.scene().fault.and_then(|fault| known::excuse(finding, fault)) {
            Some(line) => self.known(line),
            None => self.failed(finding.to_string()),
        }
    }

    /// Records a known failure.
    pub fn known(&self, line: String) {
        self.fault(&line);
        self.state().remarks.push(Remark::Known(self.now(), line));
    }

    /// Makes the run invalid, for a failure that is given as text.
    pub fn failed(&self, what: String) {
        self.fault(format!("FAILED: {what}"));
        self.state().remarks.push(Remark::Failure(self.now(), what));
    }

    /// Records that the run has not covered something that it should, so that it is no pass.
    pub fn not_covered(&self, what: String) {
        self.state().remarks.push(Remark::Gap(what));
    }

    /// Adds a line to the results.
    pub fn summarize(&self, what: String) {
        self.state().remarks.push(Remark::Summary(what));
    }

    /// Notes how long a successful call has taken.
    pub fn timed(&self, activity: String, latency: Duration) {
        self.state().latencies.entry(activity).or_default().push(latency);
    }

    /// The latencies since the last call, by activity. Each activity has at least one.
    #[must_use]
    pub fn take_latencies(&self) -> BTreeMap<String, Vec<Duration>> {
        std::mem::take(&mut self.state().latencies)
    }

    /// The remarks so far.
    #[must_use]
    pub fn remarks(&self) -> Vec<Remark> {
        self.state().remarks.clone()
    }

    /// The logs and stamps of the acknowledged appends that were called after this moment.
    #[must_use]
    pub fn appended_since(&self, since: Moment) -> Vec<(String, Option<Stamp>)> {
        let (mut stamps, mut appended) = (BTreeMap::new(), Vec::new());
        for event in self.state().events.iter().rev() {
            match event {
                Event::Return { op, answer: Answer::Appended { stamp, .. }, .. } => {
                    stamps.insert(*op, *stamp);
                }
                Event::Invoke { call: Call::Append(_), at, .. } if *at < since => break,
                Event::Invoke { op, call, .. } => {
                    appended.extend(stamps.get(op).map(|stamp| (call.log().to_owned(), *stamp)));
                }
                _ => {}
            }
        }
        appended
    }

    /// The history so far.
    ///
    /// # Errors
    /// It can't be written, or is inconsistent.
    pub fn history(&self) -> Result<History> {
        let mut state = self.state();
        state.file.flush()?;
        Ok(History::from_events(state.events.iter().cloned())?)
    }
}

impl State {
    fn push(&mut self, event: Event) {
        write_event(&mut self.file, &event).expect("the history must be written");
        match &event {
            Event::Invoke { op, call: Call::Append(append), .. } => {
                self.open.insert(*op, append.log.clone());
            }
            Event::Return { op, answer, .. } => match (self.open.remove(op), answer) {
                (Some(log), Answer::Appended { first_offset, .. }) => {
                    self.acknowledged.push(Acknowledged { log, offset: *first_offset });
                }
                (Some(_), Answer::Refused { .. }) => self.refused = Some(Instant::now()),
                _ => {}
            },
            // These are judged at once, and would take most of the memory of a long run.
            Event::Application { .. } => return,
            _ => {}
        }
        self.events.push(event);
    }
}
