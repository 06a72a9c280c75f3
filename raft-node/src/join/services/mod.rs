//! `--services` of `init` and `join`: runs the node and the named services under systemd.
//!
//! - `names`: the option's value, and the services' principals.
//! - `plan`: which units run on this machine, and with which settings.
//! - `settings`: the part of a file in `/etc/default` that these commands write.
//! - `certificates`: the services' keys, which never leave their machine, and their certificates.
//! - `principals`: has `quorate` grant the permissions, because the node is no client of the SDK.
//! - `prometheus`: the scrape configuration.
//! - `system`: users, files and `systemctl`.
//!
//! Each step finds out what is still to be done, so a command can be repeated after an interruption,
//! with more services, or with other members.

pub(super) mod certificates;
mod names;
mod plan;
pub(super) mod principals;
mod prometheus;
mod settings;
mod system;
#[cfg(test)]
mod tests;

use std::{fs, io, net::TcpListener, os::unix::fs::MetadataExt, path::Path};

pub use self::names::{Principal, Services};
use self::{
    names::Location,
    plan::{Plan, Site, Unit},
};
use super::{
    Failed,
    files::{AUTHORITY, AUTHORITY_KEY, CERTIFICATE, CONFIGURATION, Folder, KEY, REVOKED},
    invitations::Invitations,
};
use crate::{
    clock::{Clock, SystemClock},
    config::Config,
    member::host_of,
    membership::remembered,
};

/// Where the units read their settings.
const SETTINGS: &str = "/etc/default";

const NODE_UNIT: &str = "quorate-node@node";
const NODE_USER: &str = "quorate";
const ARCHIVER_USER: &str = "quorate-archive";

/// The archiver's unit creates this folder, but only when it first starts.
const ARCHIVER_STATE: &str = "/var/lib/quorate-archive";

/// What remains to be done when a node's files and the services' certificates are written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Installation {
    pub(super) services: Services,
    /// Whether `init` made this machine, which therefore has the administrator's credentials.
    pub(super) is_first: bool,
}

/// Checks that this machine can run the services, and changes nothing. Returns the principals whose
/// certificates they need.
pub(super) fn check(services: &Services) -> Result<Vec<Principal>, Failed> {
    system::check_systemd()?;
    let plan = Plan::new(services, Path::new(SETTINGS))?;
    system::check_unit(NODE_UNIT)?;
    system::user_id(NODE_USER)?;
    for unit in &plan.units {
        system::check_unit(unit.name)?;
    }
    if let Some(Location::Folder(folder)) = &plan.new_location {
        check_archive_folder(folder)?;
    }
    if services.prometheus {
        prometheus::check()?;
    }
    Ok(plan.units.iter().map(|unit| unit.principal).collect())
}

impl Installation {
    /// Starts the node and the services, and waits until they are ready. `report` gets a line for
    /// each step.
    ///
    /// # Errors
    /// A step has failed. The same command continues there.
    pub fn finish(&self, report: impl Fn(&str)) -> Result<(), Failed> {
        self.install(&report).map_err(|failed| Failed {
            message: format!(
                "{failed}\nThe node's files are kept. To continue, repeat the command."
            ),
            ..failed
        })
    }

    fn install(&self, report: &impl Fn(&str)) -> Result<(), Failed> {
        let folder = Folder::choose(None)?;
        let config = folder.configuration()?;
        let plan = Plan::new(&self.services, Path::new(SETTINGS))?;
        give_to_node(&folder, &config)?;
        system::systemctl(&["enable", "--now", NODE_UNIT])?;
        report(&format!("{NODE_UNIT} runs"));

        if self.is_first {
            let promised = Invitations::of(&folder.data_dir).services(SystemClock.wall_ms());
            let mut wanted = promised.map_err(Failed::wrong)?;
            wanted.extend(plan.units.iter().map(|unit| unit.principal));
            principals::grant(&folder, &wanted)?.iter().for_each(|line| report(line));
        }

        let site = site(&config)?;
        if let Some(Location::Folder(archive)) = &plan.new_location {
            create_archive_folder(archive)?;
        }
        for unit in &plan.units {
            start(unit, &site, report)?;
        }
        if self.services.prometheus {
            report(&prometheus::configure(&folder, &site, config.cluster_id)?);
        }
        if self.is_first && site.endpoints.len() == 1 && self.services != Services::default() {
            report(
                "! The services know only this node. When the other machines have joined, repeat \
                 this command.",
            );
        }
        Ok(())
    }
}

