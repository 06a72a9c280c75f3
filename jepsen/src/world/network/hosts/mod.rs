//! The user's hosts, reached through ssh. Each runs a node, and its packet filter cuts the links.
//!
//! Read in this order: [`place`], how a host is named; [`ssh`], how it is reached; [`survey`], whether it
//! can be used; [`keeper`], the script that makes all changes on a host and undoes them when the runner has
//! gone; [`rules`], which packets it drops; and this file, which connects to all hosts.
//!
//! A host has one folder, with the server, which stays for the next run, and the data of a run; one table
//! of the packet filter; and the node's process. The keeper removes the last three when its connection
//! ends.
//!
//! Faults affect only the ports of nodes. The clients of a run call these. The runner's own requests go
//! through ssh, so that no fault affects them.

pub mod error;
pub mod keeper;
pub mod place;
pub mod rules;
pub mod ssh;
pub mod survey;

mod fleet;
mod reach;

use std::{
    net::{Ipv4Addr, ToSocketAddrs as _, UdpSocket},
    path::{Path, PathBuf},
    sync::Arc,
};

use self::{
    error::{HostError, HostErrors, Why},
    keeper::Keeper,
    place::Place,
    ssh::{Dialled, Master, Ssh},
    survey::{INSTALL, PREPARE, SURVEY, Survey},
};
pub use fleet::Fleet;
use reach::LOCAL_ANSWER;

/// The hosts, and how to reach them.
#[derive(Clone, Debug)]
pub struct Request {
    /// The hosts, in the order of the nodes' ids.
    pub places: Vec<Place>,
    /// Options for every ssh: `-i`, `-o`.
    pub ssh: Vec<String>,
    /// The first of three ports of each node.
    pub port: u16,
    /// The folder on each host, if not `/var/tmp/quorate-jepsen-USER`.
    pub dir: Option<String>,
}

/// A host that can be used, with a keeper on it.
#[derive(Debug)]
pub(super) struct Host {
    name: String,
    ssh: Ssh,
    /// The address of its node.
    address: Ipv4Addr,
    /// The port of this machine that is forwarded to its node, unaffected by faults.
    observed: u16,
    /// The folder on the host.
    base: String,
    survey: Survey,
    keeper: Arc<Keeper>,
    /// Closed after the keeper.
    _master: Master,
}

/// A host that is being prepared.
struct Candidate {
    place: Place,
    ssh: Ssh,
    ssh_port: u16,
    address: Ipv4Addr,
    master: Master,
}

/// Prepares all hosts, so that all errors are reported at once.
fn each<T, U>(
    all: Vec<T>,
    name: impl Fn(&T) -> String,
    mut step: impl FnMut(T) -> Result<U, Why>,
) -> Result<Vec<U>, HostErrors> {
    let (mut done, mut errors) = (Vec::new(), Vec::new());
    for one in all {
        let host = name(&one);
        match step(one) {
            Ok(next) => done.push(next),
            Err(why) => errors.push(HostError { host, why }),
        }
    }
    if errors.is_empty() { Ok(done) } else { Err(HostErrors(errors)) }
}

/// Connects to all hosts and starts a keeper on each.
fn hosts(request: &Request, sockets: &Path) -> Result<Vec<Host>, HostErrors> {
    let numbered = request.places.iter().cloned().enumerate().collect();
    let mut taken = Vec::new();
    let name = |(_, place): &(usize, Place)| place.to_string();
    let candidates = each(numbered, name, |(number, place)| {
        let ssh = Ssh::new(&place, sockets.join(number.to_string()), &request.ssh);
        let (host, ssh_port) = ssh.resolved()?;
        let address = match place.address {
            Some(address) => address,
            None => address_of(&host)?,
        };
        if address.is_loopback() || own_address(address) == Some(address) {
            return Err(Why::Here);
        }
        if taken.contains(&address) {
            return Err(Why::Twice(address));
        }
        taken.push(address);
        // At the same time, as a host that can't be reached takes long.
        let master = ssh.connect()?;
        Ok(Candidate { place, ssh, ssh_port, address, master })
    })?;
    let name = |candidate: &Candidate| candidate.place.to_string();
    each(candidates, name, |candidate| host(request, candidate))
}

