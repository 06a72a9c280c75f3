//! Carries out the plan of a copy, and reports it.

use quorate_client::{ChangeAccessRequest, GetAccessResponse, Principal};
use quorate_proto::admin::v1::AccessOrigin;
use quorate_tls::presented::CertificateId;
use serde::Serialize;

use super::{
    Access, Plan, RevokedCertificate, Selection, Snapshot,
    plan::{Step, Withheld},
};
use crate::{
    exit::{Exit, Failure},
    output::units,
    shell, target,
};

/// The audit record of this many principals with the largest rules is still a valid record.
const AT_A_TIME: usize = 32;

const REPEAT: &str = "repeat the command; it continues where it stopped";

/// The result of a copy.
#[derive(Serialize)]
pub struct Copied {
    dry_run: bool,
    #[serde(flatten)]
    plan: Plan,
    /// Whether the target refuses callers without a permission. A copy doesn't change that.
    enforced: bool,
    unconfirmed_nodes: Vec<u64>,
}

impl Access {
    /// Checks that the caller may copy principals into this cluster.
    ///
    /// # Errors
    /// It is no administrator.
    pub async fn check_may_copy(&self) -> Result<(), Failure> {
        let caller = self.client.who_am_i().await?;
        if caller.administrator {
            return Ok(());
        }
        let what =
            format!("{} is no administrator of this cluster; nothing was changed", caller.name);
        Err(Failure::refused(what).advise("only an administrator can copy principals"))
    }

    /// Copies principals and the hashes of their tokens into this cluster.
    ///
    /// # Errors
    /// The cluster refuses a change. Earlier ones stay, and the copy can be repeated.
    pub async fn copy(
        &self,
        source: &Snapshot,
        selection: &Selection,
        dry_run: bool,
    ) -> Result<Copied, Failure> {
        let target = self.snapshot().await?;
        check_arguments(source, &target, selection)?;
        let plan = Plan::make(source, &target, selection, units::now_ms());
        let mut revision = target.table.revision;
        let mut unconfirmed_nodes = Vec::new();
        for some in plan.certificates_revoked.chunks(AT_A_TIME).filter(|_| !dry_run) {
            let edit = |table: &GetAccessResponse| {
                check_unchanged(table, revision).map(|()| (RevokedCertificate::request(some), ()))
            };
            let updated = self.update(Some(&some[0].principal), edit).await;
            let (done, ()) =
                updated.map_err(|failure| failure.at("copying revoked certificates"))?;
            revision = done.revision;
            unconfirmed_nodes = done.unconfirmed_nodes;
        }
        for (index, steps) in plan.changes.chunks(AT_A_TIME).enumerate().filter(|_| !dry_run) {
            let edit = |table: &GetAccessResponse| {
                check_unchanged(table, revision).map(|()| (request(source, steps), ()))
            };
            let updated = self.update(Some(&steps[0].principal), edit).await;
            let (done, ()) = updated.map_err(|failure| match index * AT_A_TIME {
                0 => failure,
                count => failure.at(format!("after {count} principals were copied")).advise(REPEAT),
            })?;
            revision = done.revision;
            if !only_adds(&plan.changes) {
                unconfirmed_nodes = done.unconfirmed_nodes;
            }
        }
        Ok(Copied { dry_run, plan, enforced: target.table.enforced, unconfirmed_nodes })
    }
}

/// A table after `revision` may have a revocation that the plan would undo.
fn check_unchanged(table: &GetAccessResponse, revision: u64) -> Result<(), Failure> {
    match table.revision > revision {
        true => Err(Failure::refused("the principals were changed meanwhile").advise(REPEAT)),
        false => Ok(()),
    }
}

fn check_arguments(
    source: &Snapshot,
    target: &Snapshot,
    selection: &Selection,
) -> Result<(), Failure> {
    if source.cluster_id == target.cluster_id && !source.is_archived {
        return Err(Failure::refused("--from names this cluster itself")
            .advise("give it the profile of the cluster that has the principals"));
    }
    let has = |cluster: &Snapshot, name: &String| {
        cluster.history.principals.contains_key(name)
            || cluster.table.principals.iter().any(|principal| principal.name == *name)
    };
    let mut names = selection.only.iter().chain(&selection.except).chain(&selection.overwrite);
    match names.find(|name| !has(source, name) && !has(target, name)) {
        None => Ok(()),
        Some(name) => Err(Failure::refused(format!(
            "neither cluster has a principal {name:?}; nothing was changed"
        ))),
    }
}

