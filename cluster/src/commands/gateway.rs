//! `quorate gateway`: starts the front ends for HTTP and for Kafka's protocol.

use quorate_kit::{
    exit::Failure,
    options::Global,
    output::Output,
    service::{Runtime, ServiceKind},
};

use crate::args::GatewayArgs;

/// Serves until it is interrupted.
pub async fn run(args: &GatewayArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let runtime = Runtime::start(&args.service, args.stop_delay, output).await?;
    let ended = serve(args, global, output, &runtime).await;
    runtime.finish(ended).await
}

async fn serve(
    args: &GatewayArgs,
    global: &Global,
    output: Output,
    runtime: &Runtime,
) -> Result<(), Failure> {
    let http =
        || quorate_gateway::run(&args.http, global, output, runtime.service(ServiceKind::Http));
    let Some(address) = args.kafka.address else { return http().await };
    quorate_gateway::check_exposure(address, &args.http, global)?;
    let service = runtime.service(ServiceKind::Kafka);
    let kafka =
        quorate_kafka::run(address, &args.kafka, args.http.require_token, global, output, service);
    match args.http.listen {
        Some(_) => tokio::try_join!(http(), kafka).map(drop),
        None => kafka.await,
    }
}
