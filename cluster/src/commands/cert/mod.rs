//! `quorate cert`: the certificates of a cluster. Only `revoke` needs a node; `check` and `renew` ask
//! one if they can.
//!
//! - `files`: reading and writing PEM files.
//! - `lists`: whether a revocation list names a certificate.
//! - `renew`: replaces certificates that are not revoked.
//! - `report`: what certificates say, and whether they fit together.
//! - `revoke`: revokes a client's certificate in the cluster.
//! - `standing`: whether a certificate is revoked, on a list or in the cluster.

pub mod files;
mod lists;
mod renew;
mod report;
pub mod revoke;
mod standing;

use std::path::{Path, PathBuf};

use quorate_kit::{
    exit::{Exit, Failure},
    options::Global,
    output::Output,
    shell,
};
use quorate_tls::{
    authority::{Authority, AuthorityError, Issued, Wanted},
    identity::{Identity, NoIdentity},
    material::date,
};
use serde::Serialize;
use uuid::Uuid;

use self::{files::Pair, standing::Revocations};
use crate::args::{CertCommand, InitArgs, Issuing};

/// The name of the file with the authorities, next to the certificates.
const AUTHORITIES: &str = "ca.pem";

/// Runs a command that needs no node.
///
/// # Errors
/// A file can't be used or written, or what is wanted can't be issued.
pub fn run(command: &CertCommand, global: &Global, output: Output) -> Result<Exit, Failure> {
    let revocations = Revocations::new(global);
    match command {
        CertCommand::Init(args) => init(args, output)?,
        CertCommand::Node(args) => {
            let identity = |cluster| Ok(Identity::Node { cluster, id: args.id });
            let name = format!("node-{}", args.id);
            issue(&args.issuing, &name, identity, &args.addresses, output)?;
        }
        CertCommand::Client(args) => {
            let identity = |cluster| Identity::client(cluster, &args.name);
            let name = format!("client-{}", args.name);
            issue(&args.issuing, &name, identity, &args.addresses, output)?;
        }
        CertCommand::Show(args) => report::show(args, output)?,
        CertCommand::Renew(args) => renew::run(args, &revocations, output)?,
        CertCommand::Check(args) => return report::check(args, &revocations, output),
        CertCommand::Revoke(_) => unreachable!("it runs with a cluster"),
    }
    Ok(Exit::Ok)
}

/// What was written, with the field names of `--output json`.
#[derive(Serialize)]
struct Written {
    cluster_id: Uuid,
    certificate: PathBuf,
    key: PathBuf,
    id: String,
    /// Unix seconds.
    not_after: i64,
}

impl Written {
    fn of(cluster_id: Uuid, pair: Pair) -> Result<Self, Failure> {
        let (_, written) = files::certificates(&pair.certificate)?.swap_remove(0);
        let Pair { certificate, key } = pair;
        Ok(Self {
            cluster_id,
            certificate,
            key,
            id: written.id.to_string(),
            not_after: written.not_after,
        })
    }

    fn validity(&self, days: u32) -> String {
        format!("valid for {days} days, until {}", date(self.not_after))
    }
}

fn init(args: &InitArgs, output: Output) -> Result<(), Failure> {
    let cluster_id = args.cluster_id.unwrap_or_else(Uuid::new_v4);
    let issued = Authority::create(cluster_id, args.days).map_err(cannot_issue)?;
    let pair = Pair::of(&args.dir.join(AUTHORITIES));
    pair.write(&issued, args.force)?;
    let written = Written::of(cluster_id, pair)?;
    output.answer(&written, || {
        let dir = args.dir.to_string_lossy();
        let place: &[&str] = if dir == "certs" { &[] } else { &["--dir", &dir] };
        let next = |words: &[&str]| {
            let words = ["quorate", "cert"].iter().chain(words).chain(place);
            shell::command(words.copied())
        };
        format!(
            "created the authority of cluster {cluster_id}: {ca}, {validity}\n\n\
             ! Its key is {key}. Anyone who has it can impersonate any node or client: move it to a\n  \
             safe place when the certificates are issued, and name it with --authority-key later.\n\n\
             Next, a certificate for each node and each client:\n  {node}\n  {client}\n",
            validity = written.validity(args.days),
            ca = written.certificate.display(),
            key = written.key.display(),
            node = next(&["node", "1", "--address", "node1.example"]),
            client = next(&["client", "root"]),
        )
    })
}

