//! The clients of both sites, and errors that say which site they concern.

use std::{path::Path, time::Duration};

use quorate_client::{Client, Effect};
use quorate_kit::{
    exit::Failure,
    options::Global,
    output::{Output, records::escaped},
    profile, sdk, shell,
    target::Target,
};
use quorate_proto::groups::name_groups;

use crate::{Error, Mirror, status::missing_groups};

/// A command that has already timed out must not wait as long again for the cause.
pub const DIAGNOSIS_TIMEOUT: Duration = Duration::from_secs(3);

const PROFILE: &str = "the other site's profile needs endpoints = [\"HOST:PORT\"]; for TLS, add ca, \
                       and either token_file or certificate and key";

/// A link, seen from this site.
pub struct Sites {
    pub mirror: Mirror,
    pub other: Client,
    /// The path of the other site's profile, as a word for a shell.
    pub profile: String,
    /// For printed commands that must run at the other site.
    pub other_target: Target,
}

impl Sites {
    /// For a command that ends: it reports its steps, and explains long waits.
    pub async fn open(name: &str, from: &Path, global: &Global) -> Result<Self, Failure> {
        let output = Output::new(global.output, global.color);
        let other = Self::other_options(from, global).await?;
        let mut sites = Self::with_clients(name, from, global, &other, sdk::client)?;
        let note = move |event: crate::Event| output.note(&escaped(event.to_string().as_bytes()));
        sites.mirror = sites.mirror.on_event(note);
        Ok(sites)
    }

    /// The options of the site whose profile is `from`. It may run the previous release, because a
    /// mirror is upgraded before its source.
    pub async fn other_options(from: &Path, global: &Global) -> Result<Global, Failure> {
        profile::other_site(from, &global.allowing_previous_release()).await.map_err(of_the_profile)
    }

    pub fn with_clients(
        name: &str,
        from: &Path,
        global: &Global,
        other: &Global,
        client: fn(&Global) -> Result<Client, Failure>,
    ) -> Result<Self, Failure> {
        let other = client(other).map_err(of_the_profile)?;
        let mirror = Mirror::new(name, client(global)?, other.clone());
        Ok(Self {
            mirror,
            other,
            profile: shell::path(from),
            other_target: Target::of_profile(from),
        })
    }

    /// Clients of this site and the other one, for finding the cause of an outage.
    pub fn quick_clients(&self) -> [Client; 2] {
        [&self.mirror.here, &self.other].map(|client| client.with_timeout(DIAGNOSIS_TIMEOUT))
    }

    /// Like [`Self::failure`], but it names the groups that have no majority.
    pub async fn diagnose(&self, error: Error) -> Failure {
        if !error.is_outage() {
            return self.failure(error);
        }
        let mut failure = self.failure(error);
        let [here, other] = self.quick_clients();
        for (client, site, status) in [
            (here, "this site", "quorate status".to_owned()),
            (other, "the other site", self.other_target.qualify("quorate status")),
        ] {
            // The original error already describes a site that doesn't answer at all.
            if let Ok(missing) = Box::pin(missing_groups(&client)).await
                && !missing.is_empty()
            {
                failure.what = format!("{site} has no majority in {}", name_groups(missing));
                return failure.advise(format!(
                    "`{status}` shows which voters are down; start them, and repeat"
                ));
            }
        }
        failure
    }

    /// The usual advice names options such as `--ca`, which don't apply to the other site.
    pub fn failure(&self, error: Error) -> Failure {
        let is_other = |at: &str| self.other.endpoints().iter().any(|other| other.as_str() == at);
        match error {
            Error::Client(error) if error.endpoint().is_some_and(is_other) => {
                let advice =
                    format!("check that site, and its profile {}; then repeat", self.profile);
                let failure = Failure::from(error).at("the other site").advise(advice);
                Failure { what: self.other_target.qualify(&failure.what), ..failure }
            }
            error => error.into(),
        }
    }
}

fn of_the_profile(failure: Failure) -> Failure {
    failure.at("--from").advise(PROFILE)
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            Error::Client(error) if error.effect() == Effect::None => error.into(),
            Error::Client(error) => {
                Self::from(error).advise("repeat this command; it continues where it stopped")
            }
            Error::PartlyPromoted(_) => Self::unknown(error.to_string()).advise(
                "point the writers at this site. `quorate status` shows which voters are down; start \
                 them, and repeat this command",
            ),
            error => Self::refused(escaped(error.to_string().as_bytes())),
        }
    }
}
