use std::{collections::BTreeSet, fs};

use proptest::prelude::*;
use quorate_tls::authority::Authority;
use serde_json::json;
use tempfile::TempDir;
use uuid::Uuid;

use super::{
    Principal, Services,
    certificates::{self, Requests},
    plan::{PACKAGED_ARCHIVER, PACKAGED_GATEWAY, Plan, Site},
    principals::{self, Listed, Step},
    prometheus,
    settings::{Settings, is_plain},
};
use crate::{
    clock::{Clock, SystemClock},
    join::{Failed, files::Folder},
};

const GATEWAY: &str = "quorate-gateway";
const ARCHIVER: &str = "quorate-archive";
const DAY_MS: u64 = 24 * 3_600_000;

/// `/etc/default` after the packages were installed.
struct Machine {
    dir: TempDir,
    site: Site,
}

impl Machine {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join(GATEWAY), PACKAGED_GATEWAY).unwrap();
        fs::write(dir.path().join(ARCHIVER), PACKAGED_ARCHIVER).unwrap();
        let site = Site {
            host: "db1.example".to_owned(),
            interface: "0.0.0.0".to_owned(),
            zone: None,
            endpoints: vec!["db1.example:7101".to_owned()],
        };
        Self { dir, site }
    }

    fn set_up(&self, services: &str) -> Result<Plan, Failed> {
        let plan = Plan::new(&services.parse().unwrap(), self.dir.path())?;
        for unit in &plan.units {
            let text = unit.settings.text_with(&unit.variables(&self.site))?;
            fs::write(unit.settings.path(), text).unwrap();
        }
        Ok(plan)
    }

    fn refusal(&self, services: &str) -> String {
        self.set_up(services).err().expect("it is refused").message
    }

    fn text(&self, unit: &str) -> String {
        fs::read_to_string(self.dir.path().join(unit)).unwrap()
    }

    fn append(&self, unit: &str, line: &str) {
        fs::write(self.dir.path().join(unit), self.text(unit) + line).unwrap();
    }

    fn value(&self, unit: &str, name: &str) -> String {
        let packaged = if unit == GATEWAY { PACKAGED_GATEWAY } else { PACKAGED_ARCHIVER };
        let settings = Settings::read(self.dir.path().join(unit), packaged).unwrap();
        settings.value(name).unwrap_or("unset").to_owned()
    }
}

#[test]
fn a_repeated_command_changes_nothing_and_a_shorter_list_turns_nothing_off() {
    let machine = Machine::new();
    let all = "kafka=transactions,console,metrics,archive=/mnt/my backup/";
    assert!(machine.set_up(all).unwrap().new_location.is_some());
    let first = [GATEWAY, ARCHIVER].map(|unit| machine.text(unit));
    for again in [all, "kafka", "console", "archive", "metrics", "node"] {
        assert!(machine.set_up(again).unwrap().new_location.is_none(), "{again}");
        assert_eq!([GATEWAY, ARCHIVER].map(|unit| machine.text(unit)), first, "{again}");
    }
    assert_eq!(machine.value(ARCHIVER, "QUORATE_ARCHIVE_TO"), "/mnt/my backup");
    assert!(machine.value(GATEWAY, "QUORATE_KAFKA_OPTIONS").ends_with("--kafka-transactions"));
}

#[test]
fn a_service_and_a_member_can_be_added_later() {
    let mut machine = Machine::new();
    assert_eq!(machine.set_up("console").unwrap().units[0].principal, Principal::Gateway);
    machine.site.endpoints.push("db2.example:7101".to_owned());
    assert_eq!(machine.set_up("kafka").unwrap().units[0].principal, Principal::Kafka);
    let http = machine.value(GATEWAY, "QUORATE_GATEWAY_OPTIONS");
    assert!(http.contains("--require-token") && http.ends_with("client-kafka.key"), "{http}");
    assert_eq!(machine.value(GATEWAY, "QUORATE_ENDPOINTS"), "db1.example:7101,db2.example:7101");
    assert_eq!(machine.text(ARCHIVER), PACKAGED_ARCHIVER);
}

#[test]
fn metrics_stay_on_loopback_until_they_are_named() {
    let machine = Machine::new();
    let plan = machine.set_up("kafka").unwrap();
    assert_eq!(plan.units[0].metrics_address(&machine.site), "127.0.0.1:7380");
    assert_eq!(machine.value(GATEWAY, "QUORATE_GATEWAY_METRICS"), "unset");
    assert_eq!(machine.set_up("prometheus").unwrap().units.len(), 1, "it adds no archiver");
    assert_eq!(machine.value(GATEWAY, "QUORATE_GATEWAY_METRICS"), "0.0.0.0:7380");
}

#[test]
fn the_operators_settings_are_kept_and_reported() {
    let machine = Machine::new();
    machine.set_up("kafka").unwrap();
    let own = "QUORATE_KAFKA_OPTIONS=\"--kafka 10.0.0.1:9093\r\n  --broker-id=7\"\r\n";
    machine.append(GATEWAY, own);
    let plan = machine.set_up("kafka,console").unwrap();
    let unit = &plan.units[0];
    let warnings = unit.settings.overridden(&unit.variables(&machine.site));
    assert!(matches!(&warnings[..], [one] if one.contains("keeps your QUORATE_KAFKA_OPTIONS")));
    let text = machine.text(GATEWAY);
    assert_eq!(text.matches("\nQUORATE_KAFKA_OPTIONS=").count(), 1, "{text}");
    let options = machine.value(GATEWAY, "QUORATE_KAFKA_OPTIONS");
    assert_eq!(options, "--kafka 10.0.0.1:9093 --broker-id=7");
}

