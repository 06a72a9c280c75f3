//! The further sites of an application: from `--other-site`, or `other_sites` in the profile.

use std::path::{Path, PathBuf};

use clap::Args;

use crate::{exit::Failure, options::Global, profile};

/// Linked sites that a command follows when they write its logs.
#[derive(Clone, Debug, Default, Args)]
pub struct OtherSites {
    /// The profile of a linked site; can be repeated. Gateways and commands that use logs go to the
    /// site that writes them, and follow a switch
    #[arg(long = "other-site", id = "other_site", global = true, env = "QUORATE_OTHER_SITE")]
    #[arg(value_name = "PROFILE", help_heading = "Global options", hide_short_help = true)]
    pub profiles: Vec<PathBuf>,
    /// Options have replaced the credentials of the profile that names these sites, and so theirs too.
    #[arg(skip)]
    pub(crate) replace_credentials: bool,
    /// Empty unless the command has called [`Global::open_other_sites`].
    #[arg(skip)]
    pub opened: Vec<Global>,
    /// Clients wait while their only site is a mirror.
    #[arg(skip)]
    pub wait_for_switch: bool,
    /// Clients also follow a forced promotion.
    #[arg(skip)]
    pub follow_promotions: bool,
}

impl Global {
    pub(crate) fn has_credentials(&self) -> bool {
        self.certificate.is_some() || self.token_file.is_some()
    }

    /// Reads the other sites' profiles, so that clients use them. The sites that those profiles name
    /// don't count, so two profiles may name each other.
    ///
    /// # Errors
    /// A profile can't be used.
    pub fn open_other_sites(mut self) -> Result<Self, Failure> {
        let opened = self.other_sites.profiles.iter().map(|file| self.open_site(file));
        let opened: Result<Vec<_>, Failure> = opened.collect();
        self.other_sites.opened = opened.map_err(|failure| {
            failure.at("the other site").advise(
                "check --other-site, or other_sites in the profile: each names a profile with endpoints",
            )
        })?;
        Ok(self)
    }

    /// The options of the other site whose profile is `file`.
    ///
    /// # Errors
    /// The profile can't be used.
    pub fn open_site(&self, file: &Path) -> Result<Self, Failure> {
        let (mut site, members) = profile::complete(Self {
            given_endpoints: None,
            ca: None,
            certificate: None,
            key: None,
            token_file: None,
            profile: Some(file.to_owned()),
            ..self.clone()
        })?;
        let refused = |why: &str| Failure::refused(format!("{} {why}", file.display()));
        if members.is_none() {
            return Err(refused("has no endpoints"));
        }
        if site.has_credentials() && !self.has_credentials() {
            return Err(refused(
                "has credentials, so the first site needs a token or a certificate too",
            ));
        }
        if self.other_sites.replace_credentials || !site.has_credentials() {
            site.certificate.clone_from(&self.certificate);
            site.key.clone_from(&self.key);
            site.token_file.clone_from(&self.token_file);
        }
        site.ca = site.ca.or_else(|| self.ca.clone());
        site.other_sites = OtherSites::default();
        // The authority decides the scheme of the addresses, so the members come last.
        Ok(profile::Members::of(file, &site).add_to(&site))
    }

    /// The same sites, beginning with the one at `index`. The present first site has index 0.
    ///
    /// # Panics
    /// There is no such site.
    #[must_use]
    pub fn with_first_site(&self, index: usize) -> Self {
        let mut all = vec![Self { other_sites: OtherSites::default(), ..self.clone() }];
        all.extend(self.further_sites());
        let first = all.remove(index);
        Self { other_sites: OtherSites { opened: all, ..self.other_sites.clone() }, ..first }
    }

    /// The opened sites. A gateway removes its own credentials to act for a caller, and must not keep
    /// them at another site.
    pub(crate) fn further_sites(&self) -> impl Iterator<Item = Self> {
        self.other_sites.opened.iter().cloned().map(|site| match self.has_credentials() {
            true => site,
            false => Self { certificate: None, key: None, token_file: None, ..site },
        })
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn opened(options: &str) -> Global {
        let dir = tempfile::tempdir().unwrap();
        for (site, other) in [("eu", "us"), ("us", "eu")] {
            let text = format!(
                "endpoints = ['{site}:1']\ntoken_file = '/{site}'\nother_sites = ['{other}.toml']"
            );
            fs::write(dir.path().join(format!("{site}.toml")), text).unwrap();
        }
        let line = format!("--profile {}/eu.toml {options}", dir.path().display());
        profile::complete(Global::parsed(&line)).unwrap().0.open_other_sites().unwrap()
    }

    fn tokens(global: &Global) -> Vec<Option<PathBuf>> {
        global.further_sites().map(|site| site.token_file).collect()
    }

    #[test]
    fn credentials_that_are_replaced_or_removed_are_not_used_at_the_other_site() {
        assert_eq!(tokens(&opened("")), [Some(PathBuf::from("/us"))]);
        assert_eq!(tokens(&opened("--token-file /app")), [Some(PathBuf::from("/app"))]);
        assert_eq!(tokens(&Global { token_file: None, ..opened("") }), [None]);
    }

    #[test]
    fn other_endpoints_have_no_part_in_the_sites_of_the_profile() {
        assert!(opened("--endpoints test:1").other_sites.opened.is_empty());
    }
}
