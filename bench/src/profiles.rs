//! The cargo profiles of the programs that a benchmark has measured. Each report names them, because
//! a build for tests reaches about two thirds of a release's rate.

use std::{path::Path, process::Command};

use quorate_kit::{exit::Failure, output::Output};
use serde::Serialize;

use super::{args::LocalClusterArgs, local_cluster::node_program};

/// The profiles, with the field names of `--output json`.
#[derive(Clone, Debug, Serialize)]
pub struct Profiles {
    /// Of this program, which generates the load.
    profile: &'static str,
    /// Of the nodes; `None` for other systems.
    node_profile: Option<String>,
}

impl Profiles {
    /// For a load on servers that were running already.
    #[must_use]
    pub fn new(node_profile: Option<String>) -> Self {
        Self { profile: quorate_proto::BUILD_PROFILE, node_profile }
    }

    /// For a benchmark that has started its own nodes.
    #[must_use]
    pub fn of(cluster: &LocalClusterArgs) -> Self {
        Self::new(node_program(cluster.program.as_ref()).ok().and_then(|node| of_program(&node)))
    }

    /// Writes a report, with the profiles as its last line or fields.
    ///
    /// # Errors
    /// Stdout can't be written to.
    pub fn answer(
        &self,
        output: Output,
        report: &impl Serialize,
        text: impl FnOnce() -> String,
    ) -> Result<(), Failure> {
        #[derive(Serialize)]
        struct Document<'a, R> {
            #[serde(flatten)]
            report: &'a R,
            #[serde(flatten)]
            profiles: &'a Profiles,
        }
        output.answer(&Document { report, profiles: self }, || text() + &self.line())
    }

    fn line(&self) -> String {
        let nodes = self.node_profile.as_ref().map(|profile| format!(", nodes {profile}"));
        format!("build profile: load generator {}{}\n", self.profile, nodes.unwrap_or_default())
    }
}

/// The profile that a program names in its `--version`.
pub fn of_program(program: &Path) -> Option<String> {
    let output = Command::new(program).arg("--version").output().ok()?;
    in_version(&String::from_utf8_lossy(&output.stdout)).map(str::to_owned)
}

fn in_version(text: &str) -> Option<&str> {
    Some(text.split_once("(profile ")?.1.split_once(')')?.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_profile_is_found_in_the_version() {
        assert_eq!(in_version(quorate_proto::BUILD_VERSION), Some(quorate_proto::BUILD_PROFILE));
        assert_eq!(in_version("etcd Version: 3.7.3\n"), None);
        let profiles = Profiles { profile: "release", node_profile: Some("dist".to_owned()) };
        assert_eq!(profiles.line(), "build profile: load generator release, nodes dist\n");
    }
}
