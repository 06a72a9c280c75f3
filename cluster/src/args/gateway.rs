//! The arguments of `quorate gateway`.

use std::{net::SocketAddr, time::Duration};

use clap::Args;
use quorate_kafka::KafkaArgs;
use quorate_kit::{output::units, service::ServiceArgs};

/// Serve the cluster over HTTP, or to Kafka clients.
#[derive(Clone, Debug, Args)]
#[group(skip)]
#[command(after_help = "Examples:\n  \
    quorate gateway\n  \
    quorate gateway --allow-origin http://localhost:3000\n  \
    quorate gateway --listen [::]:7180 --require-token --http-certificate web.pem --http-key web.key\n  \
    quorate gateway --metrics 127.0.0.1:7380 --stop-delay 5s --log-format json\n  \
    quorate gateway --check-ready 127.0.0.1:7380\n  \
    quorate gateway --kafka 127.0.0.1:9092\n  \
    quorate gateway --kafka 10.0.0.1:9092 --kafka-listener host=0.0.0.0:9094,advertise=localhost:9094\n  \
    quorate gateway --kafka 0.0.0.0:9092 --advertise kafka1.example:9092 --require-token \
    --kafka-certificate client-kafka.pem --kafka-key client-kafka.key\n\n\
    Then open http://localhost:7180 for the console, or call it from any program:\n  \
    curl -H 'Content-Type: text/plain' --data-binary @orders.txt localhost:7180/v1/logs/orders/records\n  \
    kcat -b localhost:9092 -t orders -P -l orders.txt\n\n\
    A caller that sends 'Authorization: Bearer TOKEN' is authenticated with that token. A Kafka \
    client sends its principal and token with SASL/PLAIN, sends a JWT with SASL/OAUTHBEARER, or \
    presents a certificate. All other callers are anonymous, so a secured cluster refuses \
    them. Tokens from other machines need TLS. The gateway keeps no state: run as many as you \
    like. After Ctrl-C, it finishes the requests in progress and exits.")]
pub struct GatewayArgs {
    #[command(flatten)]
    pub http: quorate_gateway::GatewayArgs,
    #[command(flatten)]
    pub kafka: KafkaArgs,
    #[command(flatten)]
    pub service: ServiceArgs,
    /// After SIGTERM or Ctrl-C, fail /readyz but keep serving for this long, so that load balancers
    /// can remove the gateway before its ports close
    #[arg(long, value_name = "TIME", default_value = "0s", help_heading = "Monitoring")]
    #[arg(value_parser = units::parse_duration_or_zero)]
    pub stop_delay: Duration,
    /// Don't serve: exit with 0 if the gateway that has this address in its --metrics is ready, and
    /// with 1 if not. For a container's health check
    #[arg(long, value_name = "ADDRESS", help_heading = "Monitoring")]
    #[arg(conflicts_with_all = ["listen", "kafka", "metrics"])]
    pub check_ready: Option<SocketAddr>,
}
