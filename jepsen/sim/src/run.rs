//! One run: a cluster, clients, faults, recovery, and the verdict.

use std::{cell::RefCell, collections::BTreeMap, time::Duration};

use quorate_jepsen_core::{
    check::{self, Verdict},
    history::{Event, History},
    op::{Answer, Op},
    seed::Seed,
};
use quorate_raft_node::raft::settings::Timing;

use crate::{
    cluster::{self, Cluster, Shape},
    dice,
    invariants::{
        Violation,
        access::Access,
        agreement::Agreement,
        leaders::Leaders,
        ownership, pipes, retention,
        service::{self, Service},
        stalls::Stalls,
        succession::Succession,
    },
    mutants,
    nemesis::Nemesis,
    operator, placement, record,
    schedule::{self, Planned, Theme},
    settle::{self, Standstill},
    sites, splits,
    trace::Trace,
    workload::{self, Mix, principals},
    world::{self, Traffic},
};

/// What is run.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The seed of everything random.
    pub seed: u64,
    /// For how long there are faults, in ticks.
    pub fault_ticks: u64,
    /// Nodes; drawn if `None`.
    pub nodes: Option<u64>,
    /// Groups; drawn if `None`.
    pub groups: Option<u32>,
    /// Whether logs are deleted and created again; drawn if `None`.
    pub recreated: Option<bool>,
    /// Whether there are principals, whose rules change; drawn if `None`.
    pub principals: Option<bool>,
    /// Whether workers move records from one log to another; drawn if `None`.
    pub pipes: Option<bool>,
    /// The theme of its faults; drawn if `None`.
    pub theme: Option<Theme>,
    /// Replaces the drawn schedule.
    pub schedule: Option<Vec<Planned>>,
    /// A fault planted in the code under test.
    pub mutant: Option<&'static str>,
    /// Print the trace.
    pub trace: bool,
}

/// How a run went.
#[derive(Clone, Debug)]
pub struct Outcome {
    pub seed: u64,
    /// Violations, sorted, at most a few of each property.
    pub violations: Vec<Violation>,
    /// What is missing for a verdict.
    pub missing: Vec<String>,
    /// The faults that were planned.
    pub schedule: Vec<Planned>,
    /// How often each fault was carried out, and other counts.
    pub counts: BTreeMap<&'static str, u64>,
    /// The number of lines of the trace, and their hash.
    pub trace: (u64, u64),
    /// Simulated milliseconds.
    pub ticks: u64,
    /// What the clients did and saw.
    pub history: History,
}

impl Outcome {
    /// The verdict. A violation counts even if the run covered too little otherwise.
    #[must_use]
    pub fn verdict(&self) -> Verdict {
        if !self.violations.is_empty() {
            Verdict::Invalid
        } else if !self.missing.is_empty() {
            Verdict::Unknown
        } else {
            Verdict::Valid
        }
    }

    /// The properties that are broken.
    #[must_use]
    pub fn properties(&self) -> Vec<&str> {
        let mut names: Vec<&str> = self.violations.iter().map(|v| v.property.as_str()).collect();
        names.dedup();
        names
    }
}

/// The code under test panicked.
pub const PANIC: &str = "panic";

/// A group's core stopped unexpectedly.
pub const STOPPED: &str = "core-stopped";

/// A node does not start with what a crash left.
pub const NO_START: &str = "no-start";

/// A run with more violations than this ends early.
const MANY: usize = 50;

/// How many violations of one property are kept.
const EXAMPLES: usize = 3;

thread_local! {
    static PANICS: RefCell<Option<Vec<String>>> = const { RefCell::new(None) };
}

/// Notes the panics in runs; others are printed as usual.
pub fn note_panics() {
    let usual = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        let noted = PANICS.with_borrow_mut(|panics| match panics {
            Some(panics) => {
                panics.push(info.to_string());
                true
            }
            None => false,
        });
        if !noted {
            usual(info);
        }
    }));
}