fn issue(
    issuing: &Issuing,
    name: &str,
    identity: impl FnOnce(Uuid) -> Result<Identity, NoIdentity>,
    addresses: &[String],
    output: Output,
) -> Result<(), Failure> {
    let dir = issuing.dir.clone().unwrap_or_else(files::usual_dir);
    let pair = Pair::of(&dir.join(format!("{name}.pem")));
    let issuer = Issuer::open(&dir, issuing.authority_key.as_deref())?;
    let cluster_id = issuer.cluster()?;
    let identity = identity(cluster_id).map_err(|why| Failure::usage(why.to_string()))?;
    let wanted = Wanted { identity, addresses: addresses.to_vec(), days: issuing.days };
    pair.write(&issuer.issue(&wanted)?, issuing.force)?;
    let written = Written::of(cluster_id, pair)?;
    output.answer(&written, || {
        let (certificate, key) = (written.certificate.display(), written.key.display());
        format!(
            "wrote {certificate} and {key}, {}; its id is {}\n",
            written.validity(issuing.days),
            written.id
        )
    })
}

/// The authority in a directory.
struct Issuer {
    files: Pair,
    /// The text of their file.
    authorities: String,
    authority: Authority,
}

impl Issuer {
    fn open(dir: &Path, key: Option<&Path>) -> Result<Self, Failure> {
        let mut files = Pair::of(&dir.join(AUTHORITIES));
        if let Some(key) = key {
            files.key = key.to_owned();
        }
        let read = |path: &Path, advice: &str| {
            quorate_tls::material::text(path).map_err(|error| {
                Failure::refused(format!("can't read {}: {error}", path.display())).advise(advice)
            })
        };
        let certificate = read(
            &files.certificate,
            "--dir names the directory with the cluster's authority; quorate cert init makes one for a new cluster",
        )?;
        let key = read(&files.key, "name the authority's key with --authority-key")?;
        let issued = Issued { certificate, key };
        let authority = Authority::open(&issued).map_err(|why| {
            let (ca, key) = (files.certificate.display(), files.key.display());
            match why {
                AuthorityError::OtherKey => other_key(&files),
                why => Failure::refused(format!("{ca} and {key} can't issue certificates: {why}")),
            }
        })?;
        Ok(Self { files, authorities: issued.certificate, authority })
    }

    /// The cluster whose certificates it issues.
    fn cluster(&self) -> Result<Uuid, Failure> {
        let file = &self.files.certificate;
        let (_, authority) = files::certificates(file)?.swap_remove(0);
        let id = authority.subject.rsplit(' ').next().and_then(|id| id.parse().ok());
        id.ok_or_else(|| {
            let subject = &authority.subject;
            Failure::refused(format!("{}: {subject:?} names no cluster", file.display()))
                .advise("issue certificates with an authority that quorate cert init has made")
        })
    }

    fn issue(&self, wanted: &Wanted) -> Result<Issued, Failure> {
        let issued = self.authority.issue(wanted).map_err(cannot_issue)?;
        // An older authority is about to be removed.
        if report::is_accepted(&self.files.certificate, &issued.certificate)? {
            return Ok(issued);
        }
        Err(other_key(&self.files))
    }
}

fn other_key(files: &Pair) -> Failure {
    let (ca, key) = (files.certificate.display(), files.key.display());
    Failure::refused(format!("{key} is not the key of the first authority in {ca}"))
        .advise("name the right one with --authority-key; the newest authority comes first")
}

fn cannot_issue(why: AuthorityError) -> Failure {
    match why {
        AuthorityError::Name(_) => Failure::usage(why.to_string()),
        why => Failure::refused(format!("the certificate can't be issued: {why}")),
    }
}

#[cfg(test)]
mod tests;
