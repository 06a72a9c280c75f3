//! The files of a new node. No existing file is overwritten, except those of a command that was
//! interrupted: a marker is written before the first of them, and removed after the last.

use std::{
    env,
    fmt::Write as _,
    fs::{self, OpenOptions},
    io::{self, Write as _},
    os::unix::fs::{MetadataExt, OpenOptionsExt},
    path::{Path, PathBuf},
};

use quorate_tls::private::{self, Readers};
use toml::Value;
use uuid::Uuid;

use super::{Failed, ports::Ports};
use crate::{
    config::{self, Author, Config, Node, Sources},
    durable,
    member::NodeId,
    membership::{identity, place},
};

/// In a folder with certificates of `quorate cert`, which has the same names for the authority.
pub const AUTHORITY: &str = "ca.pem";
/// The authority's key, next to its certificate.
pub const AUTHORITY_KEY: &str = "ca.key";
pub const CERTIFICATE: &str = "node.pem";
pub const KEY: &str = "node.key";
pub const REVOKED: &str = "revoked.crl";
pub const CONFIGURATION: &str = "node.toml";
pub const PROFILE: &str = "profile.toml";

const UNFINISHED: &str = "unfinished";

/// Below the home directory; the CLI looks there.
const USUAL_PROFILE: &str = ".config/quorate/profile.toml";

/// Where a node's files are.
#[derive(Clone, Debug)]
pub struct Folder {
    /// Configuration and certificates.
    dir: PathBuf,
    /// What the node stores.
    pub data_dir: PathBuf,
}

/// The marker of a command that has begun.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unfinished(PathBuf);

impl Unfinished {
    /// The user has the command's output: from now on nothing is overwritten.
    ///
    /// # Errors
    /// The marker can't be removed.
    pub fn finish(self) -> Result<(), Failed> {
        // If a power cut brings it back, the node's data is protected anyway.
        fs::remove_file(&self.0).map_err(|why| cannot_write(&self.0, &why))
    }
}

/// What a configuration says about the cluster and the node's place in it.
pub struct Setup {
    pub cluster: Uuid,
    pub id: NodeId,
    pub groups: u32,
    /// The other nodes.
    pub others: Vec<Node>,
    pub administrators: Vec<String>,
    /// Whether it has revocation lists.
    pub has_revoked: bool,
    /// Where the node is.
    pub zone: Option<String>,
}

pub fn is_root() -> bool {
    fs::metadata("/proc/self").is_ok_and(|this| this.uid() == 0)
}

fn home() -> Option<PathBuf> {
    env::var_os("HOME").filter(|home| !home.is_empty()).map(PathBuf::from)
}

fn cannot_write(path: &Path, why: &std::io::Error) -> Failed {
    Failed::wrong(format!(
        "can't write {}: {why}. Run this as a user with write access, or choose another directory with --dir",
        path.display()
    ))
}

fn text(path: &Path) -> String {
    Value::from(path.to_string_lossy().into_owned()).to_string()
}

