//! The client SDK, set up from the global options.

mod errors;
mod node;
mod tokens;
mod waiting;

use std::time::Duration;

pub use errors::advice_to_allow;
pub use node::endpoint;
pub use tokens::TokenClients;
pub use waiting::Explainer;

use quorate_client::{Client, ClientBuilder, Notice, Route, Waiting};

use crate::{
    exit::Failure,
    options::Global,
    output::{self, Output},
};

/// A client for the cluster in the global options. It connects when it is first used. If a request
/// takes long, it explains on stderr what it is waiting for.
///
/// # Errors
/// An address is invalid.
pub fn client(global: &Global) -> Result<Client, Failure> {
    noticing_client(global, |_| {})
}

/// The same, with a `listener` for what the answers leave out.
///
/// # Errors
/// An address is invalid.
pub fn noticing_client(
    global: &Global,
    listener: impl Fn(&Notice) + Send + Sync + 'static,
) -> Result<Client, Failure> {
    let output = Output::new(global.output, global.color);
    let explainer = Explainer::new(global);
    let builder = builder(global).on_notice(listener).on_waiting(move |waiting| {
        if let Some(line) = explainer.explain(waiting) {
            output.note(&line);
        }
    });
    build(builder, global)
}

/// Like [`client`], with a `listener` that is called while a request waits.
///
/// # Errors
/// An address is invalid.
pub fn listening_client(
    global: &Global,
    listener: impl Fn(&Waiting<'_>) + Send + Sync + 'static,
) -> Result<Client, Failure> {
    build(builder(global).on_waiting(listener), global)
}

/// Finishes a [`builder`].
///
/// # Errors
/// An address is invalid.
pub fn build(builder: ClientBuilder, global: &Global) -> Result<Client, Failure> {
    builder.connect_timeout(global.timeout().min(Duration::from_secs(2))).build().map_err(|error| {
        let failure = Failure::from(error);
        let needs_ca =
            global.ca.is_none() && global.endpoints().iter().any(|e| e.starts_with("https"));
        if needs_ca { failure.advise("add --ca FILE, with the cluster's ca.pem") } else { failure }
    })
}

/// The settings of a client for the cluster in the global options. It gives no notices.
#[must_use]
pub fn builder(global: &Global) -> ClientBuilder {
    let given = global.given_endpoints.as_ref();
    let remembered = given.map(|given| given.remembered.clone()).unwrap_or_default();
    let mut configured = global.endpoints();
    configured.retain(|url| !remembered.urls.contains(url));
    let mut builder = Client::builder()
        .endpoints(configured)
        .remembered_endpoints(remembered.urls, remembered.cluster);
    if let Some(file) = &global.ca {
        builder = builder.ca_file(file);
    }
    if let (Some(certificate), Some(key)) = (&global.certificate, &global.key) {
        builder = builder.certificate_files(certificate, key);
    }
    if let Some(file) = &global.token_file {
        builder = builder.token_file(file);
    }
    if let Some(zone) = &global.zone {
        builder = builder.zone(zone).route(Route::Nearest);
    }
    for site in global.further_sites() {
        builder = builder.other_site(self::builder(&site));
    }
    builder
        .on_notice(|_| {})
        .single_logs(!global.names_topics)
        .request_timeout(global.timeout())
        .allow_previous_release(global.allow_previous_release)
        .wait_for_switch(global.other_sites.wait_for_switch)
        .follow_promotions(global.other_sites.follow_promotions)
}

/// An address without its scheme.
#[must_use]
pub fn short(address: &str) -> &str {
    address.trim_start_matches("https://").trim_start_matches("http://")
}

/// A message without the layer that reported it and the error number of the operating system.
#[must_use]
pub fn plain(message: &str) -> String {
    output::without_error_numbers(message.trim_start_matches("tcp connect error: "))
}