#[test]
fn a_gateway_that_lends_its_credentials_gets_no_certificate() {
    let machine = Machine::new();
    machine
        .append(GATEWAY, "QUORATE_GATEWAY_OPTIONS='--listen 127.0.0.1:7180 --share-credentials'\n");
    assert!(machine.refusal("kafka").contains("remove --share-credentials"));
}

#[test]
fn an_archive_is_named_once_and_never_silently_replaced() {
    let machine = Machine::new();
    assert!(machine.refusal("archive").contains("name the archive"));
    machine.append(ARCHIVER, "QUORATE_ARCHIVE_TO=s3://backups/prod\n");
    assert!(machine.refusal("archive=/mnt/backup").contains("remove that line"));
    machine.set_up("archive").unwrap();
    assert!(machine.value(ARCHIVER, "QUORATE_ARCHIVE_S3_CREDENTIALS").ends_with("/archive.s3"));
}

#[test]
fn an_address_from_the_nodes_files_cannot_add_a_variable() {
    let mut machine = Machine::new();
    machine.site.endpoints.push("a:1\"\nOTHER=\"b".to_owned());
    assert!(machine.refusal("kafka").contains("not a valid value for QUORATE_ENDPOINTS"));
}

#[test]
fn a_wrong_list_is_explained() {
    for (list, why) in [
        ("", "is not a service"),
        ("kafka,grafana", "\"grafana\" is not a service"),
        ("archive=backup", "use a full path"),
        ("archive=/", "use a full path"),
        ("archive=/mnt/../tmp/a", "use a full path"),
        ("archive=s3://", "use a full path"),
        ("archive=/home/me/backup", "can't use /home"),
        ("archive=/mnt/100%", "systemd would interpret"),
        ("archive=/mnt/a,archive=/mnt/b", "one archive"),
    ] {
        let message = list.parse::<Services>().unwrap_err();
        assert!(message.contains(why), "{list}: {message}");
    }
}

proptest! {
    #[test]
    fn an_accepted_location_can_be_written_and_read_back(text in "(/|s3://)[a-c /.=#'$\n]{0,12}") {
        let parsed = format!("archive={text}").parse::<Services>();
        if let Some(location) = parsed.ok().and_then(|services| services.location) {
            let written = location.to_string();
            prop_assert!(is_plain(&written));
            prop_assert_eq!(written.parse(), Ok(location));
        }
    }
}

#[test]
fn a_principal_that_somebody_else_may_use_gains_nothing() {
    let step = |actions: &[&str], tokens: usize, sponsor: Option<&str>| {
        let listed = json!([{
            "name": "archiver",
            "rules": [{ "actions": actions, "logs": "*" }],
            "tokens": vec![json!({}); tokens],
            "logins": [],
            "sponsor": sponsor,
        }]);
        let listed: Vec<Listed> = serde_json::from_value(listed).unwrap();
        principals::step(Principal::Archiver, &listed)
    };
    assert_eq!(principals::step(Principal::Archiver, &[]), Step::Grant);
    assert_eq!(step(&["read"], 0, None), Step::Grant);
    assert_eq!(step(&["read"], 1, None), Step::AskOperator);
    assert_eq!(step(&["read"], 0, Some("tenant")), Step::AskOperator);
    assert_eq!(step(&["read", "configure", "access"], 1, None), Step::Nothing);
}

#[test]
fn a_certificate_is_issued_once_and_renewed_before_its_alarm() {
    let dir = tempfile::tempdir().unwrap();
    let folder = Folder::choose(Some(dir.path())).unwrap();
    let cluster = Uuid::from_u128(1);
    let authority = Authority::open(&Authority::create(cluster, 3650).unwrap()).unwrap();
    let kafka = [Principal::Kafka];
    let now_ms = SystemClock.wall_ms();
    let is_due = |days: u64| certificates::due(&folder, &kafka, now_ms + days * DAY_MS) == kafka;
    assert!(is_due(0));
    let requests = Requests::new(&kafka).unwrap();
    assert!(requests.store(&folder, &[]).unwrap_err().message.contains("not issued"));
    requests.store(&folder, &requests.sign(&authority, cluster, "10.0.0.1").unwrap()).unwrap();
    assert_eq!([0, 330, 365 - 22, 400].map(is_due), [false, false, true, true]);
    fs::remove_file(folder.path("client-kafka.key")).unwrap();
    assert!(is_due(0));
}

#[test]
fn a_service_stays_a_target_while_its_machine_is_a_member() {
    let set = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect::<BTreeSet<_>>();
    let earlier =
        prometheus::targets(&set(&["10.0.0.1:7380", "[::1]:7381", "gone:7380"]), Uuid::nil());
    let kept = prometheus::still_members(&earlier, &set(&["10.0.0.1", "::1"]));
    assert_eq!(kept, set(&["10.0.0.1:7380", "[::1]:7381"]));
    assert_eq!(prometheus::http_of("[::1]:7101").as_deref(), Some("[::1]:7301"));
}