impl Folder {
    /// The given directory, or this user's default.
    ///
    /// # Errors
    /// There is no default.
    pub fn choose(given: Option<&Path>) -> Result<Self, Failed> {
        let (dir, data) = match (given, home()) {
            (Some(dir), _) => (dir.to_owned(), dir.to_owned()),
            (None, _) if is_root() => ("/etc/quorate".into(), "/var/lib/quorate".into()),
            (None, Some(home)) => (home.join(".quorate"), home.join(".quorate")),
            (None, None) => {
                return Err(Failed::wrong("HOME is not set: name a directory with --dir"));
            }
        };
        // The configuration is also used from other directories.
        let absolute = |path: PathBuf| {
            std::path::absolute(&path)
                .map_err(|why| Failed::wrong(format!("{}: {why}", path.display())))
        };
        Ok(Self { dir: absolute(dir)?, data_dir: absolute(data)?.join("node") })
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The configuration of the node that is here.
    ///
    /// # Errors
    /// It is missing or invalid.
    pub fn configuration(&self) -> Result<Config, Failed> {
        let file = Some(self.path(CONFIGURATION));
        let sources = Sources { file, environment: Vec::new(), overrides: Vec::new() };
        Ok(config::load(&sources).map_err(Failed::wrong)?.config)
    }

    fn has_data(&self) -> bool {
        identity::something_in(&self.data_dir).is_ok_and(|file| file.is_some())
    }

    /// Whether the files here are those of an interrupted command, whose node has never run.
    fn is_unfinished(&self) -> bool {
        self.path(UNFINISHED).exists() && !self.has_data()
    }

    /// Whether a command has set up a node here.
    pub fn has_node(&self) -> bool {
        !self.is_unfinished() && self.path(CONFIGURATION).exists()
    }

    /// Checks that there is no node yet. Changes nothing.
    ///
    /// # Errors
    /// A node exists.
    pub fn check(&self) -> Result<(), Failed> {
        if self.is_unfinished() {
            return Ok(());
        }
        let configuration = self.path(CONFIGURATION);
        if configuration.exists() {
            return Err(Failed::wrong(format!(
                "{} has a node already. To start it: quorate-node --config {}. For another node, \
                 choose another directory with --dir",
                self.dir.display(),
                configuration.display()
            )));
        }
        let mut others = [AUTHORITY, AUTHORITY_KEY, CERTIFICATE, KEY].map(|name| self.path(name));
        if let Some(other) = others.iter_mut().find(|path| path.exists()) {
            return Err(Failed::wrong(format!(
                "{} exists, and nothing is overwritten: choose another directory with --dir, or \
                 move the file away if it is left over",
                other.display()
            )));
        }
        if self.has_data() || self.data_dir.join(place::FILE).exists() {
            return Err(Failed::wrong(format!(
                "{} has the data of a node already: choose another directory with --dir",
                self.data_dir.display()
            )));
        }
        Ok(())
    }

    /// Makes the directories, and removes what an interrupted command has left in them.
    ///
    /// # Errors
    /// They can't be written.
    pub fn begin(&self) -> Result<Unfinished, Failed> {
        fs::create_dir_all(&self.dir).map_err(|why| cannot_write(&self.dir, &why))?;
        private::create_folder(&self.data_dir, Readers::Owner)
            .map_err(|why| cannot_write(&self.data_dir, &why))?;
        let marker = self.path(UNFINISHED);
        let text = b"quorate-node init or join was interrupted here. Repeat it.\n";
        durable::write(&marker, text).map_err(|why| cannot_write(&marker, &why))?;
        let files = [CONFIGURATION, AUTHORITY_KEY].map(|name| self.path(name));
        let tokens = self.data_dir.join(identity::JOIN_TOKENS);
        let removed = files.iter().map(|file| (file, fs::remove_file(file)));
        for (path, removed) in removed.chain([(&tokens, fs::remove_dir_all(&tokens))]) {
            removed.or_else(|why| match why.kind() {
                io::ErrorKind::NotFound => Ok(()),
                _ => Err(cannot_write(path, &why)),
            })?;
        }
        Ok(Unfinished(marker))
    }

    /// Writes a file, which only its owner can read if it is `secret`.
    ///
    /// # Errors
    /// It can't be written.
    pub fn write(&self, name: &str, text: &str, secret: bool) -> Result<PathBuf, Failed> {
        let path = self.path(name);
        write_new(&path, text, if secret { 0o600 } else { 0o644 })?;
        Ok(path)
    }

    /// Writes the configuration.
    pub fn configure(&self, place: &Setup, ports: &Ports) -> Result<PathBuf, Failed> {
        let Setup { cluster, id, groups, others, administrators, has_revoked, zone } = place;
        let own = Node {
            id: *id,
            peer: ports.address.peer.clone(),
            client: ports.address.client.clone(),
        };
        let mut nodes = String::new();
        for Node { id, peer, client } in others.iter().chain([&own]) {
            let (peer, client) = (Value::from(peer.as_str()), Value::from(client.as_str()));
            writeln!(nodes, "    {{ id = {id}, peer = {peer}, client = {client} }},")
                .expect("writing to a String does not fail");
        }
        let [client, peer, http] = &ports.listen;
        let advertise = match (&own.client != client, &own.client, &own.peer) {
            (true, client, peer) => {
                format!("advertise_client = \"{client}\"\nadvertise_peer = \"{peer}\"\n")
            }
            (false, ..) => String::new(),
        };
        let data_dir = text(&self.data_dir);
        let zone = zone.as_ref().map_or_else(String::new, |zone| format!("zone = \"{zone}\"\n"));
        let [certificate, key, ca] =
            [CERTIFICATE, KEY, AUTHORITY].map(|name| text(&self.path(name)));
        let crl = if *has_revoked {
            format!("crl = {}\n", text(&self.path(REVOKED)))
        } else {
            String::new()
        };
        let (administrators, author) = (Value::from(administrators.clone()), Author::LINE);
        let text = format!(
            "{author}\n# All settings, with their defaults: quorate-node --config FILE --print-config\n\
             cluster_id = \"{cluster}\"\nnode_id = {id}\ndata_dir = {data_dir}\ngroups = {groups}\n{zone}\
             nodes = [\n{nodes}]\n\n\
             [listen]\nclient = \"{client}\"\npeer = \"{peer}\"\nhttp = \"{http}\"\n{advertise}\
             plaintext = \"forbid\"\n\n\
             [tls]\ncertificate = {certificate}\nkey = {key}\nca = {ca}\n{crl}\n\
             [auth]\nadministrators = {administrators}\n"
        );
        self.write(CONFIGURATION, &text, false)
    }

    /// Writes a profile for the CLI, and a copy where the CLI looks for one. Returns the copy's
    /// path; `None` if this user has another profile already.
    pub fn profile(
        &self,
        endpoint: &str,
        [certificate, key]: [&Path; 2],
    ) -> Result<Option<PathBuf>, Failed> {
        let (certificate, key) = (text(certificate), text(key));
        let ca = text(&self.path(AUTHORITY));
        let profile = format!(
            "endpoints = [\"{endpoint}\"]\nca = {ca}\ncertificate = {certificate}\nkey = {key}\n"
        );
        self.write(PROFILE, &profile, true)?;
        let Some(usual) = home().map(|home| home.join(USUAL_PROFILE)) else { return Ok(None) };
        if !usual.exists() {
            write_if_absent(&usual, &profile)?;
        }
        // An interrupted or concurrent command may have written it.
        Ok(fs::read_to_string(&usual).is_ok_and(|found| found == profile).then_some(usual))
    }
}

/// Writes a file that other commands may write at the same time. The first one's text stays.
fn write_if_absent(path: &Path, text: &str) -> Result<(), Failed> {
    let dir = path.parent().expect("a file is in a directory");
    fs::create_dir_all(dir).map_err(|why| cannot_write(dir, &why))?;
    let own = path.with_extension(Uuid::new_v4().to_string());
    write_new(&own, text, 0o600)?;
    let placed = match fs::hard_link(&own, path) {
        // Some file systems have no hard links. There, the last one's text stays.
        Err(why) if why.kind() != io::ErrorKind::AlreadyExists => fs::rename(&own, path),
        _ => fs::remove_file(&own),
    };
    placed.and_then(|()| durable::sync_dir(dir)).map_err(|why| cannot_write(path, &why))
}

/// Replaces a file in one step.
pub fn write_new(path: &Path, text: &str, mode: u32) -> Result<(), Failed> {
    let write = || {
        let new = durable::staged(path);
        // A leftover may have other permissions. If it stays, the next call fails.
        let _ = fs::remove_file(&new);
        let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&new)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&new, path)?;
        durable::sync_dir(path.parent().expect("a file is in a directory"))
    };
    write().map_err(|why| cannot_write(path, &why))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_commands_leave_one_profile() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join(USUAL_PROFILE);
        std::thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| assert!(write_if_absent(&path, "first").is_ok()));
            }
        });
        assert!(write_if_absent(&path, "later").is_ok());
        assert_eq!(fs::read_to_string(&path).unwrap(), "first");
        assert_eq!(fs::read_dir(path.parent().unwrap()).unwrap().count(), 1);
    }
}
