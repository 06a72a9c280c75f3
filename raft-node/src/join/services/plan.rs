//! Decides which units a command sets up, and their settings. What is named is added to what earlier
//! commands have set up, so a shorter list turns nothing off.

use std::path::Path;

use super::{
    names::{Location, Principal, Services},
    settings::{Settings, Variables},
};
use crate::join::{Failed, ports::with_port};

const GATEWAY: &str = "quorate-gateway";
const ARCHIVER: &str = "quorate-archive";

pub(super) const PACKAGED_GATEWAY: &str =
    include_str!("../../../../deploy/systemd/quorate-gateway.env");
pub(super) const PACKAGED_ARCHIVER: &str =
    include_str!("../../../../deploy/systemd/quorate-archive.env");

const HTTP_OPTIONS: &str = "QUORATE_GATEWAY_OPTIONS";
const KAFKA_OPTIONS: &str = "QUORATE_KAFKA_OPTIONS";
const LOCATION: &str = "QUORATE_ARCHIVE_TO";
const TRANSACTIONS: &str = "--kafka-transactions";
const REQUIRE_TOKEN: &str = "--require-token";
const SHARE_CREDENTIALS: &str = "--share-credentials";

const KAFKA_PORT: u16 = 9092;
const CONSOLE_PORT: u16 = 7180;
pub(super) const GATEWAY_METRICS_PORT: u16 = 7380;
const ARCHIVER_METRICS_PORT: u16 = 7381;

/// This machine, and the cluster's nodes.
pub(super) struct Site {
    /// How others reach this machine.
    pub host: String,
    /// The address that the node listens on.
    pub interface: String,
    pub zone: Option<String>,
    /// The members' addresses for clients, this node's first.
    pub endpoints: Vec<String>,
}

/// The units that a command sets up, in addition to the node.
pub(super) struct Plan {
    pub units: Vec<Unit>,
    /// The archive, unless the archiver has it already.
    pub new_location: Option<Location>,
}

pub(super) struct Unit {
    pub name: &'static str,
    pub principal: Principal,
    pub settings: Settings,
    /// Whether its metrics are served on the machine's address, and not on loopback.
    is_scraped: bool,
    job: Job,
}

enum Job {
    Gateway { kafka: bool, transactions: bool, console: bool },
    Archiver(Location),
}

impl Plan {
    /// `dir` has the units' settings.
    pub fn new(services: &Services, dir: &Path) -> Result<Self, Failed> {
        let mut plan = Self { units: Vec::new(), new_location: None };
        let has_gateway = services.kafka || services.console;
        if let Some(settings) = affected(services, has_gateway, dir, GATEWAY, PACKAGED_GATEWAY)? {
            plan.units.push(gateway(services, settings)?);
        }
        if let Some(settings) =
            affected(services, services.archive, dir, ARCHIVER, PACKAGED_ARCHIVER)?
        {
            let known = settings.value(LOCATION).and_then(|text| text.parse::<Location>().ok());
            plan.new_location = services.location.clone().filter(|new| Some(new) != known.as_ref());
            plan.units.push(archiver(services, known, settings)?);
        }
        Ok(plan)
    }
}

/// The settings of a unit that is named, or that an earlier command has set up and whose metrics are
/// asked for.
fn affected(
    services: &Services,
    is_named: bool,
    dir: &Path,
    unit: &str,
    packaged: &str,
) -> Result<Option<Settings>, Failed> {
    let path = dir.join(unit);
    let may_be_scraped = services.metrics && path.exists();
    if !is_named && !may_be_scraped {
        return Ok(None);
    }
    let settings = Settings::read(path, packaged)?;
    Ok((is_named || settings.has_block()).then_some(settings))
}

fn has_option(options: &str, option: &str) -> bool {
    options.split_whitespace().any(|word| word == option)
}

fn gateway(services: &Services, settings: Settings) -> Result<Unit, Failed> {
    if settings.own(HTTP_OPTIONS).is_some_and(|own| has_option(own, SHARE_CREDENTIALS)) {
        return Err(Failed::wrong(format!(
            "{}: remove {SHARE_CREDENTIALS} from {HTTP_OPTIONS}. With it, callers that have no \
             credentials would act with the gateway's certificate",
            settings.path().display()
        )));
    }
    let kafka_options = settings.value(KAFKA_OPTIONS).unwrap_or_default();
    let kafka = services.kafka || !kafka_options.is_empty();
    let transactions = services.transactions || has_option(kafka_options, TRANSACTIONS);
    let console = services.console || settings.written(HTTP_OPTIONS).is_some();
    Ok(Unit {
        name: GATEWAY,
        principal: if kafka { Principal::Kafka } else { Principal::Gateway },
        is_scraped: services.metrics || settings.written(metrics_variable(GATEWAY)).is_some(),
        settings,
        job: Job::Gateway { kafka, transactions, console },
    })
}