/// The node's addresses, and the members as it knows them. A machine whose `join` has just returned may
/// not be a member yet, so the nodes that are on their way count too.
fn site(config: &Config) -> Result<Site, Failed> {
    let newcomers = Invitations::of(&config.data_dir).newcomers().map_err(Failed::wrong)?;
    let remembered = remembered::read(config).map_err(Failed::wrong)?;
    let members = if remembered.is_empty() { &config.nodes } else { &remembered };
    let arriving = newcomers.iter().filter(|newcomer| !newcomer.settled);
    let arriving = arriving.map(|newcomer| &newcomer.address.client);
    let mut endpoints = vec![config.advertise_client().to_owned()];
    for address in members.iter().map(|member| &member.client).chain(arriving) {
        if !endpoints.contains(address) {
            endpoints.push(address.clone());
        }
    }
    Ok(Site {
        host: host_of(config.advertise_client()),
        interface: host_of(&config.listen.client),
        zone: config.zone.clone().filter(|zone| !zone.is_empty()),
        endpoints,
    })
}

/// The keys of the administrator and the services stay root's.
fn give_to_node(folder: &Folder, config: &Config) -> Result<(), Failed> {
    let data = fs::metadata(&folder.data_dir);
    if data.is_ok_and(|data| data.uid() == 0) {
        let bound = TcpListener::bind(&config.listen.client);
        if bound.is_err_and(|why| why.kind() == io::ErrorKind::AddrInUse) {
            return Err(Failed::not_yet(format!(
                "{} is in use. If the node runs outside of systemd, stop it",
                config.listen.client
            )));
        }
        system::give_tree(&folder.data_dir, NODE_USER)?;
    }
    let names = [CONFIGURATION, CERTIFICATE, KEY, AUTHORITY, AUTHORITY_KEY, REVOKED];
    let files = names.map(|name| folder.path(name));
    for file in files.iter().filter(|file| file.exists()) {
        system::give(file, NODE_USER)?;
    }
    system::give(folder.dir(), NODE_USER)
}

fn check_archive_folder(folder: &Path) -> Result<(), Failed> {
    let archiver = system::user_id(ARCHIVER_USER)?;
    let parent = folder.parent().expect("a location is not the root folder");
    if !parent.is_dir() && parent != Path::new(ARCHIVER_STATE) {
        return Err(Failed::wrong(format!(
            "{} does not exist: mount the backup disk first",
            parent.display()
        )));
    }
    let has_files = fs::read_dir(folder).is_ok_and(|mut files| files.next().is_some());
    if has_files && fs::metadata(folder).is_ok_and(|found| found.uid() != archiver) {
        return Err(Failed::wrong(format!(
            "{} has files of another user. Name a new folder inside it, or if it is this cluster's \
             archive, give it to the user {ARCHIVER_USER}",
            folder.display()
        )));
    }
    Ok(())
}

/// Only for a new location: later, a missing folder means that its disk is not mounted.
fn create_archive_folder(folder: &Path) -> Result<(), Failed> {
    system::create_dir(folder, 0o750)?;
    system::give(folder, ARCHIVER_USER)
}

/// Restarts a running unit only if its settings change.
fn start(unit: &Unit, site: &Site, report: &impl Fn(&str)) -> Result<(), Failed> {
    let variables = unit.variables(site);
    for line in unit.settings.overridden(&variables) {
        report(&line);
    }
    let text = unit.settings.text_with(&variables)?;
    system::configure(unit.name, unit.settings.path(), &text)?;
    if let Some(drop_in) = unit.drop_in() {
        system::configure(unit.name, &system::drop_in_path(unit.name), &drop_in)?;
    }
    system::start(unit.name)?;
    system::wait_until_ready(unit.name, &unit.metrics_address(site))?;
    report(&format!("{} is ready: {}", unit.name, unit.summary(site)));
    Ok(())
}
