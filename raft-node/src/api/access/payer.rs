//! Whose quotas a command counts in.

use quorate_proto::kafka::TRANSACTION_LOG_PREFIX;
use quorate_state_machine::{
    access::{Action, PrincipalName},
    command::Command,
};

use super::{Access, ApiError, Context};
use crate::raft::group::Group;

impl Access {
    /// Its principal, if it has one. What a Kafka gateway stages counts for the staging log's owner.
    pub(in crate::api) fn payer(
        &self,
        context: &Context,
        group: &Group,
        command: &Command,
    ) -> Result<Option<PrincipalName>, ApiError> {
        let Command::As { principal, command } = command else { return Ok(None) };
        if let Command::Append(parts) = &**command
            && let [part] = &parts[..]
            && part.log.as_str().starts_with(TRANSACTION_LOG_PREFIX)
            && let Some(sender) = self.table(context)?.principals.get(principal)
            && sender.may(Action::Delegate, None)
            && let Some(owner) = group.view()?.owner_of(&part.log)?
        {
            return Ok(Some(owner));
        }
        Ok(Some(principal.clone()))
    }
}

#[cfg(test)]
mod tests {
    use quorate_proto::kafka;
    use quorate_state_machine::{access::OWNER_ATTRIBUTE, cursor::TRANSACTION_PREFIX, limits};

    #[test]
    fn gateways_and_apply_use_the_same_names_and_limits() {
        assert_eq!(kafka::MAX_CURSORS_PER_LOG, limits::MAX_CURSORS_PER_LOG);
        assert_eq!(kafka::MAX_TABLE_KEYS, limits::MAX_TABLE_KEYS);
        assert_eq!(kafka::OWNER_ATTRIBUTE, OWNER_ATTRIBUTE);
        assert_eq!(kafka::TRANSACTION_CURSOR_PREFIX, TRANSACTION_PREFIX);
    }
}
