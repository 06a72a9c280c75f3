//! Repeats a revocation at the other sites, and reports where it doesn't hold.
//!
//! The operator's command does this with the credentials of each site's profile. A mirror's runner can't, because
//! it would need the permission to change every principal.

use std::{collections::BTreeSet, path::Path};

use quorate_client::GetAccessResponse;
use serde::Serialize;

use super::{
    Access,
    withdrawal::{Decision, Withdrawal},
};
use crate::{
    exit::{Exit, Failure},
    options::Global,
    output::{Output, units},
    target::Target,
};

/// What has become of a revocation at the other sites. The names are those of `--output json`.
#[derive(Default, Serialize)]
pub struct Elsewhere {
    other_sites: Vec<Site>,
}

#[derive(Serialize)]
struct Site {
    /// `None` for a linked site whose profile the command lacks.
    profile: Option<String>,
    result: Outcome,
    /// For people.
    message: String,
    /// The command that makes the revocation there, if it may not hold.
    fix: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Outcome {
    Revoked,
    NotNeeded,
    /// Some nodes lack the revocation, and get it automatically.
    PartlyConfirmed,
    Kept,
    Unconfirmed,
    NoProfile,
}

/// The clusters that have answered, and what they know of further ones.
#[derive(Default)]
struct Links {
    reached: BTreeSet<String>,
    peers: Vec<Peer>,
}

struct Peer {
    link: String,
    cluster_id: String,
}

impl Links {
    async fn learn(&mut self, site: &Access) -> Result<(), Failure> {
        let caller = site.client.who_am_i().await?;
        self.reached.insert(units::hex(&caller.cluster_id));
        for link in caller.links {
            self.peers
                .push(Peer { cluster_id: units::hex(&link.peer_cluster_id), link: link.name });
        }
        Ok(())
    }

    /// The name of a link to each cluster that has not answered.
    fn unreached(mut self) -> Vec<String> {
        self.peers.retain(|peer| self.reached.insert(peer.cluster_id.clone()));
        self.peers.into_iter().map(|peer| peer.link).collect()
    }
}

impl Elsewhere {
    /// Makes the `withdrawal` at the other sites in `global`. `command` would make it by hand, and names no cluster.
    pub async fn withdraw(global: &Global, withdrawal: &Withdrawal, command: &str) -> Self {
        let mut links = Links::default();
        let mut this = Self::default();
        for file in &global.other_sites.profiles {
            let withdrawn = async {
                let site = Access::new(&global.open_site(file)?)?;
                links.learn(&site).await?;
                site.withdraw(withdrawal).await
            };
            let (result, what) = withdrawn.await.unwrap_or_else(|failure| {
                (Outcome::Unconfirmed, format!("the revocation may not hold: {}", failure.what))
            });
            this.other_sites.push(Site::of_profile(file, result, &what, command));
        }
        // A site that has not answered may be the peer of any link.
        if this.has(Outcome::Unconfirmed) {
            return this;
        }
        let own = async { links.learn(&Access::new(global)?).await };
        let messages = match own.await {
            Ok(()) => {
                let message = |link| {
                    format!(
                        "this command has no profile for the other site of the link {link}, and did not ask it"
                    )
                };
                links.unreached().into_iter().map(message).collect()
            }
            Err(failure) => {
                vec![format!("can't tell whether this cluster has other sites: {}", failure.what)]
            }
        };
        this.other_sites.extend(messages.into_iter().map(|message| Site {
            profile: None,
            result: Outcome::NoProfile,
            message: message + ". With --other-site, or other_sites in your profile, one command revokes at all sites",
            fix: Some(Target::placeholder("PROFILE").qualify(command)),
        }));
        this
    }

    fn has(&self, outcome: Outcome) -> bool {
        self.other_sites.iter().any(|site| site.result == outcome)
    }

    /// Prints a line for each site. A site that is left over is also named with `--output json`.
    pub fn print(&self, output: Output) {
        for Site { message, fix, result, .. } in &self.other_sites {
            let advice = match result {
                Outcome::NoProfile => "Unless you have revoked it there already, run",
                _ => "To revoke it there",
            };
            match fix {
                None => output.note(message),
                Some(fix) => output.remark(&format!("! {message}. {advice}:\n  {fix}")),
            }
        }
    }

    /// The exit code of a command whose own site has resulted in `here`. A site that keeps a principal of its own
    /// only gets a warning, because scripts that change one site after the other must go on.
    #[must_use]
    pub fn exit(&self, here: Exit) -> Exit {
        match here {
            Exit::Ok if self.has(Outcome::Unconfirmed) || self.has(Outcome::PartlyConfirmed) => {
                Exit::Unknown
            }
            here => here,
        }
    }
}

impl Site {
    fn of_profile(file: &Path, result: Outcome, what: &str, command: &str) -> Self {
        let target = Target::of_profile(file);
        let holds = !matches!(result, Outcome::Kept | Outcome::Unconfirmed);
        Self {
            profile: Some(file.display().to_string()),
            result,
            message: target.qualify(&format!("at the site of {}, {what}", file.display())),
            fix: (!holds).then(|| target.qualify(command)),
        }
    }
}

impl Access {
    /// Returns the outcome, and a clause that describes it.
    async fn withdraw(&self, withdrawal: &Withdrawal) -> Result<(Outcome, String), Failure> {
        let name = withdrawal.principal();
        let decide = |table: &GetAccessResponse| {
            withdrawal.decide(table.principals.iter().find(|it| it.name == name))
        };
        match decide(&self.ask(async |admin| admin.access(Some(name)).await).await?) {
            Decision::Nothing => {
                return Ok((Outcome::NotNeeded, "there is nothing to revoke".to_owned()));
            }
            Decision::Keep(why) => {
                return Ok((Outcome::Kept, format!("{name} is unchanged: {why}")));
            }
            Decision::Change(_) => {}
        }
        let edit = |table: &GetAccessResponse| match decide(table) {
            Decision::Change(request) => Ok((request, ())),
            _ => Err(Failure::refused(format!("{name} was changed meanwhile"))),
        };
        let (done, ()) = self.update(Some(name), edit).await?;
        Ok(match done.unconfirmed_nodes.as_slice() {
            [] => (Outcome::Revoked, "it is revoked too".to_owned()),
            nodes => {
                let what = format!(
                    "it is revoked too, but the nodes {nodes:?} did not confirm that, and may accept \
                     it for up to auth.max_rules_age_s"
                );
                (Outcome::PartlyConfirmed, what)
            }
        })
    }
}
