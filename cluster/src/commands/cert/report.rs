//! What certificates say, and whether they fit together.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use quorate_kit::{
    exit::{Exit, Failure},
    output::{Align, Cell, Output, Style, Table, units},
};
use quorate_tls::{
    CertificateDer, UnixTime,
    certificate::Certificate,
    identity::Identity,
    material::{Files, Material, NEEDS_BOTH_USAGES, date},
    trust::{Trust, Usage},
};
use rustls::pki_types::pem::PemObject;
use serde::Serialize;

use super::{
    AUTHORITIES,
    files::{self, Pair},
    standing::{Revocations, Standing},
};
use crate::args::{CheckArgs, ShowArgs};

/// A certificate, with the field names of `--output json`.
#[derive(Serialize)]
struct Shown {
    file: PathBuf,
    subject: String,
    issuer: String,
    /// `quorate://CLUSTER/node/ID` or `quorate://CLUSTER/client/NAME`.
    identity: Option<String>,
    names: Vec<String>,
    authority: bool,
    serial: String,
    /// For `quorate cert revoke`.
    id: String,
    sha256: String,
    /// Unix seconds.
    not_before: i64,
    not_after: i64,
    /// Negative after the end.
    days_left: i64,
}

fn days_left(certificate: &Certificate) -> i64 {
    let now = i64::try_from(UnixTime::now().as_secs()).unwrap_or(i64::MAX);
    (certificate.not_after - now).div_euclid(86_400)
}

fn names(certificate: &Certificate) -> Vec<String> {
    let addresses = certificate.addresses.iter().map(ToString::to_string);
    certificate.names.iter().cloned().chain(addresses).collect()
}

fn shown(file: &Path, certificate: &Certificate) -> Shown {
    Shown {
        file: file.to_owned(),
        subject: certificate.subject.clone(),
        issuer: certificate.issuer.clone(),
        identity: certificate.identity.as_ref().map(ToString::to_string),
        names: names(certificate),
        authority: certificate.is_authority,
        serial: certificate.serial.clone(),
        id: certificate.id.to_string(),
        sha256: units::hex(&certificate.fingerprint),
        not_before: certificate.not_before,
        not_after: certificate.not_after,
        days_left: days_left(certificate),
    }
}

/// `quorate cert show`.
///
/// # Errors
/// A file has no certificate.
pub fn show(args: &ShowArgs, output: Output) -> Result<(), Failure> {
    let mut all = Vec::new();
    for file in &args.files {
        let certificates = files::certificates(file)?;
        all.extend(certificates.iter().map(|(_, certificate)| shown(file, certificate)));
    }
    output.answer(&all, || all.iter().map(text).collect::<Vec<_>>().join("\n"))
}

fn text(shown: &Shown) -> String {
    let left = match shown.days_left {
        left if left < 0 => "expired".to_owned(),
        left => format!("{left} days left"),
    };
    let mut text = format!("{}\n", shown.file.display());
    let mut line = |name: &str, value: &str| text += &format!("  {name:<10}{value}\n");
    line("subject", &shown.subject);
    if let Some(identity) = &shown.identity {
        line("identity", identity);
    }
    if !shown.names.is_empty() {
        line("names", &shown.names.join(", "));
    }
    line("valid", &format!("{} to {}, {left}", date(shown.not_before), date(shown.not_after)));
    line("issuer", &shown.issuer);
    line("id", &shown.id);
    line("sha256", &shown.sha256);
    text
}

/// Whether an authority in `authorities` has issued this certificate, given as PEM.
///
/// # Errors
/// One of them can't be read.
pub fn is_accepted(authorities: &Path, certificate: &str) -> Result<bool, Failure> {
    let der = CertificateDer::from_pem_slice(certificate.as_bytes());
    let der = der.map_err(|why| Failure::refused(format!("the certificate: {why}")))?;
    let authorities = files::certificates(authorities)?;
    Ok(issuer(&authorities[..1], &[(der, ())]).is_some())
}

