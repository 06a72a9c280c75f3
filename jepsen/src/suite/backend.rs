//! Chooses how the nodes of all runs are connected, once, before the program has threads.

use std::{collections::BTreeSet, sync::Arc};

use anyhow::{Context as _, Result, ensure};
use clap::ValueEnum as _;
use rustix::{
    io::Errno,
    mount::{MountPropagationFlags, mount_change},
};

use super::options::{Backend, Options};
use crate::{
    nemesis::fault::Kind,
    plan::schedule::Schedule,
    say::say,
    world::{
        kafka,
        needs::Need,
        network::{Lab, hosts::Fleet},
        programs::Program,
        rack::MACHINES,
        topology::Service,
    },
};

/// Chooses the backend and makes its hosts. With `netns`, this also moves the program to a host of its
/// own; call it while the program has a single thread, as only later threads move with it.
///
/// # Errors
/// The requested backend is not possible here.
pub fn settle(options: &mut Options, needs: &BTreeSet<Need>) -> Result<()> {
    options.backend = chosen(options)?;
    if options.backend == Some(Backend::Ssh) {
        return reach(options);
    }
    if needs.contains(&Need::Service(Service::Kafka)) || needs.contains(&Need::Transactions) {
        kafka::client_program()?;
    }
    for need in needs {
        if let Need::Library(library) = need {
            library.install()?;
        }
    }
    let lab = match options.backend {
        Some(Backend::Process | Backend::Ssh) => None,
        Some(Backend::Netns) => Some(lab(needs).context("--backend netns")?),
        None => match lab(needs) {
            Ok(lab) => Some(lab),
            Err(why) => {
                say(&format!(
                    "Using --backend process, because netns is not possible here: {why:#}\n"
                ));
                None
            }
        },
    };
    options.backend = Some(if lab.is_some() { Backend::Netns } else { Backend::Process });
    options.lab = lab.map(Arc::new);
    Ok(())
}

/// Connects to the given hosts and installs the server on them.
fn reach(options: &mut Options) -> Result<()> {
    let request = options.hosts.request()?;
    let fleet = Fleet::connect(&request)?;
    // If it does not start there, that is an error now and not in the middle of a run.
    let program = match &options.mutant {
        Some(_) => Program::Node.planted()?,
        None => quorate_local::program::node()?,
    };
    fleet.install(&program)?;
    options.topology.nodes = request.places.len() as u64;
    options.fleet = Some(Arc::new(fleet));
    Ok(())
}

/// The requested backend; giving hosts also requests one.
///
/// # Errors
/// Two backends are requested, or ssh without hosts.
pub fn chosen(options: &Options) -> Result<Option<Backend>> {
    let ssh = options.backend == Some(Backend::Ssh);
    if options.hosts.is_asked() {
        ensure!(ssh || options.backend.is_none(), "--hosts is for --backend ssh only");
        return Ok(Some(Backend::Ssh));
    }
    ensure!(!ssh, "--backend ssh needs --hosts root@h1,root@h2,root@h3 or --hosts-file FILE");
    Ok(options.backend)
}

impl Backend {
    /// Its name on the command line.
    #[must_use]
    pub fn name(self) -> String {
        self.to_possible_value().expect("no backend is hidden").get_name().to_owned()
    }

    /// Why this backend doesn't support a fault; `None` if it does.
    #[must_use]
    pub fn lacks(self, kind: Kind) -> Option<&'static str> {
        if self != Self::Ssh {
            return None;
        }
        kind.needs().iter().find_map(|need| need.unmet_by_ssh())
    }

    /// The faults among these that this backend does not support, each with the reason.
    #[must_use]
    pub fn refuses(self, schedule: &Schedule, kinds: &[Kind]) -> Vec<String> {
        let mut all: Vec<_> = schedule.kinds().into_iter().chain(kinds.iter().copied()).collect();
        // Stopping a process between a question and its answer takes slow links.
        all.extend(
            schedule
                .faults()
                .filter(|fault| fault.needs().contains(&Need::SlowLinks))
                .map(|_| Kind::Delay),
        );
        all.sort_unstable();
        all.dedup();
        let lacking = |kind: Kind| self.lacks(kind).map(|why| format!("{kind} ({why})"));
        all.into_iter().filter_map(lacking).collect()
    }
}

/// Makes mounts visible only to this program and its nodes, so that the kernel unmounts them when all of
/// these have ended, in whatever way. Without root nothing can be mounted anyway. In a plain `chroot`,
/// whose `/` is not a mount point, this is impossible: if this program is then killed, its mounts stay.
///
/// # Errors
/// The kernel refuses it to root for another reason.
pub fn own_mounts() -> Result<()> {
    // SAFETY: unshare with this flag changes the calling thread and touches no memory.
    if !rustix::process::geteuid().is_root() || unsafe { libc::unshare(libc::CLONE_NEWNS) } != 0 {
        return Ok(());
    }
    match mount_change("/", MountPropagationFlags::REC | MountPropagationFlags::PRIVATE) {
        Err(Errno::INVAL) => {}
        result => return result.context("making mounts private"),
    }
    eprintln!("If this run is killed, its mounts stay, because / is not a mount point here.");
    Ok(())
}

fn lab(needs: &BTreeSet<Need>) -> Result<Lab> {
    let lab = Lab::build(MACHINES)?;
    if needs.contains(&Need::SlowLinks) {
        lab.open_slow_lane()?;
    }
    lab.enter()?;
    Ok(lab)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::suite::scenarios::Scenario;

    #[test]
    fn ssh_supports_the_faults_that_signals_and_packet_filters_make() {
        let refused = |kinds: &[Kind]| Backend::Ssh.refuses(&Schedule::default(), kinds);
        let can = [Kind::Partition, Kind::OneWay, Kind::ReplyLoss, Kind::Kill, Kind::Pause];
        assert_eq!(refused(&can), Vec::<String>::new());
        let message = refused(&[Kind::PowerAll, Kind::Kill, Kind::FastClock]).join("; ");
        assert!(message.contains("power-all (") && message.contains("fast-clock ("), "{message}");
        assert!(!message.contains("kill"), "{message}");
        let scenario = |name| Scenario::named(name).unwrap().schedule().unwrap();
        assert_eq!(Backend::Ssh.refuses(&scenario("aside"), &[]), Vec::<String>::new());
        // It pauses behind slow links, which is not in the name of its kind.
        assert!(Backend::Ssh.refuses(&scenario("stopped"), &[])[0].starts_with("delay"));
        for backend in [Backend::Process, Backend::Netns] {
            assert!(Kind::ALL.iter().all(|kind| backend.lacks(*kind).is_none()));
        }
    }

    #[test]
    fn hosts_and_their_backend_go_together() {
        let mut options = Options::default();
        assert_eq!(chosen(&options).unwrap(), None);
        options.backend = Some(Backend::Ssh);
        assert!(chosen(&options).is_err(), "without hosts");
        options.hosts.hosts = vec!["h1".parse().unwrap()];
        assert_eq!(chosen(&options).unwrap(), Some(Backend::Ssh));
        options.backend = None;
        assert_eq!(chosen(&options).unwrap(), Some(Backend::Ssh));
        options.backend = Some(Backend::Netns);
        assert!(chosen(&options).is_err(), "another backend");
    }
}
