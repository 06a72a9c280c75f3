//! Pages of `docs/reference/` that are generated from tables of this crate and those below it.

use std::{fmt::Write as _, fs, path::Path};

use quorate_proto::{
    refusals::Refusal,
    v1::{Effect, ErrorKind},
};
use quorate_state_machine::limits::{LIMITS, Scope};

use crate::alarms::alarm::AlarmKind;

const PROTOCOL: &str = include_str!("../../proto/proto/quorate/v1/log.proto");

/// Compares a page with the file in `docs/reference/`, or writes the file if `UPDATE_GOLDEN` is
/// set.
pub(crate) fn hold(name: &str, page: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference").join(name);
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        fs::write(&path, page).expect("the page can be written");
    }
    let on_disk = fs::read_to_string(&path).expect("the page can be read");
    assert!(
        on_disk == page,
        "docs/reference/{name} differs from the table; UPDATE_GOLDEN=1 writes it"
    );
}

/// A value with its unit.
fn amount(value: u64, about: &str) -> String {
    let (mib, kib, hour) = (1 << 20, 1 << 10, 3_600_000);
    if about.contains("milliseconds") && value.is_multiple_of(hour) {
        return format!("{} h", value / hour);
    }
    match value {
        _ if !about.to_lowercase().contains("bytes") => {}
        _ if value.is_multiple_of(mib) => return format!("{} MiB", value / mib),
        _ if value.is_multiple_of(kib) => return format!("{} KiB", value / kib),
        _ => {}
    }
    let digits = value.to_string();
    let groups: Vec<&str> = digits
        .as_bytes()
        .rchunks(3)
        .rev()
        .map(|g| std::str::from_utf8(g).expect("digits"))
        .collect();
    groups.join(",")
}

