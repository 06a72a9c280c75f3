//! Clusters of one node that stand for sites, and the runners of the links between them.

use std::{fs, ops::Deref, thread};

use quorate_client::Client;
use quorate_local::Process;

use crate::cluster::{Cluster, TIMEOUT};

/// A site. It must be used on the test's own thread: its processes end with the thread that started them.
pub struct Site {
    pub cluster: Cluster,
    /// The path of the profile with which other sites reach this one.
    pub profile: String,
}

impl Deref for Site {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl Site {
    /// Two sites, with different numbers of groups.
    pub fn pair() -> (Self, Self) {
        (Self::with_groups(2), Self::with_groups(1))
    }

    /// Sites that are to be linked need different numbers: the cluster's id is derived from it.
    pub fn with_groups(groups: u32) -> Self {
        Self::of(Cluster::another(groups), "")
    }

    /// `credentials` are further lines of the profile.
    pub fn of(cluster: Cluster, credentials: &str) -> Self {
        let profile = cluster.path("profile.toml").to_str().expect("UTF-8").to_owned();
        let text = format!("endpoints = [\"{}\"]\n{credentials}", cluster.address(1));
        fs::write(&profile, text).expect("a file");
        Self { cluster, profile }
    }

    /// A client of this site, if it is not secured.
    pub fn client(&self) -> Client {
        Client::builder().endpoints([self.address(1)]).build().expect("a valid address")
    }

    /// Mirrors the logs of `source` that match `pattern` to this site, and waits for a proven age.
    pub fn mirror(&self, link: &str, source: &Self, pattern: &str) -> Runner {
        self.ok(&["mirror", "create", link, "--from", &source.profile, "--logs", pattern]);
        let runner = self.run(link, source, &[]);
        self.wait("a proven age", |site| {
            assert!(runner.0.is_running(), "the runner has exited");
            site.json(&["mirror", "status", link])["links"][0]["age_ms"].is_u64()
        });
        runner
    }

    /// Starts the runner of an existing link.
    pub fn run(&self, link: &str, other: &Self, options: &[&str]) -> Runner {
        let args = [&["mirror", "run", link, "--from", &other.profile], options].concat();
        let mut process = Process::new(self.path(&format!("runner-{link}.log")));
        process.start(self.command(&args)).expect("quorate starts");
        Runner(process)
    }
}

/// `quorate mirror run`. It is killed when this is dropped.
pub struct Runner(pub Process);

impl Runner {
    /// Cuts the link. All traffic between the sites passes through the runner, so pausing it is a partition.
    pub fn cut(&self) {
        self.0.pause().expect("it runs");
    }

    /// Sends SIGTERM, so that the next runner need not wait.
    pub fn stop(&mut self) {
        assert!(block_on(self.0.stop(TIMEOUT)).expect("it ran").success());
    }

    /// Ends the partition.
    pub fn heal(&self) {
        self.0.resume().expect("it runs");
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        if thread::panicking() {
            eprintln!("The runner's output:\n{}", self.0.last_lines(40));
        }
    }
}

/// Runs the asynchronous part of a test. Start the sites before that.
pub fn block_on<T>(test: impl Future<Output = T>) -> T {
    tokio::runtime::Runtime::new().expect("a runtime").block_on(test)
}
