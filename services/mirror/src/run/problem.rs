//! Why a run doesn't copy everything, as it reports that to the nodes.

use quorate_proto::{admin::v1::RunnerCause, groups::name_groups};

use super::with_profile;

/// The default stands for no problem.
#[derive(Default)]
pub(super) struct Problem {
    pub cause: RunnerCause,
    pub groups: Vec<u32>,
    pub text: String,
}

impl Problem {
    pub fn of_source(groups: Vec<u32>, error: &str) -> Self {
        // The error's commands must not name the site at which they are shown.
        let error = with_profile("SOURCE", error);
        let text = format!("{} of the source: {error}", name_groups(&groups));
        Self { cause: RunnerCause::SourceGroups, groups, text }
    }

    pub fn of_copy(missing: &[u32], held_cursors: Option<&str>) -> Self {
        let except = held_cursors.map(|held| format!(", except for {held}")).unwrap_or_default();
        let text = format!(
            "{} of the copy: no majority; the rest is copied{except}",
            name_groups(missing)
        );
        Self { cause: RunnerCause::CopyGroups, groups: missing.to_vec(), text }
    }

    /// The source's problem keeps the lead, so that any standby that reaches the source takes over.
    pub fn of_permission(refused: &[String], of_source: Option<Self>) -> Self {
        let text = format!(
            "at the mirror, the runner lacks `replicate` on {}, so it can copy only the records of \
             the other logs",
            refused.join(", ")
        );
        match of_source {
            Some(first) => Self { text: format!("{}; {text}", first.text), ..first },
            None => Self { cause: RunnerCause::CopyPermission, groups: Vec::new(), text },
        }
    }

    pub fn of_outdated_copy(refusal: &str) -> Self {
        let text = format!("the mirror is too old for its source: {refusal}");
        Self { cause: RunnerCause::Other, groups: Vec::new(), text }
    }

    pub fn interrupted_switch() -> Self {
        let text = "a switch was interrupted after it sealed the source, so logs have no writing \
                    site: repeat `quorate mirror switch LINK --from OTHER_PROFILE` at this site";
        Self { cause: RunnerCause::Other, groups: Vec::new(), text: text.to_owned() }
    }
}