/// Runs a plan, in its own thread.
///
/// # Panics
/// The plan has a mutant, and this build has none.
#[must_use]
pub fn run(plan: &Plan) -> Outcome {
    assert!(mutants::ARE_BUILT || plan.mutant.is_none(), "a mutant needs the feature `planted`");
    let plan = plan.clone();
    let thread = std::thread::Builder::new().name(format!("seed-{}", plan.seed));
    let running = thread.spawn(move || {
        let seed = Seed::new(plan.seed);
        let plan = Plan { theme: plan.theme.map(|theme| theme.resolve(&seed)), ..plan };
        dice::seed_thread(&seed);
        PANICS.set(Some(Vec::new()));
        #[cfg(feature = "planted")]
        quorate_state_machine::planted::thread::plant(plan.mutant);
        Run::new(&plan, seed).finish(&plan)
    });
    let running = running.expect("a thread for the run");
    running.join().expect("a run notes the panics of what it runs, and has none itself")
}

/// How many nodes changes of members can add.
const SPARES: u64 = 3;

/// The shape of the run with this seed.
fn shape(plan: &Plan, seed: &Seed) -> Shape {
    let mut seed = seed.fork("shape");
    let nodes = if seed.one_in(4) { 5 } else { 3 };
    let groups = [1, 1, 2, 3][seed.below(4) as usize];
    let timing = match seed.below(3) {
        0 => Timing { heartbeat_ms: 100, election_min_ms: 500, election_max_ms: 1000 },
        1 => Timing { heartbeat_ms: 50, election_min_ms: 250, election_max_ms: 500 },
        // Candidates get in each other's way.
        _ => Timing { heartbeat_ms: 50, election_min_ms: 300, election_max_ms: 320 },
    };
    let recreated = seed.fork("recreated").one_in(2);
    let principals = seed.fork("principals").one_in(3);
    let pipes = seed.fork("pipes").one_in(4);
    let is_drawn = plan.theme.is_none() && plan.groups.is_none() && plan.recreated.is_none();
    let mut of_splits = seed.fork("splits");
    let (groups, splits) =
        match plan.theme == Some(Theme::Splits) || is_drawn && of_splits.one_in(5) {
            true => *of_splits.pick(&[(2, 1), (2, 1), (3, 1), (3, 2), (4, 3)]),
            false => (groups, 0),
        };
    let groups = plan.groups.unwrap_or(groups);
    let shape = Shape {
        sites: 1,
        nodes: plan.nodes.unwrap_or(nodes),
        spares: SPARES,
        groups,
        splits: splits.min(groups - 1),
        heir: 0,
        replicas: 3,
        zones: 1,
        timing,
        retain_bytes: 4096 << seed.below(5),
        flush_interval: Duration::from_millis(500 + seed.below(4000)),
        // None, fewer than a read asks for, plenty.
        tail_cache_bytes: *seed.pick(&[0, 500, 1 << 20]),
        sync_ticks: *seed.pick(&[(0, 3), (0, 3), (2, 10), (5, 30)]),
        // Their writers keep a group busy, and some faults only show in a group that is idle for a while.
        recreated: plan.recreated.unwrap_or(recreated),
        principals: plan.principals.unwrap_or(principals),
        pipes: plan.pipes.unwrap_or(pipes),
    };
    if matches!(plan.theme, Some(Theme::HungDisks | Theme::FlakyLinks | Theme::HalfAlive)) {
        // Workers keep the groups busy while these faults last.
        return Shape { pipes: true, ..shape };
    }
    if plan.theme == Some(Theme::Placement) {
        let mut seed = seed.fork("placement");
        let (groups, splits, heir) = *seed.pick(&[
            (1, 0, 1),
            (2, 1, 1),
            (2, 1, 1),
            (2, 0, 2),
            (3, 2, 1),
            (3, 2, 2),
            (3, 1, 2),
        ]);
        let nodes = plan.nodes.unwrap_or(*seed.pick(&[5, 5, 5, 6, 6, 6, 7, 9]));
        let (replicas, zones) =
            (if nodes > 5 && seed.one_in(6) { 5 } else { 3 }, *seed.pick(&[1, 3, 3]));
        return Shape { nodes, groups, splits, heir, replicas, zones, ..shape };
    }
    if !plan.theme.is_some_and(Theme::has_sites) {
        return shape;
    }
    let nodes = plan.nodes.unwrap_or(3);
    let splits = u32::from(groups > 1 && !of_splits.one_in(3));
    Shape {
        sites: 3,
        splits,
        nodes,
        spares: 0,
        recreated: false,
        principals: false,
        pipes: true,
        ..shape
    }
}

