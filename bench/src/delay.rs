//! `quorate-bench delay`: makes a cluster on this machine seem far away.

use quorate_kit::{exit::Failure, output::Output};
use quorate_local::relay::{Relay, Route};

use crate::args::DelayArgs;

/// Runs the relay until the process is ended.
///
/// # Errors
/// A port is in use.
pub async fn run(args: &DelayArgs, output: Output) -> Result<(), Failure> {
    let relay = Relay::start(args.base_port, args.nodes).await.map_err(|e| {
        Failure::refused(format!("can't listen on the ports from {}: {e}", args.base_port))
            .advise("start the nodes with listen.client 50 ports higher")
    })?;
    relay.set(Route::Open(args.round_trip));
    output.answer(&serde_json::json!({ "listening": args.base_port }), || "listening\n".into())?;
    std::future::pending().await
}