#[test]
fn the_reference_page_of_limits_is_the_table() {
    let mut page = "\
# Limits

A request over a limit is refused with effect `NONE`, and the refusal names the limit and its value (`limit`,
`limit_value`). These limits are fixed; others are [settings](settings.md). The gateway and the Rust SDK check
some limits before they send a request, and then report the name in the first column.

*Replicated* limits are checked when a command is applied, with the same result on every node. The others are
checked by the node that receives the request.

This page is generated from `state-machine/src/limits.rs` ([how](../internals/developing.md#the-manual)).

| limit | value | name in a refusal | replicated | meaning |
|---|--:|---|---|---|
"
    .to_owned();
    for limit in LIMITS {
        let about = limit.about.join(" ").replace("  ", " ");
        // Only rustdoc resolves these links.
        let about = about.replace("[`", "`").replace("`]", "`").trim().replace(", bytes.", ".");
        let reported = match limit.reported {
            "" => String::new(),
            name => format!("`{name}`"),
        };
        let replicated = if limit.scope == Scope::Replicated { "yes" } else { "" };
        let value = amount(limit.value, &limit.about.join(" "));
        let about = about.replace(", milliseconds.", ".");
        writeln!(page, "| `{}` | {value} | {reported} | {replicated} | {about} |", limit.name)
            .expect("writing to a String does not fail");
    }
    hold("limits.md", &page);
}

/// The meaning of an error kind: the comment above it in the protocol.
fn meaning(name: &str) -> String {
    let lines: Vec<&str> = PROTOCOL.lines().map(str::trim).collect();
    let at = lines.iter().position(|line| line.starts_with(&format!("{name} = ")));
    let at = at.unwrap_or_else(|| panic!("{name} is not in log.proto"));
    let comment = lines[..at].iter().rev().take_while(|line| line.starts_with("//"));
    let mut words: Vec<&str> = comment.map(|line| line.trim_start_matches("//").trim()).collect();
    words.reverse();
    words.join(" ")
}

/// What a caller should do.
fn advice(kind: ErrorKind) -> &'static str {
    match kind {
        ErrorKind::Unspecified => "",
        ErrorKind::Invalid => "correct the request; the message names what is wrong",
        ErrorKind::LogNotFound => "create the log, or check its name",
        ErrorKind::LogExists => "choose another name, or set `if_absent`",
        ErrorKind::LogRecreated => {
            "forget offsets, epochs and positions of the old log, and start over"
        }
        ErrorKind::OffsetMismatch => {
            "read the records that were added, decide again, and append at `next_offset`"
        }
        ErrorKind::Fenced => "stop: another writer has taken over",
        ErrorKind::EpochNotGranted => "get an epoch with `Fence`",
        ErrorKind::SequenceGap => "send the missing batches first; `next_sequence` is expected",
        ErrorKind::SequenceStale => "do nothing: the batch is in the log",
        ErrorKind::SequenceReused => {
            "give every batch its own sequence; a retry must have the same bytes"
        }
        ErrorKind::ProducerUnknown => {
            "check in the log what was appended, and continue with a new producer id"
        }
        ErrorKind::ProducerFenced => "stop: another instance of the producer has taken over",
        ErrorKind::TooManyProducers => "nothing",
        ErrorKind::Trimmed => "read from `start_offset`",
        ErrorKind::OutOfRange => "read up to `next_offset`, or follow the log with `Tail`",
        ErrorKind::CrossGroup => "give the logs' names a common `{tag}`",
        ErrorKind::NotLeader => "send it to `leader` if that is given, else to another node",
        ErrorKind::Unavailable => {
            "try again; if it persists, a majority of the nodes is unreachable"
        }
        ErrorKind::ResourceExhausted => "try again after `retry_after_ms`",
        ErrorKind::TooStale => "allow an older answer, wait (`ON_UNMET_WAIT`), or ask the leader",
        ErrorKind::BadPosition => "discard the position",
        ErrorKind::Deadline => "allow more time, or check `quorate status`",
        ErrorKind::ShuttingDown => "ask another node",
        ErrorKind::Corrupt => {
            "ask another node; this one repairs itself once it finds an intact copy"
        }
        ErrorKind::Unsupported => "upgrade the node that the message names",
        ErrorKind::Internal => "ask another node; the node's log says what failed",
        ErrorKind::NotAuthenticated => "send a valid certificate or token",
        ErrorKind::NotAllowed => "ask an administrator of the cluster for the permission",
        ErrorKind::LogFull => {
            "trim the log, or raise one limit: `quorate log retention LOG --max-records N`"
        }
        ErrorKind::CursorNotFound => "check its name, or set `create` in the claim",
        ErrorKind::ClaimLost => "discard unfinished work, and claim again",
        ErrorKind::AlreadyAcknowledged => "do nothing: an earlier attempt did both",
        ErrorKind::StorageFull => "trim or delete logs, or enlarge the disks; then append again",
        ErrorKind::QuotaExceeded => {
            "trim or delete logs of this log's creator, or have the creator's limit raised; \
             producers and idempotency keys count until they expire"
        }
        ErrorKind::ReadOnly => {
            "write at the link's source; or wait for the restore, and run it again if it was interrupted"
        }
        ErrorKind::MirrorBehind => {
            "try again; `quorate mirror status` shows why the mirror is behind"
        }
        ErrorKind::KeyMismatch => "get the key again, and decide anew",
        ErrorKind::TableFull => "delete rows, or raise the table's limit of bytes",
        ErrorKind::Conflict => "read it again, and repeat the change if it is still needed",
    }
}

#[test]
fn the_reference_page_of_errors_is_the_table() {
    let mut page = "\
# Errors

Every failed call carries an `ErrorDetail` (in `grpc-status-details-bin`) with a kind, a human-readable message,
whether to retry, and the *effect*: `NONE` (the call changed nothing and never will), `APPLIED` (it took
effect) or `UNKNOWN`. [Appending](../applications/appending.md#retries) explains when a retry is safe.

The table shows the usual retry, effect and gRPC code of each kind. A write that fails after it was proposed, for
example because the leader changed, has the effect `UNKNOWN`, and the gRPC code `ABORTED` instead of
`UNAVAILABLE`.

This page is generated from `log.proto` and `proto/src/refusals.rs` ([how](../internals/developing.md#the-manual)).

| kind | meaning | what to do | retry | effect | gRPC code |
|---|---|---|---|---|---|
"
    .to_owned();
    for kind in (1..).map_while(|number| ErrorKind::try_from(number).ok()) {
        let refusal = Refusal::of(kind);
        let name = kind.as_str_name();
        let effect = match refusal.effect {
            Effect::None => "`NONE`",
            Effect::Applied => "`APPLIED`",
            Effect::Unknown | Effect::Unspecified => "`UNKNOWN`",
        };
        let retry = if refusal.retryable { "yes" } else { "" };
        let short = name.trim_start_matches("ERROR_KIND_");
        let (meaning, advice, code) = (meaning(name), advice(kind), refusal.code);
        writeln!(page, "| `{short}` | {meaning} | {advice} | {retry} | {effect} | {code:?} |")
            .expect("a String takes everything");
    }
    hold("errors.md", &page);
}

#[test]
fn the_reference_page_of_http_is_the_table() {
    let mut page = "\
# Health endpoints

The endpoint at `listen.http`, for scrapers, probes and load balancers. It reveals nothing secret and changes
nothing. It speaks TLS if the node has certificates, does not authenticate callers, and belongs on the operators'
network. A path with parameters refuses unknown ones with 400.

[Monitoring](../operating/monitoring.md#load-balancers) explains which path a load balancer should use. This page is generated from
`raft-node/src/observe/http/mod.rs` ([how](../internals/developing.md#the-manual)).

"
    .to_owned();
    let rows =
        include_str!("observe/http/mod.rs").lines().filter_map(|line| line.strip_prefix("//! |"));
    for row in rows {
        // Only rustdoc resolves these links.
        writeln!(page, "|{}", row.replace("[`", "`").replace("`]", "`"))
            .expect("a String takes everything");
    }
    assert!(page.matches("GET /").count() > 5, "the table was not found: {page}");
    hold("health.md", &page);
}

#[test]
fn the_reference_page_of_alarms_is_the_table() {
    let mut page = "# Alarms

Conditions that need an operator's attention. The same list is on the status page (`http://NODE/`), in `quorate status`, at \
                    `/alarms`, in the `Status` call and in the metric `quorate_alarm`. An alarm is raised when its cause has \
                    lasted for the time in the table, and clears automatically when the cause is gone. This page is generated \
                    from `raft-node/src/alarms/alarm.rs` ([how](../internals/developing.md#the-manual)).

| alarm | level | after | when | what to do |
|---|---|--:|---|---|
"
    .to_owned();
    for kind in AlarmKind::ALL {
        let level = if kind.is_critical() { "critical" } else { "warning" };
        let (name, after) = (kind.name(), kind.delay().as_secs());
        writeln!(
            page,
            "| `{name}` | {level} | {after} s | {} | {} |",
            kind.meaning(),
            kind.action()
        )
        .expect("writing to a String does not fail");
    }
    hold("alarms.md", &page);
}