struct Run {
    cluster: Option<Cluster>,
    shape: Shape,
    access: Access,
    agreement: Agreement,
    leaders: Leaders,
    stalls: Stalls,
    found: Vec<Violation>,
    nemesis: Nemesis,
    schedule: Vec<Planned>,
    seed: Seed,
}

/// Ticks for the first election and the creation of the logs, with plenty to spare.
const START_TIMEOUT: u64 = 20_000;

impl Run {
    fn new(plan: &Plan, seed: Seed) -> Self {
        world::begin(&seed, Trace::new(plan.trace));
        let shape = shape(plan, &seed);
        let mut found = Vec::new();
        let cluster = Cluster::start(shape, &seed)
            .inspect_err(|why| found.push(Violation::new(NO_START, format!("{why:#}"))))
            .ok();
        Self {
            cluster,
            shape,
            access: Access::default(),
            agreement: Agreement::default(),
            leaders: Leaders::default(),
            stalls: Stalls::default(),
            found,
            nemesis: Nemesis::new(&[], &seed),
            schedule: Vec::new(),
            seed,
        }
    }

    /// Lets one tick pass, and checks all invariants.
    fn tick(&mut self) {
        let Some(cluster) = &mut self.cluster else { return };
        if let Err(why) = cluster.tick() {
            self.found.push(Violation::new(NO_START, format!("{why:#}")));
        }
        if let Some(why) = cluster.failed() {
            self.found.push(Violation::new(NO_START, why));
        }
        self.access.look();
        self.agreement.look(&mut self.found);
        self.leaders.look(&mut self.found);
        self.stalls.look(self.shape.groups, &mut self.found);
        for id in cluster::in_service() {
            let Some(node) = cluster::node(id) else { continue };
            operator::note_groups(node.logs.context.replicas.group_count());
            for group in &node.groups() {
                if let Some(why) = cluster::stopped(group) {
                    let what = format!("n{id}, group {}: {why}", group.id.0);
                    self.found.push(Violation::new(STOPPED, what));
                }
            }
        }
        let panics = PANICS.with_borrow_mut(|p| p.as_mut().map(std::mem::take).unwrap_or_default());
        self.found.extend(panics.into_iter().map(|what| Violation::new(PANIC, what)));
    }

    /// Goes on until `until` holds, for at most this many ticks. False if it never did.
    fn go(&mut self, ticks: u64, mut until: impl FnMut(&mut Self) -> bool) -> bool {
        for _ in 0..ticks {
            if self.found.len() > MANY {
                return false;
            }
            self.tick();
            if until(self) {
                return true;
            }
        }
        false
    }

    fn no_progress(&mut self, what: String) {
        let leaders: Vec<_> = self.shape.group_numbers().into_iter().map(cluster::leader).collect();
        let what = format!("{what} (leaders: {leaders:?})");
        self.found.push(Violation::new(settle::NO_PROGRESS, what));
    }

    /// Goes on until the operator has finished, and all sites have the same logs and cursors.
    fn sites_agree(&mut self) -> bool {
        let task = sites::compare(&self.shape);
        let agreed = self.go(settle::TIMEOUT, |_| settle::is_done(&task));
        if !agreed {
            self.no_progress(format!("the sites do not agree: {}", sites::describe()));
        }
        agreed
    }

    /// Goes on until nothing moves, and the nodes have deleted what has moved away.
    fn placement_settles(&mut self) -> bool {
        placement::settle();
        if !self.go(settle::TIMEOUT, |_| settle::is_done(placement::SETTLED)) {
            self.no_progress(format!("the moves do not end: {}", placement::describe()));
            return false;
        }
        self.go(settle::TIMEOUT, |run| {
            world::tick().is_multiple_of(50) && placement::violations(&run.shape).is_empty()
        });
        self.found.extend(placement::violations(&self.shape));
        true
    }

    /// Reads sites that don't agree, so that the history shows what they have lost.
    fn read_back_sites(&mut self) {
        settle::read_back(&self.shape);
        self.go(settle::TIMEOUT, |run| settle::all_done("read", &run.shape));
    }

