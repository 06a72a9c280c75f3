//! Signals, and the shutdown they cause: phases in order, each with a time limit. When a phase
//! reaches its limit the next one begins. Nothing acknowledged depends on a clean shutdown; it only
//! saves the other nodes a timeout and this node some recovery.

use std::{io, time::Duration};

use futures::future::BoxFuture;
use rustix::{io::Errno, termios::tcgetattr};
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::{observe::exit::ExitCode, runtime};

/// SIGTERM, SIGINT, and SIGHUP from a terminal that was closed.
#[derive(Debug)]
pub struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hang_up: Signal,
}

impl Signals {
    /// Catches them from now on. Called before anything is started, so that a signal during the
    /// start is not lost.
    ///
    /// # Errors
    /// The operating system refuses the handler.
    pub fn listen() -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hang_up: signal(SignalKind::hangup())?,
        })
    }

    /// Waits for the first signal and returns its name. From then on, another one ends the process
    /// at once with [`ExitCode::Software`], even if the event loop hangs. May be dropped and called
    /// again until a signal has arrived.
    ///
    /// # Errors
    /// The operating system refuses the handler for the second signal.
    pub async fn first(&mut self) -> io::Result<&'static str> {
        let name = tokio::select! {
            _ = self.terminate.recv() => "SIGTERM",
            _ = self.interrupt.recv() => "SIGINT",
            () = terminal_closed(&mut self.hang_up) => "SIGHUP",
        };
        exit_on(libc::SIGTERM)?;
        exit_on(libc::SIGINT)?;
        Ok(name)
    }
}

/// Any other SIGHUP asks for new certificates (`crate::certificates`).
async fn terminal_closed(hang_ups: &mut Signal) {
    while hang_ups.recv().await.is_some() {
        // A terminal that has hung up fails with EIO; a file or a pipe with ENOTTY.
        if matches!(tcgetattr(io::stderr()), Err(Errno::IO)) {
            return;
        }
    }
    std::future::pending().await
}

/// Ends the process without running exit handlers. Those destroy RocksDB's global locks, and a
/// thread that still uses a database would then abort the process.
pub fn exit(code: ExitCode) -> ! {
    // SAFETY: `_exit` has no preconditions.
    unsafe { libc::_exit(libc::c_int::from(code.code())) }
}

const CUT_SHORT: &[u8] = b"stopped at once by a second signal; nothing acknowledged is lost\n";

/// Only async-signal-safe calls (signal-safety(7)).
extern "C" fn cut_short(_: libc::c_int) {
    let mut stderr = libc::pollfd { fd: libc::STDERR_FILENO, events: libc::POLLOUT, revents: 0 };
    // SAFETY: polls one local entry, and writes a static buffer.
    unsafe {
        // A write to a full pipe would prevent the exit.
        if libc::poll(&mut stderr, 1, 0) == 1 {
            libc::write(libc::STDERR_FILENO, CUT_SHORT.as_ptr().cast(), CUT_SHORT.len());
        }
    }
    exit(ExitCode::Software)
}

fn exit_on(signal: libc::c_int) -> io::Result<()> {
    let handler: extern "C" fn(libc::c_int) = cut_short;
    // SAFETY: an all-zero sigaction is valid (no flags, empty mask). The handler has the type for a
    // sigaction without SA_SIGINFO, and lives as long as the process.
    let failed = unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        action.sa_sigaction = handler as libc::sighandler_t;
        libc::sigaction(signal, &action, std::ptr::null_mut())
    };
    if failed == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

type Work<'a> = Box<dyn FnOnce() -> BoxFuture<'a, ()> + Send + 'a>;

struct Phase<'a> {
    name: &'static str,
    limit: Duration,
    work: Work<'a>,
}

/// The phases of a shutdown, in order.
#[derive(Default)]
pub struct Phases<'a> {
    phases: Vec<Phase<'a>>,
}

/// The result of a shutdown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Phases that reached their limit.
    pub late: Vec<&'static str>,
}

