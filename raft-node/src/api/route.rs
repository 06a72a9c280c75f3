//! Which group a log belongs to.

use quorate_state_machine::types::{GroupId, LogName};

/// [`quorate_proto::route::group_of`], with the server's types.
#[must_use]
pub fn group_of(name: &LogName, groups: u32) -> GroupId {
    GroupId(quorate_proto::route::group_of(name.as_str(), groups))
}

#[test]
fn the_audit_log_is_in_the_group_that_changes_principals() {
    let audit = LogName::new(quorate_state_machine::access::AUDIT_LOG).unwrap();
    assert_eq!(group_of(&audit, 16), GroupId(0));
}