/// Whether nothing is taken away, so that no node has to confirm the steps.
fn only_adds(steps: &[Step]) -> bool {
    steps.iter().all(|step| matches!(step.change, "added" | "matched"))
}

fn request(source: &Snapshot, steps: &[Step]) -> ChangeAccessRequest {
    let names = |wanted: fn(&Step) -> bool| -> Vec<String> {
        steps.iter().filter(|step| wanted(step)).map(|step| step.principal.clone()).collect()
    };
    // Without a value, the target would keep its limit on stored bytes, and its sponsor.
    let explicit = |step: &Step| {
        let new = step.new.clone()?;
        let sponsor = (!step.is_own).then(|| new.sponsor.clone().unwrap_or_default());
        Some(Principal { stored_bytes: new.stored_bytes.or(Some(0)), sponsor, ..new })
    };
    ChangeAccessRequest {
        set: steps.iter().filter_map(explicit).collect(),
        remove: names(|step| step.new.is_none()),
        allow_partial: only_adds(steps),
        origin: Some(AccessOrigin {
            cluster_id: units::unhex(&source.cluster_id).unwrap_or_default().into(),
            audit_offset: source.history.next_offset,
            own: names(|step| step.is_own),
        }),
        ..ChangeAccessRequest::default()
    }
}

impl Copied {
    /// Adds the commands that overwrite withheld principals. `profile` is a word for a shell.
    pub fn advise(&mut self, profile: &str) {
        for withheld in self.plan.withheld.iter_mut().filter(|withheld| withheld.can_overwrite) {
            let name = shell::word(&withheld.principal);
            withheld.fix = Some(target::qualify(&format!(
                "quorate access copy --from {profile} --principal {name} --overwrite {name}"
            )));
        }
    }

    #[must_use]
    pub fn exit(&self) -> Exit {
        if !self.unconfirmed_nodes.is_empty() {
            Exit::Unknown
        } else if self.plan.withheld.is_empty() {
            Exit::Ok
        } else {
            Exit::Differs
        }
    }

    /// The names, as a part of a sentence.
    #[must_use]
    pub fn summary(&self) -> String {
        let changes =
            self.plan.changes.iter().map(|it| format!("{} is {}", it.principal, it.change));
        let withheld = self.plan.withheld.iter().map(|it| format!("{}: {}", it.principal, it.why));
        let revoked = self.plan.certificates_revoked.iter();
        let revoked = revoked.map(|it| format!("a certificate of {} is revoked", it.principal));
        let text = crate::findings::some_of(withheld.chain(changes).chain(revoked));
        if text.is_empty() { "there is nothing to add".to_owned() } else { text }
    }

    /// For people.
    #[must_use]
    pub fn text(&self) -> String {
        let mut text = String::new();
        for RevokedCertificate { principal, id } in &self.plan.certificates_revoked {
            text += &match id.parse().ok().and_then(CertificateId::cutoff) {
                Some(_) => {
                    format!("revoked   all certificates of {principal} from before its removal\n")
                }
                None => format!("revoked   the certificate {id} of {principal}\n"),
            };
        }
        for step in &self.plan.changes {
            text += &format!("{:<9} {}", step.change, step.principal);
            for (what, ids) in [("new", &step.tokens_added), ("revoked", &step.tokens_revoked)] {
                if !ids.is_empty() {
                    text += &format!("; {what} tokens: {}", ids.join(", "));
                }
            }
            text.push('\n');
        }
        for Withheld { principal, why, fix, .. } in &self.plan.withheld {
            text += &format!("withheld  {principal}: {why}\n");
            text.extend(
                fix.iter().map(|fix| format!("  To take the source's version:\n  {fix}\n")),
            );
        }
        if text.is_empty() {
            text += "The principals are up to date.\n";
        }
        if !self.plan.skipped.is_empty() {
            let names = self.plan.skipped.join(", ");
            text += &format!("Each cluster keeps its own administrators and runners: {names}\n");
        }
        if !self.enforced {
            text += "The rules have no effect here until you run quorate access enforce\n";
        }
        for node in &self.unconfirmed_nodes {
            text += &format!(
                "Node {node} did not confirm the change; reads there may follow the old rules for \
                 up to auth.max_rules_age_s.\n"
            );
        }
        text + if self.dry_run { "Nothing was changed.\n" } else { "" }
    }
}
