//! A year of operation. libfaketime moves the wall clock of all programs, as in the fault suite.

use std::{
    fs::{self, File},
    io::Write as _,
    path::PathBuf,
    process::{Command, Stdio},
};

use quorate_local::Process;
use serde_json::Value;

use super::{CLUSTER_ID, Certificate, alarms, path, run};
use crate::{
    cluster::{Cluster, Guard},
    moved_clock::Clock,
};

const WEEK: u64 = 7;

/// The days to which the clock is set. Each expiry has one two to three weeks before it, and one after it.
const DAYS: [u64; 12] = [0, 63, 70, 140, 182, 210, 245, 280, 343, 350, 357, 371];

/// `quorate append`, which keeps running.
struct Writer {
    log: &'static str,
    process: Guard,
    output: PathBuf,
}

impl Writer {
    fn start(cluster: &Cluster, log: &'static str, mut command: Command) -> Self {
        let output = cluster.path(&format!("{log}.out"));
        let file = File::create(&output).expect("a file");
        command.stdin(Stdio::piped()).stdout(file.try_clone().expect("a file")).stderr(file);
        Self { log, process: Guard(command.spawn().expect("quorate runs")), output }
    }

    /// Appends the record with this offset, which is also its value.
    fn append(&mut self, cluster: &Cluster, offset: u64) {
        writeln!(self.process.0.stdin.as_mut().expect("a pipe"), "{offset}").expect("it reads");
        cluster.wait("a record", |cluster| {
            let exit = self.process.0.try_wait().expect("a child");
            assert_eq!(exit, None, "{:?}", fs::read_to_string(&self.output));
            cluster.next_offset(self.log) > offset
        });
    }
}

/// A token or client certificate in use.
struct Credential {
    principal: &'static str,
    file: String,
    /// The day on which it expires.
    ends: u64,
    /// The days for which the alarm's advice renews it.
    renewed_for: u64,
}

/// `quorate` with a token, and without the administrator's certificate.
fn with_token(cluster: &Cluster, file: &str, args: &[&str]) -> Command {
    let mut command = cluster.command(args);
    command
        .env_remove("QUORATE_CERTIFICATE")
        .env_remove("QUORATE_KEY")
        .env("QUORATE_TOKEN_FILE", file);
    command
}

/// Runs the commands in an alarm's advice.
fn follow(cluster: &Cluster, alarm: &Value, file: &str) {
    let advice = alarm["action"].as_str().expect("a text");
    for command in advice.split('`').skip(1).step_by(2) {
        cluster.paste_ok(&command.replace("FILE", file));
    }
}

/// Waits for the alarm about each credential that expires within three weeks, and follows its advice.
/// The programs `work` meanwhile. Returns the principals.
fn renew_announced(
    cluster: &Cluster,
    credentials: &mut [Credential],
    day: u64,
    mut work: impl FnMut(),
) -> Vec<&'static str> {
    let is_due = |credential: &Credential| credential.ends <= day + 3 * WEEK;
    let mut renewed = Vec::new();
    while credentials.iter().any(is_due) {
        cluster.wait(&format!("an announcement on day {day}"), |cluster| {
            work();
            for alarm in alarms(cluster, "credential_expires") {
                let is_first = |credential: &&mut Credential| {
                    let first = alarm["text"].as_str().and_then(|text| text.split(". ").next());
                    first.is_some_and(|text| {
                        text.contains(&format!(" of {} ", credential.principal))
                    })
                };
                let Some(credential) = credentials.iter_mut().find(is_first) else { continue };
                assert!(is_due(credential), "day {day}: {alarm}");
                assert!(credential.ends >= day + 2 * WEEK, "day {day}: {alarm}");
                follow(cluster, &alarm, &credential.file);
                credential.ends = day + credential.renewed_for;
                renewed.push(credential.principal);
                return true;
            }
            false
        });
    }
    renewed
}

