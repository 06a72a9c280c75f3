//! Who a connection's client is. The gateway only authenticates: it calls the cluster as that client, and the cluster
//! checks the permissions.

mod callers;
mod exclusive;
mod login;
mod rights;
mod sasl;
mod tenant;
mod tls;

pub(crate) use self::{
    callers::{Callers, Certified, Login, is_refusal},
    exclusive::{Exclusive, Ownership, keep_exclusive_names},
    login::{Authenticated, authenticate, log_in_with_sasl},
    rights::{Action, Rights, may_view_all},
    tenant::{Pace, Tenant},
    tls::Tls,
};