impl<'a> Phases<'a> {
    /// Without phases.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds a phase. `work` is called when the phases before it are over. Its future is dropped
    /// after `limit`, so it must be safe to drop. Blocking work needs [`runtime::blocking`]: the
    /// limit can't interrupt a thread.
    #[must_use]
    pub fn then<F>(
        mut self,
        name: &'static str,
        limit: Duration,
        work: impl FnOnce() -> F + Send + 'a,
    ) -> Self
    where
        F: Future<Output = ()> + Send + 'a,
    {
        self.phases.push(Phase { name, limit, work: Box::new(|| Box::pin(work())) });
        self
    }

    /// Runs all phases.
    pub async fn run(self) -> Report {
        let mut report = Report::default();
        for Phase { name, limit, work } in self.phases {
            let began = runtime::now();
            match runtime::timeout(limit, work()).await {
                Ok(()) => {
                    let ms = began.elapsed().as_millis() as u64;
                    tracing::info!(phase = name, ms, "shutdown phase done");
                }
                Err(_) => {
                    let limit_ms = limit.as_millis() as u64;
                    tracing::warn!(phase = name, limit_ms, "shutdown phase timed out");
                    report.late.push(name);
                }
            }
        }
        report
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    /// Events with their virtual time.
    struct Diary {
        began: runtime::Instant,
        lines: Mutex<Vec<String>>,
    }

    impl Diary {
        fn new() -> Self {
            Self { began: runtime::now(), lines: Mutex::default() }
        }

        fn note(&self, what: &str) {
            let ms = self.began.elapsed().as_millis();
            self.lines.lock().unwrap().push(format!("{ms}: {what}"));
        }

        /// Takes `ms` milliseconds, and notes if it is dropped earlier.
        async fn work(&self, name: &str, ms: u64) {
            struct Left<'a>(&'a Diary, String, bool);
            impl Drop for Left<'_> {
                fn drop(&mut self) {
                    if !self.2 {
                        self.0.note(&format!("{} dropped", self.1));
                    }
                }
            }
            self.note(&format!("{name} begins"));
            let mut left = Left(self, name.to_owned(), false);
            runtime::sleep(Duration::from_millis(ms)).await;
            left.2 = true;
            self.note(&format!("{name} done"));
        }
    }

    const LIMIT: Duration = Duration::from_millis(1_000);

    #[tokio::test(start_paused = true)]
    async fn phases_run_one_after_the_other() {
        let diary = &Diary::new();
        let phases = Phases::new()
            .then("drain", LIMIT, || diary.work("drain", 300))
            .then("hand over", LIMIT, || diary.work("hand over", 0))
            .then("close", LIMIT, || async { diary.note("close") });
        assert_eq!(*diary.lines.lock().unwrap(), [""; 0], "nothing begins before its turn");
        assert_eq!(phases.run().await, Report::default());
        let want =
            ["0: drain begins", "300: drain done", "300: hand over begins", "301: hand over done"];
        let got = diary.lines.lock().unwrap();
        assert_eq!(got[..3], want[..3]);
        assert!(got[4].ends_with(": close"), "{got:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_phase_that_hangs_times_out_and_the_next_begins() {
        let diary = &Diary::new();
        let report = Phases::new()
            .then("drain", LIMIT, || diary.work("drain", 60_000))
            .then("never", LIMIT, || async {
                diary.note("never begins");
                std::future::pending().await
            })
            .then("close", LIMIT, || async { diary.note("close") })
            .run()
            .await;
        assert_eq!(report.late, ["drain", "never"]);
        let got = diary.lines.lock().unwrap();
        assert_eq!(got.len(), 4, "{got:?}");
        // Timers are kept to the millisecond, rounded up.
        for (line, (from, what)) in got.iter().zip([
            (0, "drain begins"),
            (1_000, "drain dropped"),
            (1_000, "never begins"),
            (2_000, "close"),
        ]) {
            let (ms, line) = line.split_once(": ").unwrap();
            let ms: u64 = ms.parse().unwrap();
            assert!(line == what && (from..from + 5).contains(&ms), "{got:?}");
        }
    }
}
