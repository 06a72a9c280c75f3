//! Attributes: names and values that programs keep with a log.

use std::collections::BTreeMap;

use quorate_proto::v1 as wire;

use crate::{
    client::Client,
    errors::Result,
    logs::{CreatedLog, LogInfo, LogOptions, present},
};

/// Values by name. The cluster doesn't interpret them. A log has at most 256, with 8 KiB of names
/// and values in total. No name is empty.
pub type Attributes = BTreeMap<String, String>;

/// A log's attributes and their version, which is 0 if it never had any.
#[must_use]
pub fn attributes_of(log: &LogInfo) -> (Attributes, u64) {
    let wire::Attributes { entries, version } = log.attributes.clone().unwrap_or_default();
    (entries.into_iter().map(|entry| (entry.name, entry.value)).collect(), version)
}

pub(crate) fn to_wire(attributes: &Attributes) -> Option<wire::Attributes> {
    let entries = attributes.clone().into_iter();
    let entries = entries.map(|(name, value)| wire::Attribute { name, value }).collect();
    (!attributes.is_empty()).then_some(wire::Attributes { entries, version: 0 })
}

impl Client {
    /// Like [`Self::create_log_from`], and gives the log its attributes in the same step. A log that
    /// exists already keeps its own.
    ///
    /// # Errors
    /// The same as [`Self::create_log_from`], and [`Invalid`](crate::ErrorKind::Invalid) if the attributes
    /// exceed their limits.
    pub async fn create_log_with_attributes(
        &self,
        name: &str,
        options: &LogOptions,
        attributes: &Attributes,
    ) -> Result<CreatedLog> {
        let policy = options.retention.map(Into::into);
        self.create(name, options, policy.as_ref(), None, attributes).await
    }

    /// Replaces all attributes of a log. If it has exactly these already, the call succeeds and changes
    /// nothing.
    ///
    /// If `incarnation` is given, only that incarnation of the log is changed. Pass the version from
    /// [`attributes_of`] as `expected_version`, so that you don't overwrite a concurrent change.
    ///
    /// # Errors
    /// - [`LogNotFound`](crate::ErrorKind::LogNotFound)
    /// - [`LogRecreated`](crate::ErrorKind::LogRecreated) if the log has another incarnation
    /// - [`Conflict`](crate::ErrorKind::Conflict) if its attributes have another version
    /// - [`Invalid`](crate::ErrorKind::Invalid) if the attributes exceed their limits
    pub async fn set_attributes(
        &self,
        name: &str,
        attributes: &Attributes,
        incarnation: Option<u64>,
        expected_version: Option<u64>,
    ) -> Result<LogInfo> {
        let request = wire::SetAttributesRequest {
            name: name.to_owned(),
            attributes: to_wire(attributes),
            incarnation,
            expected_version,
        };
        let (answer, endpoint) = self.call_leader(name, &request).await?;
        self.confirm(name, &endpoint, answer.stamp.as_ref());
        present(answer.log, "log")
    }
}