    fn live(&mut self, plan: &Plan) {
        let shape = self.shape;
        settle::create_logs(&shape);
        if !self.go(START_TIMEOUT, |run| settle::all_done("create", &run.shape)) {
            return self.no_progress("the logs could not be created".to_owned());
        }
        let sites = plan.theme.filter(|theme| theme.has_sites());
        if let (Some(theme), Some(cluster)) = (sites, &mut self.cluster) {
            sites::start(cluster, theme);
            if !self.sites_agree() {
                return;
            }
        }
        // Some runs enable placement under faults. The others have more time for moves.
        let enabled = |run: &mut Self| {
            if !splits::is_placed(&shape) {
                splits::start(&shape, &run.seed);
            }
            splits::is_placed(&shape)
        };
        if shape.heir > 0 && !self.seed.fork("enable").one_in(4) && !self.go(START_TIMEOUT, enabled)
        {
            return self.no_progress("placement could not be enabled".to_owned());
        }
        let begin = world::tick();
        let is_half_alive = plan.theme == Some(Theme::HalfAlive);
        let fault_ticks =
            plan.fault_ticks.max(if is_half_alive { service::FAULT_TICKS } else { 0 });
        let end = begin + fault_ticks;
        self.schedule = match &plan.schedule {
            Some(schedule) => schedule.clone(),
            None => schedule::draw(&self.seed, &shape, plan.theme, begin, end),
        };
        self.nemesis = Nemesis::new(&self.schedule, &self.seed);
        let recreating = u64::from(shape.recreated);
        let mix = Mix {
            producers: 2,
            repeating: 0,
            plain: 2,
            fenced: 2,
            recreating,
            readers: 3,
            principals: shape.principals,
            workers: if shape.pipes { 3 } else { 0 },
            pause_ms: if shape.heir > 0 { 120 } else { 40 },
        };
        workload::start(&shape, &sites.map_or(mix, |theme| sites::mix(theme, mix)), &self.seed);
        if sites.is_none() {
            retention::limit(shape.groups);
        }
        let is_flaky = plan.theme == Some(Theme::FlakyLinks);
        let mut succession = is_flaky.then(|| Succession::begin(shape.groups));
        let mut service = is_half_alive.then(|| Service::begin(shape.groups));
        self.go(fault_ticks, |run| {
            if let Some(service) = &mut service {
                service.look();
            }
            if let Some(succession) = &mut succession {
                succession.look(&mut run.found);
            }
            if let Some(cluster) = &mut run.cluster {
                run.nemesis.step(cluster);
            }
            false
        });
        if let Some(service) = service {
            service.end(&mut self.found);
        }
        if let Some(cluster) = &mut self.cluster {
            self.nemesis.heal(cluster);
        }
        // The clients work on without faults for a while.
        self.go(1000, |_| false);
        if !self.go(settle::TIMEOUT, |_| operator::at_work().is_none()) {
            let job = operator::at_work().map(|job| job.to_string()).unwrap_or_default();
            let why = if shape.heir > 0 { placement::describe() } else { operator::last_failure() };
            return self.no_progress(format!("this does not end: {job}: {why}"));
        }
        if !self.go(settle::TIMEOUT, |run| splits::all_made(&run.shape, &run.seed)) {
            return self.no_progress(format!("the splits do not end: {}", splits::last_failure()));
        }
        workload::stop();
        if !self.go(settle::TIMEOUT, |_| workload::at_work() == 0) {
            return self.no_progress(format!("{} clients hang", workload::at_work()));
        }
        if shape.heir > 0 && !self.placement_settles() {
            return;
        }
        if sites.is_some() && !self.sites_agree() {
            return self.read_back_sites();
        }
        settle::append_to_all(&shape);
        if !self.go(settle::TIMEOUT, |run| settle::all_done("append", &run.shape)) {
            return self.no_progress("a log takes no appends".to_owned());
        }
        let mut standstill = Standstill::default();
        if sites.is_some() {
            sites::lift_bound();
            if !self.sites_agree() {
                return self.read_back_sites();
            }
        }
        if !self.go(settle::TIMEOUT, |_| standstill.look()) {
            return self.no_progress(format!(
                "replicas do not reach one index: {}",
                standstill.describe()
            ));
        }
        settle::read_back(&shape);
        self.go(settle::TIMEOUT, |run| settle::all_done("read", &run.shape));
        // A leader may have proposed something on its own meanwhile, such as a trim.
        if !self.go(settle::TIMEOUT, |_| standstill.look()) {
            return self.no_progress(format!("replicas keep moving: {}", standstill.describe()));
        }
        if let Some(cluster) = &self.cluster {
            settle::compare(cluster, &mut self.found);
        }
        retention::look(&mut self.found);
        ownership::look(&mut self.found);
        match sites {
            Some(_) => sites::verdict::results(shape.groups, &mut self.found),
            None => pipes::look(shape.groups, &mut self.found),
        }
    }

