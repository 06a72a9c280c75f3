//! Why a service can't do its work. Alerts name the cause, so it follows from the type of an
//! error, never from its text.

use quorate_client::{Error, ErrorKind};

/// Which cluster a service was calling.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Site {
    /// The one in the global options.
    Own,
    /// The one in a mirror's `--from`, or in `--other-site`.
    Other,
}

impl Site {
    pub(super) fn choose(self, own: Cause, other: Cause) -> Cause {
        if self == Self::Own { own } else { other }
    }
}

macro_rules! causes {
    ($($id:ident $name:literal $meaning:literal;)*) => {
        /// A value of the label `cause`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Cause {
            $(#[doc = $meaning] $id,)*
        }

        impl Cause {
            /// All of them, in the order of the manual.
            pub const ALL: &[Self] = &[$(Self::$id),*];

            /// As written in a scrape.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$id => $name,)*
                }
            }

            /// What it means, for the operator.
            #[must_use]
            pub fn meaning(self) -> &'static str {
                match self {
                    $(Self::$id => $meaning,)*
                }
            }
        }
    };
}

causes! {
    CredentialFile "credential_file"
        "A file with a token, a certificate, a key or the bucket's keys is missing or can't be used";
    CertificateExpired "certificate_expired"
        "A certificate of the service, or its authority, has expired";
    ClusterCredentials "cluster_credentials"
        "The cluster refuses the service's token or certificate";
    ClusterPermissions "cluster_permissions"
        "The service's principal lacks a permission";
    ClusterUnreachable "cluster_unreachable"
        "The cluster, or a group that the service needs, doesn't answer in time";
    OtherSiteCredentials "other_site_credentials"
        "The other site refuses the service's token or certificate";
    OtherSitePermissions "other_site_permissions"
        "The service's principal at the other site lacks a permission";
    OtherSiteUnreachable "other_site_unreachable"
        "The other site, or a group of it, doesn't answer in time";
    StoreCredentials "store_credentials"
        "The archive's store refuses the keys, or denies access";
    StoreUnreachable "store_unreachable"
        "The archive's store doesn't answer in time, or fails requests";
    StoreFull "store_full"
        "The archive's store is out of space";
    Damage "damage"
        "Data in the cluster or in the archive is damaged";
    Other "other"
        "Any other failure; the service's log describes it";
}

impl Cause {
    /// The cause of a failed call to the service's own cluster.
    #[must_use]
    pub fn of(error: &Error) -> Self {
        Self::at(Site::Own, error)
    }

    /// The cause of a failed call to `site`.
    #[must_use]
    pub fn at(site: Site, error: &Error) -> Self {
        match error.kind() {
            ErrorKind::NotAuthenticated => {
                site.choose(Self::ClusterCredentials, Self::OtherSiteCredentials)
            }
            ErrorKind::NotAllowed => {
                site.choose(Self::ClusterPermissions, Self::OtherSitePermissions)
            }
            ErrorKind::Unavailable
            | ErrorKind::Deadline
            | ErrorKind::NotLeader
            | ErrorKind::ShuttingDown => {
                site.choose(Self::ClusterUnreachable, Self::OtherSiteUnreachable)
            }
            ErrorKind::Corrupt => Self::Damage,
            _ => Self::Other,
        }
    }

    pub(super) fn is_outage(self) -> bool {
        matches!(self, Self::ClusterUnreachable | Self::OtherSiteUnreachable)
    }

    /// Whether `symptom` may merely be a result of this cause. A node ends the connection of a bad
    /// certificate, and the SDK keeps its old token while the file is unusable.
    pub(super) fn explains(self, symptom: Self) -> bool {
        match self {
            Self::CredentialFile => matches!(
                symptom,
                Self::Other | Self::ClusterCredentials | Self::OtherSiteCredentials
            ),
            Self::CertificateExpired => symptom.is_outage(),
            Self::ClusterCredentials => symptom == Self::ClusterUnreachable,
            Self::OtherSiteCredentials => symptom == Self::OtherSiteUnreachable,
            _ => false,
        }
    }

    /// Whether a new credential or a new permission would end it.
    #[must_use]
    pub fn is_refusal(self) -> bool {
        matches!(
            self,
            Self::CredentialFile
                | Self::CertificateExpired
                | Self::ClusterCredentials
                | Self::ClusterPermissions
                | Self::OtherSiteCredentials
                | Self::OtherSitePermissions
                | Self::StoreCredentials
        )
    }
}
