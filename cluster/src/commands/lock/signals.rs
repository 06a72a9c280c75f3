//! The signals that are meant for the command.

use std::{
    ffi::{c_int, c_void},
    future::poll_fn,
    io,
    sync::atomic::{AtomicBool, Ordering},
    task::Poll,
};

use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};

use crate::commands::dev::signals::is_ignored;

const STOP_REQUESTS: [Signal; 4] = [Signal::INT, Signal::TERM, Signal::HUP, Signal::QUIT];

/// A terminal sends these to the whole process group, and so to the command as well.
const KEYBOARD: [Signal; 2] = [Signal::INT, Signal::QUIT];

/// Whether the last signal in [`KEYBOARD`] came from a terminal, and not from `kill`.
static WAS_TYPED: AtomicBool = AtomicBool::new(false);

/// Catches the signals from its creation on. A process creates only one.
pub(super) struct Signals(Vec<(Signal, unix::Signal)>);

impl Signals {
    pub fn catch() -> io::Result<Self> {
        KEYBOARD.into_iter().try_for_each(note_origin)?;
        let mut caught = Vec::new();
        for signal in STOP_REQUESTS.into_iter().chain([Signal::USR1, Signal::USR2]) {
            // A handler would defeat `nohup`.
            if signal != Signal::HUP || !is_ignored(signal)? {
                caught.push((signal, unix::signal(SignalKind::from_raw(signal.as_raw()))?));
            }
        }
        Ok(Self(caught))
    }

    pub async fn stop_request(&mut self) {
        while !STOP_REQUESTS.contains(&self.next().await) {}
    }

    /// The next signal that the command has not received itself. Many programs take a second
    /// Ctrl-C as the order to skip their cleanup.
    pub async fn next_for_command(&mut self) -> Signal {
        loop {
            let signal = self.next().await;
            if !(KEYBOARD.contains(&signal) && WAS_TYPED.load(Ordering::SeqCst)) {
                return signal;
            }
        }
    }

    async fn next(&mut self) -> Signal {
        poll_fn(|context| {
            for (signal, stream) in &mut self.0 {
                if stream.poll_recv(context).is_ready() {
                    return Poll::Ready(*signal);
                }
            }
            Poll::Pending
        })
        .await
    }
}

/// Tokio doesn't report who sent a signal, but it first calls the handler that it has replaced.
fn note_origin(signal: Signal) -> io::Result<()> {
    extern "C" fn handler(_: c_int, info: *mut libc::siginfo_t, _: *mut c_void) {
        // SAFETY: with SA_SIGINFO, the kernel passes a valid pointer.
        WAS_TYPED.store(unsafe { (*info).si_code } == libc::SI_KERNEL, Ordering::SeqCst);
    }
    // SAFETY: zeroes are a valid `sigaction`, and the handler only stores to an atomic.
    let result = unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        action.sa_sigaction = handler as *const () as usize;
        action.sa_flags = libc::SA_SIGINFO | libc::SA_RESTART;
        libc::sigaction(signal.as_raw(), &action, std::ptr::null_mut())
    };
    if result == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}
