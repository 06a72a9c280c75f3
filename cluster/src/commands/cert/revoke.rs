//! `quorate cert revoke`.

use std::path::Path;

use quorate_client::GetAccessResponse;
use quorate_kit::{
    access::{Access, RevokedCertificate, has_action, is_removed},
    exit::{Exit, Failure},
    options::Global,
    output::Output,
};
use quorate_tls::identity::Identity;
use serde_json::json;

use super::files;
use crate::{args::RevokeCertificateArgs, commands::access::finish_credential};

/// Revokes the certificate.
///
/// # Errors
/// It is no client's certificate, or the cluster refuses the change.
pub async fn run(
    args: &RevokeCertificateArgs,
    global: &Global,
    output: Output,
) -> Result<Exit, Failure> {
    let certificate = match (&args.file, &args.principal, args.id) {
        (Some(file), ..) => in_file(file)?,
        (None, Some(principal), Some(id)) => {
            RevokedCertificate { principal: principal.clone(), id: id.to_string() }
        }
        _ => unreachable!("the parser requires a file, or a principal and an id"),
    };
    let RevokedCertificate { principal, id } = &certificate;
    let edit = |table: &GetAccessResponse| {
        Ok((
            RevokedCertificate::request(std::slice::from_ref(&certificate)),
            remarks(table, principal),
        ))
    };
    let (done, remarks) = Access::new(global, output)?.update(None, edit).await?;
    remarks.iter().for_each(|remark| output.note(remark));
    let document = json!({
        "principal": principal,
        "id": id,
        "revision": done.revision,
        "unconfirmed_nodes": done.unconfirmed_nodes,
    });
    let text = || format!("the certificate {id} of {principal} is revoked\n");
    finish_credential(&done.unconfirmed_nodes, &document, text, output)
}

fn in_file(file: &Path) -> Result<RevokedCertificate, Failure> {
    let (_, certificate) = files::certificates(file)?.swap_remove(0);
    let refused =
        |what: &str| Failure::refused(format!("{}: {what}; nothing was revoked", file.display()));
    if certificate.is_authority {
        return Err(refused("this is an authority's certificate")
            .advise("replace the authority; see the manual, \"Rotating credentials\""));
    }
    if let Some(Identity::Node { .. }) = certificate.identity {
        return Err(refused(
            "this is a node's certificate, and the cluster stores only revocations of clients'",
        )
        .advise(
            "put it on the revocation list (tls.crl) of every node. To make clients refuse it \
                 too, replace the authority; see the manual, \"Rotating credentials\"",
        ));
    }
    let principal = certificate.principal().ok_or_else(|| {
        refused("the certificate names no principal")
            .advise("put it on the revocation list (tls.crl) of every node")
    })?;
    Ok(RevokedCertificate { principal: principal.to_owned(), id: certificate.id.to_string() })
}

/// What the revocation doesn't cover in the cluster with this table.
fn remarks(table: &GetAccessResponse, name: &str) -> Vec<String> {
    let mut remarks = Vec::new();
    if !table.principals.iter().any(|principal| principal.name == name && !is_removed(principal)) {
        remarks.push(format!(
            "! no principal is named {name}; one that is added later refuses the certificate"
        ));
    }
    if !table.enforced && table.administrators.is_empty() {
        remarks.push(
            "! until you run quorate access enforce, its holder can call without any certificate"
                .to_owned(),
        );
    }
    if table.principals.iter().any(|principal| has_action(principal, "delegate")) {
        remarks.push(
            "Kafka gateways refuse it from release 0.9.0 on; earlier ones need --kafka-crl"
                .to_owned(),
        );
    }
    remarks.push(
        "this holds in one cluster; at another site, revoke it too, or copy the principals again"
            .to_owned(),
    );
    remarks
}