/// Checks a host, and starts a keeper on it.
fn host(request: &Request, candidate: Candidate) -> Result<Host, Why> {
    let Candidate { place, mut ssh, ssh_port, address, mut master } = candidate;
    ssh.connected(&mut master)?;
    let mut survey =
        Survey::read(&ssh.run("examining the host", SURVEY, &[], &mut "".as_bytes())?);
    ssh.root = survey.root()?;
    survey.has(address)?;
    let ports = request.port..request.port + 3;
    if let Some(port) = [ssh_port, 22].into_iter().find(|port| ports.contains(port)) {
        return Err(Why::SshPort(port));
    }
    let base = match &request.dir {
        Some(dir) => dir.clone(),
        None => format!("/var/tmp/quorate-jepsen-{}", survey.get("user")),
    };
    survey.add(prepared(&ssh, &base, "none")?);
    let keeper = Arc::new(Keeper::start(&ssh, &base)?);
    // After the keeper has started, which removes what a crash has left of another run.
    for port in ports {
        match ssh.dial(address, port, LOCAL_ANSWER)? {
            Dialled::Failed(message) if message.contains("prohibited") => {
                return Err(Why::NoForwarding(message));
            }
            Dialled::Failed(_) => {}
            Dialled::Answered | Dialled::Silent => return Err(Why::PortTaken(port)),
        }
    }
    let observed = ssh.forward(address, request.port)?;
    let name = place.to_string();
    Ok(Host { name, ssh, address, observed, base, survey, keeper, _master: master })
}

/// Makes the folder on a host if it is missing, and reports its state.
fn prepared(ssh: &Ssh, base: &str, hash: &str) -> Result<Survey, Why> {
    let message = ssh.run("preparing a folder", PREPARE, &[base, hash], &mut "".as_bytes())?;
    let survey = Survey::read(&message);
    survey.prepared(base)?;
    Ok(survey)
}

impl Host {
    /// Installs a program if it is missing, and returns its version.
    fn install(&self, program: &Path, hash: &str) -> Result<String, Why> {
        let here = |error: std::io::Error| Why::Failed {
            what: "reading the server's binary",
            message: error.to_string(),
        };
        if prepared(&self.ssh, &self.base, hash)?.get("program") != "there" {
            let mut file = std::fs::File::open(program).map_err(here)?;
            let megabytes = file.metadata().map_err(here)?.len() >> 20;
            eprintln!("copying the server ({megabytes} MiB) to {}", self.name);
            self.ssh.run("storing the server", INSTALL, &[&self.base, hash], &mut file)?;
        }
        let path = format!("{}/bin/{hash}", self.base);
        let version = self.ssh.run(
            "starting the server",
            "exec \"$1\" --version",
            &[&path],
            &mut "".as_bytes(),
        );
        let first_line = |text: String| text.lines().next().unwrap_or_default().to_owned();
        version.map(first_line).map_err(|why| match why {
            Why::Failed { message, .. } => Why::of_program(&self.base, &message),
            why => why,
        })
    }
}

/// The IPv4 address of a name.
fn address_of(host: &str) -> Result<Ipv4Addr, Why> {
    let all = (host, 0).to_socket_addrs();
    let all = all.map_err(|error| Why::Unreachable(format!("{host}: {error}")))?;
    let address = all.into_iter().find_map(|address| match address.ip() {
        std::net::IpAddr::V4(address) => Some(address),
        std::net::IpAddr::V6(_) => None,
    });
    address.ok_or_else(|| Why::NoAddress(host.to_owned()))
}

/// This machine's address for connections to another one. Sends nothing.
fn own_address(to: Ipv4Addr) -> Option<Ipv4Addr> {
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
    socket.connect((to, 9)).ok()?;
    match socket.local_addr().ok()?.ip() {
        std::net::IpAddr::V4(address) => Some(address),
        std::net::IpAddr::V6(_) => None,
    }
}

/// A program's SHA-256, with the same tool that checks it on the hosts.
fn hash(program: &Path) -> anyhow::Result<String> {
    use anyhow::Context as _;
    let output = std::process::Command::new("sha256sum").arg(program).output();
    let output = output.context("starting sha256sum")?;
    let message = String::from_utf8_lossy(&output.stdout).into_owned();
    let hash = message.split_whitespace().next().filter(|_| output.status.success());
    hash.map(str::to_owned).with_context(|| format!("hashing {}", program.display()))
}

/// A private folder for sockets. Its name is short, as the path of a socket is limited to about a hundred
/// bytes.
#[derive(Debug)]
struct Sockets(PathBuf);

impl Sockets {
    fn make() -> std::io::Result<Self> {
        use std::os::unix::ffi::OsStringExt as _;
        let mut template = b"/tmp/quorate-ssh-XXXXXX\0".to_vec();
        // SAFETY: mkdtemp changes the template in place, which ends with 0.
        if unsafe { libc::mkdtemp(template.as_mut_ptr().cast()) }.is_null() {
            return Err(std::io::Error::last_os_error());
        }
        template.pop();
        Ok(Self(std::ffi::OsString::from_vec(template).into()))
    }
}

impl Drop for Sockets {
    fn drop(&mut self) {
        // It has only sockets. Leftovers are harmless.
        drop(std::fs::remove_dir_all(&self.0));
    }
}

#[cfg(test)]
mod tests;
