//! `quorate cert`: the certificates of a cluster. Only `revoke` needs a node.
//!
//! - `files`: reading and writing PEM files.
//! - `lists`: whether a revocation list names a certificate.
//! - `report`: what certificates say, and whether they fit together.
//! - `revoke`: revokes a client's certificate in the cluster.

pub mod files;
mod lists;
mod report;
pub mod revoke;

use std::path::{Path, PathBuf};

use quorate_kit::{
    exit::{Exit, Failure},
    output::Output,
    shell,
};
use quorate_tls::{
    authority::{Authority, AuthorityError, Issued, Wanted},
    identity::{Identity, NoIdentity},
    material::date,
    presented::CertificateId,
};
use serde::Serialize;
use uuid::Uuid;

use self::files::Pair;
use crate::args::{CertCommand, InitArgs, Issuing, RenewArgs};

/// The name of the file with the authorities, next to the certificates.
const AUTHORITIES: &str = "ca.pem";

/// The shortest renewal without `--days`.
const YEAR: u32 = 365;

/// Runs a command that needs no node.
///
/// # Errors
/// A file can't be used or written, or what is wanted can't be issued.
pub fn run(command: &CertCommand, output: Output) -> Result<Exit, Failure> {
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
        CertCommand::Renew(args) => renew(args, output)?,
        CertCommand::Check(args) => return report::check(args, output),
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

/// A new certificate that is not written yet.
struct Renewed {
    cluster_id: Uuid,
    pair: Pair,
    issued: Issued,
    days: u32,
    old_id: CertificateId,
}

fn renew(args: &RenewArgs, output: Output) -> Result<(), Failure> {
    let mut renewed = Vec::new();
    // Everything is read and issued before the first file is replaced.
    for file in &args.files {
        let old = files::certificates(file)?.swap_remove(0).1;
        let dir = files::dir(file);
        let identity = old.identity.ok_or_else(|| {
            let what =
                if old.is_authority { "is an authority's" } else { "names no node or client" };
            Failure::refused(format!("{}: the certificate {what}", file.display()))
                .advise("renew it where it was issued; quorate cert init makes a new authority")
        })?;
        if let Some(list) = lists::revoking(file, &dir.join(AUTHORITIES))? {
            return Err(Failure::refused(format!(
                "{}: the certificate is revoked in {}; nothing was renewed",
                file.display(),
                list.display()
            ))
            .advise(
                "leave it out, or delete it. If its owner is to have access again, issue a new one \
                 with quorate cert client or quorate cert node, and --force",
            ));
        }
        let addresses = old.addresses.iter().map(ToString::to_string);
        let addresses = old.names.iter().cloned().chain(addresses).collect();
        let issuer = Issuer::open(dir, args.authority_key.as_deref())?;
        let cluster_id = identity.cluster();
        let before = u32::try_from((old.not_after - old.not_before) / 86_400).unwrap_or(YEAR);
        let days = args.days.unwrap_or(before.clamp(YEAR, 36_500));
        let mut issued = issuer.issue(&Wanted { identity, addresses, days })?;
        if files::certificates(file)?.len() > 1 {
            // New nodes recognise the cluster by the authorities that a node shows.
            issued.certificate.push_str(&issuer.authorities);
        }
        renewed.push(Renewed { cluster_id, pair: Pair::of(file), issued, days, old_id: old.id });
    }
    let (mut written, mut lines) = (Vec::new(), String::new());
    for Renewed { cluster_id, pair, issued, days, old_id } in renewed {
        pair.write(&issued, true)?;
        let new = Written::of(cluster_id, pair)?;
        let file = new.certificate.display();
        lines += &format!(
            "renewed {file}, {}; its id was {old_id}, and is {}\n",
            new.validity(days),
            new.id
        );
        written.push(new);
    }
    output.answer(&written, || lines)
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