fn archiver(
    services: &Services,
    known: Option<Location>,
    settings: Settings,
) -> Result<Unit, Failed> {
    let location = services.location.clone().or_else(|| known.clone()).ok_or_else(|| {
        Failed::wrong("name the archive: archive=/mnt/backup/quorate or archive=s3://BUCKET/PREFIX")
    })?;
    if let Some(own) = settings.own(LOCATION)
        && known.as_ref() != Some(&location)
    {
        return Err(Failed::wrong(format!(
            "{} sets {LOCATION} to {own:?}. To archive to {location} instead, remove that line",
            settings.path().display()
        )));
    }
    Ok(Unit {
        name: ARCHIVER,
        principal: Principal::Archiver,
        is_scraped: services.metrics || settings.written(metrics_variable(ARCHIVER)).is_some(),
        settings,
        job: Job::Archiver(location),
    })
}

fn metrics_variable(unit: &str) -> &'static str {
    if unit == GATEWAY { "QUORATE_GATEWAY_METRICS" } else { "QUORATE_ARCHIVE_METRICS" }
}

impl Unit {
    /// The service's copy of a file in `/etc/quorate`.
    fn credential(&self, file: &str) -> String {
        format!("/run/credentials/{}.service/{file}", self.name)
    }

    fn planned_metrics_address(&self, site: &Site) -> String {
        let port = if self.name == GATEWAY { GATEWAY_METRICS_PORT } else { ARCHIVER_METRICS_PORT };
        with_port(if self.is_scraped { &site.interface } else { "127.0.0.1" }, port)
    }

    /// Where the service answers `/readyz`.
    pub fn metrics_address(&self, site: &Site) -> String {
        let own = self.settings.own(metrics_variable(self.name));
        own.map_or_else(|| self.planned_metrics_address(site), str::to_owned)
    }

    pub fn variables(&self, site: &Site) -> Variables {
        let certificate = self.credential(&format!("client-{}.pem", self.principal.name()));
        let key = self.credential(&format!("client-{}.key", self.principal.name()));
        let mut variables = Variables::new();
        let mut set = |name: &str, value: &str| {
            variables.insert(name.to_owned(), value.to_owned());
        };
        set("QUORATE_ENDPOINTS", &site.endpoints.join(","));
        set("QUORATE_CERTIFICATE", &certificate);
        set("QUORATE_KEY", &key);
        if let Some(zone) = &site.zone {
            set("QUORATE_ZONE", zone);
        }
        if self.is_scraped {
            set(metrics_variable(self.name), &self.planned_metrics_address(site));
        }
        match &self.job {
            Job::Gateway { kafka, transactions, console } => {
                if *kafka {
                    let listen = with_port(&site.interface, KAFKA_PORT);
                    let advertise = with_port(&site.host, KAFKA_PORT);
                    let mut options = format!(
                        "--kafka {listen} --advertise {advertise} --kafka-certificate {certificate} \
                         --kafka-key {key}"
                    );
                    if *transactions {
                        options = format!("{options} {TRANSACTIONS}");
                    }
                    set(KAFKA_OPTIONS, &options);
                }
                if *console {
                    let listen = with_port(&site.interface, CONSOLE_PORT);
                    let options = format!(
                        "--listen {listen} {REQUIRE_TOKEN} --http-certificate {certificate} \
                         --http-key {key}"
                    );
                    set(HTTP_OPTIONS, &options);
                }
            }
            Job::Archiver(location) => {
                set(LOCATION, &location.to_string());
                // The package's settings name a token, which would be used instead of the certificate.
                set("QUORATE_TOKEN_FILE", "");
                if matches!(location, Location::Bucket(_)) {
                    set("QUORATE_ARCHIVE_S3_CREDENTIALS", &self.credential("archive.s3"));
                }
            }
        }
        variables
    }

    /// What the unit needs beyond its packaged definition.
    pub fn drop_in(&self) -> Option<String> {
        let header = "# quorate-node init and join rewrite this file.\n";
        match &self.job {
            Job::Gateway { .. } => None,
            Job::Archiver(Location::Bucket(_)) => Some(header.to_owned()),
            Job::Archiver(folder) => Some(format!(
                "{header}[Unit]\nRequiresMountsFor=\"{folder}\"\n\n[Service]\nReadWritePaths=\"{folder}\"\n"
            )),
        }
    }

    /// What it serves, for the terminal.
    pub fn summary(&self, site: &Site) -> String {
        match &self.job {
            Job::Archiver(location) => format!("it archives to {location}"),
            Job::Gateway { kafka, console, .. } => {
                let is_ours = |options| self.settings.own(options).is_none();
                let mut parts = Vec::new();
                if *kafka && is_ours(KAFKA_OPTIONS) {
                    parts.push(format!("Kafka at {}", with_port(&site.host, KAFKA_PORT)));
                }
                if *console && is_ours(HTTP_OPTIONS) {
                    let address = with_port(&site.host, CONSOLE_PORT);
                    parts.push(format!("the console at https://{address}/"));
                }
                if parts.is_empty() {
                    parts.push(format!("the options in {}", self.settings.path().display()));
                }
                parts.join(", ")
            }
        }
    }
}
