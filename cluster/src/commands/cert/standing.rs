//! Whether a certificate is revoked: on a list next to it, or in the cluster.
//!
//! Renewing is how an operator repairs a cluster or a credential that has stopped working. So a
//! cluster that can't be asked only leaves the standing unknown, which the operator can overrule.

use std::{cell::OnceCell, path::Path};

use quorate_client::{Admin, ErrorKind, Principal};
use quorate_kit::{
    access::Access, exit::Failure, options::Global, output::units, profile, sdk, startup,
};
use quorate_tls::{certificate::Certificate, identity::Identity, presented::CertificateId};

use super::{files, lists};

/// How long after a certificate's expiry the cluster is sure to remember its revocation.
const REMEMBERED_S: u64 = 7 * 86_400;

pub enum Standing {
    NotRevoked,
    /// The text continues "the certificate is".
    Revoked(String),
    /// With the reason.
    Unknown(String),
}

/// What the cluster has answered.
enum Answer {
    Principals {
        cluster_id: Vec<u8>,
        principals: Vec<Principal>,
    },
    /// The caller may not see the principals, which still shows the standing of its `own` certificate.
    Refusal {
        error: quorate_client::Error,
        own: Option<CertificateId>,
    },
}

/// Asks the cluster at most once, and only if its answer is needed.
pub struct Revocations<'a> {
    global: &'a Global,
    answer: OnceCell<Result<Answer, Failure>>,
}

impl<'a> Revocations<'a> {
    /// `global` is not completed from the profile yet, because that may be unusable.
    pub fn new(global: &'a Global) -> Self {
        Self { global, answer: OnceCell::new() }
    }

    /// The standing of the certificate in `file`.
    ///
    /// # Errors
    /// The certificate, the authorities or a list can't be read.
    pub fn standing(&self, file: &Path, authorities: &Path) -> Result<Standing, Failure> {
        if let Some(list) = lists::revoking(file, authorities)? {
            return Ok(Standing::Revoked(format!("revoked in {}", list.display())));
        }
        let (_, certificate) = files::certificates(file)?.swap_remove(0);
        let is_node = matches!(certificate.identity, Some(Identity::Node { .. }));
        if is_node || certificate.is_authority || certificate.principal().is_none() {
            return Ok(Standing::NotRevoked);
        }
        Ok(self.in_cluster(&certificate))
    }

    /// The same, but a node's certificate is looked up in the cluster too. Renewing doesn't need that, because it is
    /// the remedy for a node's revoked certificate. Nodes are set up before their cluster, so no answer is no warning.
    ///
    /// # Errors
    /// As [`Self::standing`].
    pub fn standing_for_check(&self, file: &Path, authorities: &Path) -> Result<Standing, Failure> {
        let standing = self.standing(file, authorities)?;
        let (_, certificate) = files::certificates(file)?.swap_remove(0);
        let is_node = matches!(certificate.identity, Some(Identity::Node { .. }));
        if !is_node || !matches!(standing, Standing::NotRevoked) {
            return Ok(standing);
        }
        Ok(match self.in_cluster(&certificate) {
            Standing::Unknown(_) => Standing::NotRevoked,
            known => known,
        })
    }

    fn in_cluster(&self, certificate: &Certificate) -> Standing {
        match self.answer.get_or_init(|| startup::block_on(self.ask())) {
            Ok(answer) => answer.standing(certificate, units::now_ms() / 1000),
            Err(failure) => Standing::Unknown(failure.what.clone()),
        }
    }

    async fn ask(&self) -> Result<Answer, Failure> {
        let (mut global, members) = profile::complete(self.global.clone())?;
        if global.given_endpoints.is_none() && global.ca.is_none() {
            return Err(Failure::refused("no cluster is selected with --profile or --endpoints"));
        }
        if let Some(members) = members {
            global = members.complete(&global, false).await;
        }
        let client = sdk::client(&global)?;
        let own = only_credential(&global)?;
        let read = async |admin: &Admin| match admin.access(None).await {
            Ok(table) => {
                let caller = client.pinned_to(admin.endpoint()).who_am_i().await?;
                let cluster_id = caller.cluster_id.to_vec();
                Ok(Answer::Principals { cluster_id, principals: table.principals })
            }
            Err(error) => match error.kind() {
                ErrorKind::NotAllowed | ErrorKind::NotAuthenticated => {
                    Ok(Answer::Refusal { error, own })
                }
                _ => Err(error),
            },
        };
        Access::of(&client).ask(read).await
    }
}

/// The certificate that calls with these options present, if they present nothing else.
fn only_credential(global: &Global) -> Result<Option<CertificateId>, Failure> {
    let uses_tls = global.endpoints().iter().all(|url| url.starts_with("https://"));
    match &global.certificate {
        Some(file) if uses_tls && global.token_file.is_none() => {
            Ok(Some(files::certificates(file)?[0].1.id))
        }
        _ => Ok(None),
    }
}

impl Answer {
    fn standing(&self, certificate: &Certificate, now_s: u64) -> Standing {
        match self {
            Self::Refusal { error, own } if *own != Some(certificate.id) => {
                Standing::Unknown(error.message().to_owned())
            }
            // A node checks a permission only after it has accepted the certificate.
            Self::Refusal { error, .. } if error.kind() == ErrorKind::NotAllowed => {
                Standing::NotRevoked
            }
            Self::Refusal { error, .. } => {
                Standing::Revoked(format!("refused by the cluster ({})", error.message()))
            }
            Self::Principals { cluster_id, principals } => {
                let id = certificate.id.to_string();
                let issued_for = certificate.identity.as_ref().map(Identity::cluster);
                let own = principals
                    .iter()
                    .filter(|it| Some(it.name.as_str()) == certificate.principal());
                let is_cut_off =
                    own.flat_map(|principal| &principal.revoked_certificates).any(|revoked| {
                        revoked
                            .parse::<CertificateId>()
                            .is_ok_and(|it| it.cuts_off(certificate.issued()))
                    });
                if is_cut_off
                    || principals
                        .iter()
                        .any(|principal| principal.revoked_certificates.contains(&id))
                {
                    Standing::Revoked("revoked in the cluster".to_owned())
                } else if let Some(other) =
                    issued_for.filter(|id| id.as_bytes()[..] != cluster_id[..])
                {
                    Standing::Unknown(format!(
                        "it belongs to cluster {other}, but another one is selected"
                    ))
                } else if certificate.id.not_after + REMEMBERED_S < now_s {
                    let why =
                        "it expired over a week ago, and the cluster forgets such revocations";
                    Standing::Unknown(why.to_owned())
                } else {
                    Standing::NotRevoked
                }
            }
        }
    }
}