    fn finish(mut self, plan: &Plan) -> Outcome {
        self.live(plan);
        let died_at_points = self.cluster.as_ref().map_or(0, |c| c.died_at_points);
        let replicas =
            placement::map().map_or(cluster::in_service().len(), |map| map.replicas as usize);
        let disks: Vec<_> = self.shape.all_ids().map(crate::disk::stats).collect();
        // Before the world, so that no part of a node outlives it.
        self.cluster = None;
        let ticks = world::tick();
        let (traffic, trace) = world::end();
        let mut record = record::take();
        record.events.push(Event::Run { name: "sim".to_owned(), seed: plan.seed });
        let error_ppm = schedule::MAX_DRIFT_PPM as u64;
        record.events.push(Event::Clocks { error_ppm });
        record.events.push(Event::Expect { replicas });
        let mut found = self.found;
        let mut missing = Vec::new();
        let mut counts = self.nemesis.done().clone();
        let mut history = match History::from_events(record.events) {
            Ok(history) => history,
            Err(why) => {
                missing.push(why.to_string());
                History::default()
            }
        };
        let mut abandoned = None;
        if self.shape.sites > 1 {
            abandoned = sites::verdict::prepare(&mut history, &mut found, &mut counts);
        }
        let report = check::check(&history);
        let of_abandoned = abandoned.map(|history| check::check(&history).anomalies);
        for anomaly in report.anomalies.iter().chain(of_abandoned.iter().flatten()) {
            let what = anomaly.to_string();
            found.push(Violation::new(anomaly.kind.name(), what));
        }
        missing.extend(report.missing.clone());
        let changes = principals::changes();
        self.access.check(&history, &record.on_behalf, &changes, &mut found);
        count(&mut counts, &report.counts, traffic);
        counts.extend(cluster::passed());
        counts.extend(operator::steps());
        counts.extend(splits::counts());
        counts.insert("leader changes", self.leaders.changes());
        counts.insert("refused bounds", record.refused_bounds);
        let answered = changes.iter().filter(|change| change.answered.is_some());
        counts.insert("records piped in steps", workload::pipes::moved().len() as u64);
        counts.insert("claims", workload::pipes::granted().len() as u64);
        counts.insert("changes of principals", answered.count() as u64);
        let refusals = ["NOT_ALLOWED", "NOT_AUTHENTICATED"];
        let by_rules = |op: &&Op| match &op.answer {
            Answer::Refused { kind, .. } => refusals.contains(&kind.as_str()),
            _ => false,
        };
        let refused = history.ops.iter().filter(by_rules);
        counts.insert("calls that no rule allowed", refused.count() as u64);
        counts.insert("deaths at crash points", died_at_points);
        counts.insert("lost log entries", disks.iter().map(|d| d.lost_entries).sum());
        counts.insert("lost votes", disks.iter().map(|d| d.lost_votes).sum());
        found.sort();
        found.dedup();
        let mut kept: Vec<Violation> = Vec::new();
        for violation in found {
            let same = kept.iter().filter(|v| v.property == violation.property).count();
            if same < EXAMPLES {
                kept.push(violation);
            }
        }
        Outcome {
            seed: plan.seed,
            violations: kept,
            missing,
            schedule: self.schedule,
            counts,
            trace: trace.digest(),
            ticks,
            history,
        }
    }
}

fn count(counts: &mut BTreeMap<&'static str, u64>, of: &check::Counts, traffic: Traffic) {
    counts.insert("records acknowledged", of.acknowledged as u64);
    counts.insert("records refused", of.refused as u64);
    counts.insert("records unknown", of.unknown as u64);
    counts.insert("records unknown but stored", of.unknown_present as u64);
    counts.insert("fences", of.fences as u64);
    counts.insert("logs deleted", of.deleted as u64);
    counts.insert("reads", of.reads as u64);
    counts.insert("messages delivered", traffic.delivered);
    counts.insert("messages lost", traffic.lost);
    counts.insert("requests twice", traffic.twice);
}
