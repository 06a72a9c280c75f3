//! `quorate mirror verify`.

use quorate_client::copy::{
    Change, CopyRequest, Cut, LinkKey, LogChange, LogUpdate, MirrorLogs, Open, StartRun,
};
use serde_json::json;

use super::{answer, append, run};
use crate::{
    cluster::Guard,
    sites::{Site, block_on},
};

#[test]
fn sites_are_identical_under_load_until_a_promotion_forks_them() {
    let (eu, us) = Site::pair();
    run(&eu, "log create t --table\nput t old 1\nput t k 1\nlog trim t --before 2");
    append(&eu, "a", "0\n1\n2\n");
    let mut runner = us.mirror("dr", &eu, "*");
    run(&us, "cursor move a own --to oldest");
    let verify = ["mirror", "verify", "dr", "--from", &eu.profile, "--timeout", "1m"];
    let quorate = env!("CARGO_BIN_EXE_quorate");
    let stop = eu.path("stop");
    let script = format!(
        "for n in $(seq 2000); do [ -e '{}' ] && break; '{quorate}' put t k $n; \
         '{quorate}' cursor move t reader --to end; done >/dev/null 2>&1",
        stop.display()
    );
    let mut load = Guard(eu.shell(&script).spawn().expect("a shell"));
    eu.wait("the load", |eu| eu.next_offset("t") > 3);
    for _ in 0..3 {
        let found = answer(&us, &verify, 0);
        assert!(found["records"].as_u64() > Some(3) && found["rows"].as_u64() > Some(0), "{found}");
    }
    std::fs::write(stop, "").expect("a file");
    load.0.wait().expect("it ran");
    answer(&eu, &["mirror", "verify", "dr", "--from", &us.profile, "--timeout", "1m"], 0);

    runner.stop();
    append(&eu, "a", "lost\n");
    us.ok(&["mirror", "promote", "dr", "--force"]);
    append(&us, "a", "new\nnewer\n");
    run(&us, "put t k later");
    let found = answer(&us, &verify, 4);
    assert_eq!(found["differences"].as_array().map(Vec::len), Some(1), "{found}");
    assert_eq!(found["differences"][0]["offset"], 3);
    assert_eq!(found["unverified"][0]["log"], "t");

    let rejoined = us.ok(&["mirror", "rejoin", "dr", "--from", &eu.profile, "--discard-lost"]);
    assert!(rejoined.contains("mirror run"), "{rejoined}");
    let found = answer(&us, &["mirror", "verify", "dr", "--from", &eu.profile], 1);
    assert_eq!(found["differences"], json!([]));
}

/// Copies the logs of a site with one group as a faulty runner would.
async fn copy_wrongly(
    from: &Site,
    to: &Site,
    spoil: impl Fn(&mut LogChange),
) -> quorate_client::Result<()> {
    let target = to.client();
    let link = target.list_links(true).await?.links.remove(0);
    let open = Open { patterns: link.patterns.clone(), ..Open::default() };
    let key = LinkKey { name: link.name, id: link.id, patterns: link.patterns, splits: 0 };
    let group = quorate_proto::route::group_of("{x}", 2);
    let started = target.change_link(group, &key, Change::StartRun(StartRun {})).await?;
    let run = started.link.expect("the link exists").run;
    let mut export = from.client().export(open, Vec::new()).await?;
    export.request(Cut::default());
    let mut copier = target.copier();
    let mut state = None;
    for (mut change, sequence) in export.next().await?.changes.into_iter().zip(1..) {
        spoil(&mut change);
        state = change.state.or(state);
        let LogChange { name, batches, rows, .. } = change;
        let logs =
            vec![LogUpdate { name, state: state.clone(), batches, rows, ..Default::default() }];
        let mirror =
            MirrorLogs { link: key.name.clone(), run, sequence, logs, ..Default::default() };
        copier.send(CopyRequest { mirror: Some(mirror), ..Default::default() }).await?;
    }
    copier.flush().await
}

#[test]
fn the_first_wrong_record_and_row_are_named() {
    let [eu, us] = [1, 2].map(Site::with_groups);
    run(&eu, "log create {x}t --table\nput {x}t a 1\nput {x}t b 2\nlog trim {x}t --before 2");
    for records in ["0\n1\n", "2\n", "3\n"] {
        append(&eu, "{x}a", records);
    }
    us.ok(&["mirror", "create", "dr", "--from", &eu.profile, "--logs", "*"]);
    let spoil = |change: &mut LogChange| {
        if let [.., wrong, last] = &mut change.batches[..] {
            wrong.batch = last.batch.clone();
            wrong.batch_crc32c = last.batch_crc32c;
        }
        if let Some(row) = change.rows.as_mut().and_then(|rows| rows.rows.last_mut()) {
            row.record.as_mut().expect("a row has a record").value = "wrong".into();
        }
    };
    block_on(copy_wrongly(&eu, &us, spoil)).expect("the mirror trusts its runner");
    let found = answer(&us, &["mirror", "verify", "dr", "--from", &eu.profile], 4);
    let place = |n: usize| ["log", "kind", "offset"].map(|field| &found["differences"][n][field]);
    assert_eq!(json!([place(0), place(1)]), json!([["{x}a", "records", 2], ["{x}t", "rows", 1]]));
}
