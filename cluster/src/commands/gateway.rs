//! `quorate gateway`: starts the front ends for HTTP and for Kafka's protocol.

use quorate_kit::{
    exit::Failure,
    options::Global,
    output::Output,
    service::{Runtime, ServiceKind},
};

use super::gateway_readiness;
use crate::args::GatewayArgs;

/// Serves until it is interrupted.
pub async fn run(args: &GatewayArgs, global: &Global, output: Output) -> Result<(), Failure> {
    if let Some(address) = args.check_ready {
        return gateway_readiness::check(address, global, output).await;
    }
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
    let for_http = &Global { names_topics: true, ..global.clone() };
    let http =
        || quorate_gateway::run(&args.http, for_http, output, runtime.service(ServiceKind::Http));
    let Some(address) = args.kafka.address else { return http().await };
    if args.http.listen.is_none() && args.http.http_certificate.is_some() {
        return Err(Failure::usage(
            "--http-certificate has no effect: with --kafka, HTTP needs --listen",
        )
        .advise("add --listen ADDRESS, or use --kafka-certificate for Kafka's clients"));
    }
    let service = runtime.service(ServiceKind::Kafka);
    let admission = args.http.admission;
    let kafka = quorate_kafka::run(address, &args.kafka, admission, global, output, service);
    match args.http.listen {
        // Kafka's options are checked first, so that no port opens if they are refused.
        Some(_) => tokio::try_join!(kafka, http()).map(drop),
        None => kafka.await,
    }
}
