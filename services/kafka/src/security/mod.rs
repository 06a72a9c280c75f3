//! Who a connection's client is. The gateway only authenticates: it calls the cluster as that client, and the cluster
//! checks the permissions.

mod callers;
mod login;
mod rights;
mod tls;

pub(crate) use self::{
    callers::{Callers, Certified, is_refusal},
    login::{Authenticated, authenticate},
    rights::{Action, Rights},
    tls::Tls,
};