/// Which of the authorities has issued the first of these certificates. Those after it may be between
/// the two. The names don't tell: a new authority has the name of the old one.
fn issuer<T>(
    authorities: &[(CertificateDer<'static>, Certificate)],
    chain: &[(CertificateDer<'static>, T)],
) -> Option<usize> {
    let (leaf, between) = chain.split_first()?;
    let between: Vec<_> = between.iter().map(|(der, _)| der.clone()).collect();
    let facts = Certificate::parse(&leaf.0).ok()?;
    // Also if it has expired.
    let then = Duration::from_secs(u64::try_from(facts.not_after).ok()?);
    authorities.iter().position(|(authority, _)| {
        let Ok(trust) = Trust::new(std::slice::from_ref(authority), &[]) else { return false };
        let verify = |usage| {
            let then = UnixTime::since_unix_epoch(then);
            trust.verify((&leaf.0, &between), usage, then, Duration::ZERO).is_ok()
        };
        verify(Usage::Server) || verify(Usage::Client)
    })
}

/// The answer of `quorate cert check`, with the field names of `--output json`.
#[derive(Serialize)]
struct Checked {
    certificates: Vec<Row>,
    authorities: Vec<AuthorityRow>,
}

#[derive(Serialize)]
struct Row {
    file: PathBuf,
    identity: Option<String>,
    /// The SHA-256 of the authority that issued it.
    authority: Option<String>,
    days_left: i64,
    problem: Option<String>,
    /// Set if it is not known whether the certificate is revoked.
    warning: Option<String>,
}

#[derive(Serialize)]
struct AuthorityRow {
    /// The first in its file is the newest, which issues certificates.
    #[serde(skip)]
    newest: bool,
    file: PathBuf,
    sha256: String,
    days_left: i64,
    /// How many of the checked certificates it has issued.
    issued: usize,
}

/// `quorate cert check`.
///
/// # Errors
/// There is nothing to check, or a file can't be read.
pub fn check(
    args: &CheckArgs,
    revocations: &Revocations<'_>,
    output: Output,
) -> Result<Exit, Failure> {
    let files =
        if args.files.is_empty() { all_in(&files::usual_dir())? } else { args.files.clone() };
    let mut checked = Checked { certificates: Vec::new(), authorities: Vec::new() };
    for file in &files {
        let chain = files::certificates(file)?;
        let authorities = match &args.authorities {
            Some(file) => file.clone(),
            None => files::dir(file).join(AUTHORITIES),
        };
        let trusted = files::certificates(&authorities)?;
        for (at, (_, authority)) in trusted.iter().enumerate() {
            let sha256 = units::hex(&authority.fingerprint);
            if !checked.authorities.iter().any(|row| row.sha256 == sha256) {
                let (file, days_left) = (authorities.clone(), days_left(authority));
                checked.authorities.push(AuthorityRow {
                    newest: at == 0,
                    file,
                    sha256,
                    days_left,
                    issued: 0,
                });
            }
        }
        let leaf = &chain[0].1;
        let authority = issuer(&trusted, &chain).map(|at| units::hex(&trusted[at].1.fingerprint));
        if let Some(row) =
            checked.authorities.iter_mut().find(|a| Some(&a.sha256) == authority.as_ref())
        {
            row.issued += 1;
        }
        let days_left = days_left(leaf);
        let too_short = days_left < i64::from(args.min_days);
        let soon =
            || format!("it is valid for {days_left} more days: renew it with quorate cert renew");
        let mut revoked = None;
        let mut warning = None;
        match revocations.standing_for_check(file, &authorities)? {
            Standing::NotRevoked => {}
            Standing::Revoked(how) => revoked = Some(format!("it is {how}")),
            Standing::Unknown(why) => {
                warning = Some(format!("can't tell whether it is revoked: {why}"));
            }
        }
        checked.certificates.push(Row {
            file: file.clone(),
            identity: leaf.identity.as_ref().map(ToString::to_string),
            authority,
            days_left,
            problem: revoked
                .or_else(|| problem(file, authorities))
                .or_else(|| too_short.then(soon)),
            warning,
        });
    }
    output.answer(&checked, || table(&checked, output.color))?;
    let good = checked.certificates.iter().all(|row| row.problem.is_none())
        && checked.authorities.iter().all(|row| row.days_left >= i64::from(args.min_days));
    Ok(if good { Exit::Ok } else { Exit::Refused })
}

/// Why a node or a client could not use these files.
fn problem(file: &Path, authorities: PathBuf) -> Option<String> {
    let pair = Pair::of(file);
    let files = Files { own: Some((pair.certificate, pair.key)), authorities, ..Files::default() };
    let unusable = match Material::load(&files, UnixTime::now()) {
        Ok(material) => {
            let own = material.own?;
            let is_node = matches!(own.certificate.identity, Some(Identity::Node { .. }));
            let is_unfit = own.unfit_for.is_some_and(|usage| is_node || usage == Usage::Client);
            return is_unfit.then(|| NEEDS_BOTH_USAGES.to_owned());
        }
        Err(unusable) => unusable,
    };
    Some(if unusable.file == file { unusable.problem } else { unusable.to_string() })
}

/// All certificates in a directory, except for the authorities.
fn all_in(dir: &Path) -> Result<Vec<PathBuf>, Failure> {
    let cannot_read = |why: std::io::Error| {
        Failure::refused(format!("can't read the directory {}: {why}", dir.display()))
            .advise("name the certificates to check, or make some with quorate cert init")
    };
    let mut files = Vec::new();
    for entry in fs::read_dir(dir).map_err(cannot_read)? {
        let path = entry.map_err(cannot_read)?.path();
        if path.extension().is_some_and(|e| e == "pem") && !path.ends_with(AUTHORITIES) {
            files.push(path);
        }
    }
    files.sort();
    if files.is_empty() {
        return Err(Failure::refused(format!("{} has no certificates to check", dir.display()))
            .advise("quorate cert node and quorate cert client issue some"));
    }
    Ok(files)
}

fn short(identity: &str) -> String {
    match identity.parse() {
        Ok(Identity::Node { id, .. }) => format!("node {id}"),
        Ok(Identity::Client { name, .. }) => format!("client {name}"),
        Err(_) => identity.to_owned(),
    }
}

fn table(checked: &Checked, color: bool) -> String {
    let mut table = Table::new(&[
        ("CERTIFICATE", Align::Left),
        ("IDENTITY", Align::Left),
        ("AUTHORITY", Align::Left),
        ("DAYS LEFT", Align::Right),
    ]);
    for row in &checked.certificates {
        let style = if row.problem.is_some() { Style::Bad } else { Style::Plain };
        table.row(vec![
            Cell::styled(row.file.to_string_lossy(), style),
            row.identity.as_deref().map_or("-".into(), |identity| short(identity).into()),
            row.authority.as_ref().map_or("-".into(), |sha256| (&sha256[..8]).into()),
            row.days_left.into(),
        ]);
    }
    let mut text = table.render(color);
    for row in &checked.certificates {
        for remark in row.problem.iter().chain(&row.warning) {
            text += &format!("! {}: {remark}\n", row.file.display());
        }
    }
    for row in &checked.authorities {
        let (id, file) = (&row.sha256[..8], row.file.display());
        text += &match (row.days_left, row.issued) {
            (left, _) if left < 0 => format!("! authority {id} in {file} has expired\n"),
            (left, 0) if !row.newest => format!(
                "authority {id} in {file}, {left} days left, has issued none of these: if no other \
                 certificate is in use, it can be removed\n"
            ),
            (left, n) => {
                format!("authority {id} in {file}, {left} days left, has issued {n} of these\n")
            }
        };
    }
    text
}