fn renew_node(cluster: &Cluster) {
    let mut alarm = None;
    cluster.wait("the alarm about the node's certificate", |cluster| {
        alarm = alarms(cluster, "certificate_ends").pop();
        alarm.is_some()
    });
    follow(cluster, &alarm.expect("waited for"), &path(cluster, "certs/node-1.pem"));
}

fn stored_rounds(archiver: &Process) -> usize {
    assert!(archiver.is_running(), "{}", archiver.last_lines(20));
    archiver.output().expect("its output").matches("\"stored\":true").count()
}

#[test]
fn in_a_year_every_expiry_is_announced_and_following_the_advice_loses_nothing() {
    let Some(clock) = Clock::new() else {
        return quorate_local::skip("faketime", "libfaketime is not installed (Debian: faketime)");
    };
    let mut cluster = Cluster::secured_as(CLUSTER_ID, 1);
    cluster.restart_in(clock.variables());
    let cluster = &cluster;
    run(cluster, "log create orders\nlog create bills\naccess add shop --allow append:orders");
    run(
        cluster,
        "access add billing --allow append:bills\naccess add archiver --allow read,configure:*",
    );
    run(cluster, "access add unused --allow read:*\naccess token unused");
    let token = |principal: &'static str| {
        let file = path(cluster, &format!("{principal}.token"));
        cluster.ok(&["access", "token", principal, "--save", &file]);
        Credential { principal, file, ends: 90, renewed_for: 90 }
    };
    let billing = Certificate::issue(cluster, "billing", "billing --days 200");
    let root = path(cluster, "certs/client-root.pem");
    let mut credentials = [
        token("archiver"),
        token("shop"),
        Credential {
            principal: "billing",
            file: billing.name().to_owned(),
            ends: 200,
            renewed_for: 365,
        },
        Credential { principal: "root", file: root, ends: 365, renewed_for: 365 },
    ];
    let archive = path(cluster, "archive");
    let mut archiver = Process::new(cluster.path("archiver.log"));
    let args = ["archive", "run", "--to", &archive, "--every", "200ms", "--output", "json"];
    archiver.start(with_token(cluster, &credentials[0].file, &args)).expect("quorate runs");
    let mut writers = [
        Writer::start(
            cluster,
            "orders",
            with_token(cluster, &credentials[1].file, &["append", "orders"]),
        ),
        Writer::start(cluster, "bills", billing.command(cluster, &["append", "bills"])),
    ];

    let mut records = 0;
    let mut work = || {
        let rounds = stored_rounds(&archiver);
        writers.iter_mut().for_each(|writer| writer.append(cluster, records));
        cluster.wait("a round", |_| stored_rounds(&archiver) > rounds);
        records += 1;
    };
    let mut renewed = Vec::new();
    for day in DAYS {
        clock.set(day);
        work();
        renewed.extend(renew_announced(cluster, &mut credentials, day, &mut work));
        if (365 - 2 * WEEK..365 - WEEK).contains(&day) {
            renew_node(cluster);
        }
        cluster.wait(&format!("no alarms on day {day}"), |cluster| {
            let raised = cluster.json(&["status"])["alarms"].to_string();
            assert!(!raised.contains("credential_expired"), "day {day}: {raised}");
            !raised.contains("credential_expires") && !raised.contains("certificate_end")
        });
    }
    let count = |principal: &str| renewed.iter().filter(|name| **name == principal).count();
    assert_eq!(["archiver", "shop", "billing", "root"].map(count), [5, 5, 1, 1]);

    let expected: String = (0..records).map(|offset| format!("{offset}\n")).collect();
    let mut attempt = 0;
    cluster.wait("the archive to have all records", |cluster| {
        attempt += 1;
        run(
            cluster,
            &format!(
                "restore --archive {archive} --yes --logs orders --logs bills --prefix {attempt}/"
            ),
        );
        ["orders", "bills"].iter().all(|log| {
            assert_eq!(cluster.ok(&["read", log]), expected);
            cluster.ok(&["read", &format!("{attempt}/{log}")]) == expected
        })
    });
    cluster.ok(&["archive", "verify", &archive]);
}
