//! `quorate cert revoke`.

use std::path::Path;

use quorate_client::GetAccessResponse;
use quorate_kit::{
    access::{Access, RevokedCertificate},
    exit::{Exit, Failure},
    options::Global,
    output::Output,
};
use quorate_proto::reserved::NODES_PRINCIPAL;
use quorate_tls::identity::Identity;
use serde_json::json;

use super::files;
use crate::{args::RevokeCertificateArgs, commands::access::finish_credential};

/// What the revocation of a node's certificate doesn't cover.
const NODE_REMARK: &str = "! clients still take its holder for a node until you replace the authority; \
    see the manual, \"Rotating credentials\"";

/// What no revocation covers in an open cluster.
const OPEN_REMARK: &str =
    "! until you run quorate access enforce, its holder can call without any certificate";

/// Revokes the certificate.
///
/// # Errors
/// It is no client's or node's certificate, its principal is unknown, or the cluster refuses the change.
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
    let is_node = principal == NODES_PRINCIPAL;
    let is_name_certain = is_node || args.file.is_some() || args.force;
    let edit = |table: &GetAccessResponse| {
        // Only an administrator's revocation counts under any name, so a typing error could leave the certificate valid.
        if !is_name_certain && table.principals.iter().all(|known| known.name != *principal) {
            let what = format!("no principal is named {principal:?}; nothing was revoked");
            return Err(Failure::refused(what).advise(
                "quorate access list shows the names; if the certificate has this one, add --force",
            ));
        }
        let is_open = !table.enforced && table.administrators.is_empty();
        let remark = if is_node { Some(NODE_REMARK) } else { is_open.then_some(OPEN_REMARK) };
        let mut request = RevokedCertificate::request(std::slice::from_ref(&certificate));
        request.revoke_certificates[0].any_name = !is_name_certain;
        Ok((request, remark))
    };
    let (done, remark) = Access::new(global)?.update(None, edit).await?;
    if let Some(remark) = remark {
        output.note(remark);
    }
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
    let principal = match certificate.identity {
        Some(Identity::Node { .. }) => NODES_PRINCIPAL,
        _ => certificate.principal().ok_or_else(|| {
            refused("the certificate names no principal and no node").advise(format!(
                "if it is a node's, run quorate cert revoke --principal {NODES_PRINCIPAL} --id {}",
                certificate.id
            ))
        })?,
    };
    Ok(RevokedCertificate { principal: principal.to_owned(), id: certificate.id.to_string() })
}
