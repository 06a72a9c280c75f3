//! The groups that hold up a mirror's runner, according to its report.

use crate::{
    admin::v1::{RunnerCause, RunnerStatus},
    groups::name_groups,
};

impl RunnerStatus {
    /// Names the groups of the source that the runner can't read, such as "groups 1, 3".
    #[must_use]
    pub fn failing_source_groups(&self) -> Option<String> {
        self.groups_with(RunnerCause::SourceGroups)
    }

    /// Names the groups of the copy that have no majority.
    #[must_use]
    pub fn failing_copy_groups(&self) -> Option<String> {
        self.groups_with(RunnerCause::CopyGroups)
    }

    fn groups_with(&self, cause: RunnerCause) -> Option<String> {
        (self.cause() == cause).then(|| name_groups(&self.groups))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cause_decides_whose_groups_are_failing() {
        let table = [
            (RunnerCause::Unspecified, None, None),
            (RunnerCause::SourceGroups, Some("groups 2, 4"), None),
            (RunnerCause::CopyGroups, None, Some("groups 2, 4")),
            (RunnerCause::Other, None, None),
        ];
        for (cause, of_source, of_copy) in table {
            let report = RunnerStatus {
                problem: "group 1 of the source: no node answers".into(),
                cause: cause.into(),
                groups: vec![2, 4],
                ..RunnerStatus::default()
            };
            assert_eq!(report.failing_source_groups().as_deref(), of_source, "{cause:?}");
            assert_eq!(report.failing_copy_groups().as_deref(), of_copy, "{cause:?}");
        }
    }
}
