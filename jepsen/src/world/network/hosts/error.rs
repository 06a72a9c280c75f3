//! What can be wrong with a host, and what the user can do about it.

use std::{fmt, net::Ipv4Addr};

use thiserror::Error;

/// A host that can't be used, and why.
#[derive(Debug, Error)]
#[error("{host}: {why}")]
pub struct HostError {
    /// The host, as given on the command line.
    pub host: String,
    /// What is wrong.
    pub why: Why,
}

/// What is wrong with a host.
#[derive(Debug, Error)]
pub enum Why {
    /// There is no ssh client on this machine.
    #[error("ssh can't be started on this machine ({0}): install openssh-client")]
    NoClient(String),
    /// No connection.
    #[error("can't be reached through ssh: {0}; check that it is up, and check name and port")]
    Unreachable(String),
    /// It refused the login.
    #[error(
        "refuses a login without a password: {0}; name a key with --identity FILE, or load one with \
         ssh-add"
    )]
    Refused(String),
    /// Its key is unknown or has changed.
    #[error(
        "its host key is not in known_hosts: {0}; log in by hand once to accept it, or add \
         --ssh-option StrictHostKeyChecking=accept-new"
    )]
    UnknownKey(String),
    /// Its name has no IPv4 address.
    #[error("{0:?} has no IPv4 address; add the one that nodes can call: {0}=ADDRESS")]
    NoAddress(String),
    /// The address belongs to another host.
    #[error(
        "{address} is not one of its addresses ({own}); add the one that nodes can call: HOST=ADDRESS"
    )]
    NotItsAddress {
        /// The address that nodes would call.
        address: Ipv4Addr,
        /// The addresses of the host.
        own: String,
    },
    /// Two hosts are the same.
    #[error("has the address {0}, like another of the hosts; each node needs its own host")]
    Twice(Ipv4Addr),
    /// The runner runs there.
    #[error("is this machine; use another one, as faults would also affect the runner here")]
    Here,
    /// The user is not root and can't become root.
    #[error(
        "{0} is not root there and can't become root without a password; log in as root@, or allow \
         `sudo -n` for {0}"
    )]
    NotRoot(String),
    /// It has another architecture.
    #[error(
        "is {theirs}, but the server is built for {ours}; set QUORATE_NODE_BIN to a server for {theirs}"
    )]
    OtherMachine {
        /// The host's architecture.
        theirs: String,
        /// This machine's architecture.
        ours: String,
    },
    /// The binary does not start.
    #[error(
        "its C library is too old for the server that was built here: {0}; build the server on a system \
         as old as the oldest host, and set QUORATE_NODE_BIN to that binary"
    )]
    OldLibrary(String),
    /// The folder can't be used.
    #[error("{dir} can't be used: {message}; choose another with --host-dir")]
    Folder { dir: String, message: String },
    /// No packet filter.
    #[error("has no `nft`, which is needed to drop packets: install nftables")]
    NoFilter,
    /// The packet filter is too old.
    #[error(
        "its packet filter refuses the rules: {0}; at least Linux 5.7 and nftables 0.9.5 are needed"
    )]
    OldFilter(String),
    /// Another run uses it.
    #[error("another run uses it: {0}; wait until that run ends")]
    Busy(String),
    /// A port of the node is taken.
    #[error("something listens on port {0} there; choose others with --host-port")]
    PortTaken(u16),
    /// A port of the node is that of the ssh server.
    #[error(
        "port {0} belongs to its ssh server, which would be cut off; choose others with --host-port"
    )]
    SshPort(u16),
    /// The ssh server forwards nothing.
    #[error(
        "its ssh server does not forward connections ({0}), which the runner needs to reach nodes during \
         faults; set AllowTcpForwarding to yes there"
    )]
    NoForwarding(String),
    /// Packets to the node do not arrive.
    #[error("{from} can't connect to {to}: {message}; check for a firewall between them")]
    Blocked {
        /// The caller.
        from: String,
        /// The address that was called.
        to: String,
        /// What happened.
        message: String,
    },
    /// The connection to it is lost.
    #[error("the ssh connection to it was lost, which ends its node: {0}")]
    Lost(String),
    /// Another command failed on it.
    #[error("{what} failed: {message}")]
    Failed {
        /// The command.
        what: &'static str,
        /// Its output.
        message: String,
    },
}

/// The errors of several hosts.
#[derive(Debug, Error)]
pub struct HostErrors(pub Vec<HostError>);

impl fmt::Display for HostErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, error) in self.0.iter().enumerate() {
            f.write_str(if number == 0 { "" } else { "\n  " })?;
            write!(f, "{error}")?;
        }
        Ok(())
    }
}

impl Why {
    /// The reason why ssh could not connect, from its output.
    #[must_use]
    pub fn of_ssh(message: &str) -> Self {
        let has = |word: &str| message.contains(word);
        let last = message.lines().map(str::trim).rfind(|line| !line.is_empty());
        let last = last.unwrap_or("ssh gave no reason").to_owned();
        if has("Host key verification failed") || has("REMOTE HOST IDENTIFICATION HAS CHANGED") {
            Self::UnknownKey(last)
        } else if has("Permission denied") || has("Too many authentication failures") {
            Self::Refused(last)
        } else {
            Self::Unreachable(last)
        }
    }

    /// The reason why the server did not start on the host, from its output.
    #[must_use]
    pub fn of_program(dir: &str, message: &str) -> Self {
        let last = message.lines().last().unwrap_or_default().trim().to_owned();
        if message.contains("GLIBC")
            || message.contains("not found")
            || message.contains("shared librar")
        {
            Self::OldLibrary(last)
        } else if message.contains("Permission denied") {
            let message = format!("programs in it can't be run ({last}); it may be mounted noexec");
            Self::Folder { dir: dir.to_owned(), message }
        } else {
            Self::Failed { what: "starting the server with --version", message: last }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ssh_s_words_have_their_meaning() {
        let of = |message: &str| Why::of_ssh(message);
        let denied = "root@h1: Permission denied (publickey,password).\r\n";
        assert!(
            matches!(of(denied), Why::Refused(message) if message.ends_with("(publickey,password)."))
        );
        let key = "No ED25519 host key is known for h1 and you have requested strict checking.\n\
                   Host key verification failed.\n";
        assert!(matches!(of(key), Why::UnknownKey(_)));
        for message in [
            "ssh: connect to host h1 port 22: Connection refused",
            "ssh: connect to host h1 port 22: Connection timed out",
            "ssh: Could not resolve hostname h1: Name or service not known",
            "",
        ] {
            assert!(matches!(of(message), Why::Unreachable(_)), "{message}");
        }
    }

    #[test]
    fn a_server_that_does_not_start_says_why() {
        let of = |message: &str| Why::of_program("/var/tmp/x", message);
        let old = "quorate-node: /lib/libc.so.6: version `GLIBC_2.34' not found (required by it)";
        assert!(matches!(of(old), Why::OldLibrary(message) if message.contains("GLIBC_2.34")));
        assert!(matches!(of("sh: 1: x: Permission denied"), Why::Folder { .. }));
        assert!(matches!(of("Killed"), Why::Failed { .. }));
    }

    #[test]
    fn an_error_names_its_host_and_what_to_do() {
        let one = |why| HostError { host: "root@h2".to_owned(), why };
        let all = HostErrors(vec![one(Why::NoFilter), one(Why::PortTaken(7101))]).to_string();
        assert!(all.starts_with("root@h2: has no `nft`") && all.contains("install nftables\n"));
        assert!(all.contains("\n  root@h2: something listens on port 7101 there; choose others"));
    }
}
