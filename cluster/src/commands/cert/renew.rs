//! `quorate cert renew`. It leaves out the certificates that are or may be revoked, because their
//! successors would be valid.

use std::path::Path;

use quorate_kit::{exit::Failure, output::Output};
use quorate_tls::{
    authority::{Issued, Wanted},
    presented::CertificateId,
};
use uuid::Uuid;

use super::{
    AUTHORITIES, Issuer, Written,
    files::{self, Pair},
    standing::{Revocations, Standing},
};
use crate::args::RenewArgs;

/// The shortest renewal without `--days`.
const YEAR: u32 = 365;

/// A new certificate that is not written yet.
struct Successor {
    cluster_id: Uuid,
    pair: Pair,
    issued: Issued,
    days: u32,
    old_id: CertificateId,
}

/// Renews the certificates.
///
/// # Errors
/// A file can't be used or written, or a certificate is or may be revoked.
pub fn run(args: &RenewArgs, revocations: &Revocations<'_>, output: Output) -> Result<(), Failure> {
    let mut successors = Vec::new();
    let mut revoked = Vec::new();
    let mut doubtful = Vec::new();
    // Everything is read and issued before the first file is replaced.
    for file in &args.files {
        let name = file.display();
        match revocations.standing(file, &files::dir(file).join(AUTHORITIES))? {
            Standing::Revoked(how) => revoked.push(format!("{name}: the certificate is {how}")),
            Standing::Unknown(why) if !args.force => {
                doubtful.push(format!("{name}: can't tell whether it was revoked ({why})"));
            }
            Standing::NotRevoked | Standing::Unknown(_) => successors.push(successor(file, args)?),
        }
    }
    let mut renewed = Vec::new();
    let mut lines = String::new();
    for Successor { cluster_id, pair, issued, days, old_id } in successors {
        pair.write(&issued, true)?;
        let new = Written::of(cluster_id, pair)?;
        lines += &format!(
            "renewed {}, {}; its id was {old_id}, and is {}\n",
            new.certificate.display(),
            new.validity(days),
            new.id
        );
        renewed.push(new);
    }
    if !renewed.is_empty() {
        output.answer(&renewed, || lines)?;
    }
    let advice = match (revoked.is_empty(), doubtful.is_empty()) {
        (true, true) => return Ok(()),
        (false, _) => {
            "leave a revoked certificate out, or delete it. If its owner is to have access again, \
             issue a new one with quorate cert client or quorate cert node, and --force"
        }
        (true, false) => {
            "a renewal would undo a revocation, so select the certificate's cluster with an \
             administrator's --profile. If you know that its owner is to have access, add --force"
        }
    };
    let reasons = [revoked, doubtful].concat().join("; ");
    let effect =
        if renewed.is_empty() { "nothing was renewed" } else { "only the others were renewed" };
    Err(Failure::refused(format!("{reasons}; {effect}")).advise(advice))
}

fn successor(file: &Path, args: &RenewArgs) -> Result<Successor, Failure> {
    let mut chain = files::certificates(file)?;
    let has_issuers = chain.len() > 1;
    let (_, old) = chain.swap_remove(0);
    let identity = old.identity.ok_or_else(|| {
        let what = if old.is_authority { "is an authority's" } else { "names no node or client" };
        Failure::refused(format!("{}: the certificate {what}", file.display()))
            .advise("renew it where it was issued; quorate cert init makes a new authority")
    })?;
    let addresses = old.addresses.iter().map(ToString::to_string);
    let addresses = old.names.iter().cloned().chain(addresses).collect();
    let issuer = Issuer::open(files::dir(file), args.authority_key.as_deref())?;
    let cluster_id = identity.cluster();
    let before = u32::try_from((old.not_after - old.not_before) / 86_400).unwrap_or(YEAR);
    let days = args.days.unwrap_or(before.clamp(YEAR, 36_500));
    let mut issued = issuer.issue(&Wanted { identity, addresses, days })?;
    if has_issuers {
        // New nodes recognise the cluster by the authorities that a node shows.
        issued.certificate.push_str(&issuer.authorities);
    }
    Ok(Successor { cluster_id, pair: Pair::of(file), issued, days, old_id: old.id })
}
