//! Writes the history during a run, so that it is there even if the run fails.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{BufWriter, Write as _},
    path::{Path, PathBuf},
    sync::Arc,
    time::Instant,
};

use anyhow::{Context as _, Result};
use parking_lot::{Mutex, MutexGuard};
use quorate_jepsen_core::{
    history::{Event, History, write_event},
    ids::{Moment, OpId, Process, RecordId, Stamp},
    op::{Answer, Call},
};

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
    acknowledged: usize,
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
            acknowledged: 0,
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
        self.state().acknowledged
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
        if matches!(event, Event::Return { answer: Answer::Appended { .. }, .. }) {
            self.acknowledged += 1;
        }
        self.events.push(event);
    }
}
