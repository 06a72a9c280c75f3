//! Applications that are given both sites.

use std::{
    fs,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use quorate_client::{
    AppendOptions, AppendPart, Client, ClientBuilder, Consistency, ErrorKind, IntoBatch, TailEvent,
    table::TableOptions,
};
use quorate_local::Process;

use super::{Site, block_on};
use crate::{
    cluster::{Cluster, TIMEOUT},
    gateway::client::Gateway,
};

fn builder(site: &Site) -> ClientBuilder {
    Client::builder().endpoints([site.address(1)]).request_timeout(TIMEOUT)
}

fn switch(to: &Site, from: &Site) {
    to.ok(&["mirror", "switch", "dr", "--from", &from.profile]);
}

/// Appends the numbers from 0 on, with several batches in flight. Returns how many.
async fn produce(client: Client, stop: Arc<AtomicBool>) -> u64 {
    let producer = client.producer("{a}/in").open().await.unwrap();
    let mut results = client.tail("{a}/out").from_offset(0).open().await.unwrap();
    let mut count = 0_u64;
    while !stop.load(Ordering::Relaxed) {
        for _ in 0..4 {
            drop(producer.append_batch([count.to_string()].into_batch().unwrap()).await.unwrap());
            count += 1;
        }
        producer.flush().await.unwrap();
        // The worker takes one batch at a time, and would fall further and further behind.
        while results.next_offset().unwrap_or(0) + 4 < count {
            results.next().await.unwrap();
        }
    }
    count
}

/// Appends each record's offset to another log, in one step with its acknowledgement.
async fn work(client: Client) {
    let mut consumer = client.consume("{a}/in", "work").open().await.unwrap();
    loop {
        let delivery = consumer.next().await.unwrap();
        let offsets: Vec<String> = delivery.batch.offsets().map(|at| at.to_string()).collect();
        let batch = offsets.into_batch().unwrap();
        let part = AppendPart { log: "{a}/out".into(), batch, options: AppendOptions::default() };
        consumer.append(&delivery, vec![part]).await.unwrap();
    }
}

#[test]
fn a_producer_and_a_worker_follow_three_switches_exactly_once() {
    let (mut eu, us) = Site::pair();
    for log in ["{a}/in", "{a}/out"] {
        eu.ok(&["log", "create", log]);
    }
    let _runner = us.mirror("dr", &eu, "*");
    block_on(async {
        let client = builder(&us).other_site(builder(&eu)).build().unwrap();
        let stop = Arc::new(AtomicBool::new(false));
        let producer = tokio::spawn(produce(client.clone(), stop.clone()));
        let worker = tokio::spawn(work(client.clone()));
        for (to, from) in [(&us, &eu), (&eu, &us), (&us, &eu)] {
            let before = from.next_offset("{a}/in");
            from.wait("new results", |site| site.next_offset("{a}/out") > before);
            switch(to, from);
        }
        eu.cluster.kill_node(1);
        stop.store(true, Ordering::Relaxed);
        let count = producer.await.unwrap();
        us.wait("all results", |site| site.next_offset("{a}/out") >= count);
        assert!(!worker.is_finished());
        let numbers: String = (0..count).map(|number| number.to_string() + "\n").collect();
        assert_eq!(us.ok(&["read", "{a}/in"]), numbers);
        assert_eq!(us.ok(&["read", "{a}/out"]), numbers);
    });
}

#[test]
fn sessions_tails_and_caches_follow_without_a_runner_and_other_logs_stay() {
    let (eu, us) = Site::pair();
    eu.ok(&["log", "create", "local"]);
    block_on(async {
        let client = builder(&eu).other_site(builder(&us)).build().unwrap();
        client.create_table("t", &TableOptions::default()).await.unwrap();
        us.ok(&["mirror", "create", "dr", "--from", &eu.profile, "--logs", "t"]);
        let any = Consistency::eventual();
        let table = client.session().table("t");
        table.put("k", "first").await.unwrap();
        let cache = client.table("t").cached().await.unwrap();
        let tail = client.tail("t").consistency(any.clone());
        let mut tails = [tail.clone().open().await.unwrap(), tail.shared().open().await.unwrap()];
        for (to, from) in [(&us, &eu), (&eu, &us)] {
            switch(to, from);
            let offset = table.put("k", "next").await.unwrap().first_offset;
            assert_eq!(table.get("k", &any).await.unwrap().row.unwrap().offset, offset);
            client.append("local", ["stays"]).await.unwrap();
            let seen = async {
                for tail in &mut tails {
                    while !matches!(tail.next().await.unwrap(), TailEvent::Batch(_)) {}
                    assert_eq!(tail.next_offset(), Some(offset + 1));
                }
                loop {
                    let found = cache.get("k", &any).await.unwrap();
                    if found.local && found.row.unwrap().offset == offset {
                        break;
                    }
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
            };
            tokio::time::timeout(TIMEOUT, seen).await.unwrap();
        }
    });
    assert_eq!(eu.next_offset("local"), 2);
}

#[test]
fn a_promotion_stops_a_running_client_and_a_new_one_avoids_the_stale_site() {
    let (eu, us) = Site::pair();
    eu.ok(&["log", "create", "a"]);
    us.mirror("dr", &eu, "a").stop();
    block_on(async {
        let both = builder(&eu).other_site(builder(&us));
        let running = both.clone().build().unwrap();
        let lost = running.append("a", ["lost"]).await.unwrap();
        us.ok(&["mirror", "promote", "dr", "--force"]);
        let refused = async {
            loop {
                if let Err(error) = running.append("a", ["lost"]).await {
                    return error;
                }
            }
        };
        let error = tokio::time::timeout(TIMEOUT, refused).await.unwrap();
        assert!(error.message().contains("promoted by force"), "{error}");
        // This is the error that ends a topic's worker.
        let error = running.topics().find("a").await.unwrap_err().into_error();
        assert_eq!(error.kind(), ErrorKind::LogRecreated, "{error}");

        let restarted = both.build().unwrap();
        restarted.append("a", ["kept"]).await.unwrap();
        let with_lost = Consistency::eventual().at_least(lost.position);
        let error = restarted.describe_log("a", &with_lost).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::BadPosition);
    });
    assert_eq!(us.ok(&["read", "a"]), "kept\n");
}

#[test]
fn a_position_of_the_other_site_counts_only_for_a_shared_log_that_has_not_lost_it() {
    let (mut eu, us) = Site::pair();
    eu.ok(&["log", "create", "a"]);
    us.ok(&["log", "create", "local"]);
    let mut runner = us.mirror("dr", &eu, "a");
    let any = Consistency::eventual();
    let refusal = |log: &str, required: &Consistency| {
        block_on(builder(&us).build().unwrap().describe_log(log, required)).err().map(|e| e.kind())
    };
    let append = || {
        let session = builder(&eu).build().unwrap().session();
        let appended = block_on(session.append("a", ["at eu"])).unwrap();
        (any.clone().at_least(appended.position), session.token())
    };
    let (copied, _) = append();
    assert_eq!(refusal("a", &copied), None);
    assert_eq!(refusal("local", &copied), Some(ErrorKind::BadPosition));
    runner.stop();
    let (lost, lost_session) = append();
    us.ok(&["mirror", "promote", "dr", "--force"]);
    let saved = us.path("lost").display().to_string();
    us.ok(&["mirror", "rejoin", "dr", "--from", &eu.profile, "--save-lost", &saved]);
    assert_eq!(refusal("a", &lost), Some(ErrorKind::BadPosition));
    block_on(async {
        let client = builder(&eu).other_site(builder(&us)).build().unwrap();
        let error = client.resume_session(&lost_session).describe_log("a", &any).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::LogRecreated);

        // A session from after the fork follows a planned switch.
        switch(&eu, &us);
        let session = client.session();
        let end = session.append("a", ["later"]).await.unwrap().next_offset;
        switch(&us, &eu);
        eu.cluster.kill_node(1);
        assert_eq!(session.describe_log("a", &any).await.unwrap().0.next_offset, end);
    });
}

#[test]
fn a_listing_shows_each_log_as_its_writing_site_has_it() {
    let (mut eu, us) = Site::pair();
    for log in ["a", "m/deleted", "m/kept", "z"] {
        eu.ok(&["log", "create", log]);
    }
    us.mirror("dr", &eu, "m/*").stop();
    us.ok(&["mirror", "promote", "dr", "--force"]);
    block_on(async {
        let client = builder(&eu).other_site(builder(&us)).build().unwrap();
        client.delete_log("m/deleted", None).await.unwrap();
        client.create_log("m/new", false).await.unwrap();
        client.append("m/kept", ["at us"]).await.unwrap();
        for page_size in [0, 1] {
            assert_eq!(list(&client, page_size).await, ["a 0", "m/kept 1", "m/new 0", "z 0"]);
        }
        eu.cluster.kill_node(1);
        let newest = Consistency::linearizable();
        let linked = client.list_logs("m/", 0, None, &newest).await.unwrap();
        assert_eq!(linked.logs.len(), 2);
        let first = client.list_available_logs("m", 1, None, &newest).await.unwrap();
        let token = first.next_page.as_deref();
        let second = client.list_available_logs("m", 1, token, &newest).await.unwrap();
        assert_eq!([&first.logs[0].name, &second.logs[0].name], ["m/kept", "m/new"]);
        assert!(first.lacks_first_site && second.lacks_first_site);
        let hasty = client.with_timeout(std::time::Duration::from_secs(1));
        assert!(hasty.list_logs("", 0, None, &newest).await.is_err());
    });
    for noun in ["log", "topic"] {
        let listed = eu.quorate(&[noun, "list", "--other-site", &us.profile]);
        let warning = String::from_utf8_lossy(&listed.stderr);
        assert!(warning.contains("lacks the logs that no link covers"), "{listed:?}");
        assert!(!listed.status.success(), "{listed:?}");
    }
}

/// The name and the end of each log that is not internal.
async fn list(client: &Client, page_size: u32) -> Vec<String> {
    let newest = Consistency::linearizable();
    let mut all = Vec::new();
    let mut token: Option<String> = None;
    loop {
        let page = client.list_logs("", page_size, token.as_deref(), &newest).await.unwrap();
        let logs = page.logs.iter().filter(|log| !log.name.starts_with('_'));
        all.extend(logs.map(|log| format!("{} {}", log.name, log.next_offset)));
        token = page.next_page;
        if token.is_none() {
            return all;
        }
    }
}

#[test]
fn one_list_of_endpoints_may_have_both_sites_and_one_site_names_the_other() {
    let (eu, us) = Site::pair();
    eu.ok(&["log", "create", "a"]);
    let _runner = us.mirror("dr", &eu, "a");
    let both = format!("{},{}", us.address(1), eu.address(1));
    assert!(us.quorate_with(&["append", "a", "--endpoints", &both], b"job\n").status.success());
    us.ok(&["consume", "a", "--cursor", "c", "--limit", "1", "--endpoints", &both]);
    eu.ok(&["cursor", "show", "a", "c"]);
    let refusal = us.fails(&["fence", "a"], 1);
    assert!(refusal.contains("The other site is cluster "), "{refusal}");
}

#[test]
fn a_worker_waits_at_the_mirror_without_creating_its_cursor_there() {
    let (eu, us) = Site::pair();
    eu.ok(&["log", "create", "a"]);
    assert!(eu.quorate_with(&["append", "a"], b"first\nsecond\n").status.success());
    let _runner = us.mirror("dr", &eu, "a");
    let mut worker = Process::new(us.path("worker.log"));
    worker.start(us.command(&["consume", "a", "--cursor", "c", "--wait-for-switch"])).unwrap();
    us.wait("the worker waits", |_| worker.last_lines(9).contains("this site is its mirror"));
    assert_eq!(eu.ok(&["consume", "a", "--cursor", "c", "--limit", "1"]), "first\n");
    switch(&us, &eu);
    us.wait("the worker continues", |_| worker.last_lines(9).contains("second"));
    assert!(!worker.last_lines(9).contains("first"));
}

#[test]
fn a_profile_names_a_site_with_another_authority_and_token() {
    let admin =
        "ca = 'certs/ca.pem'\ncertificate = 'certs/client-root.pem'\nkey = 'certs/client-root.key'";
    let [mut eu, us] = ['a', 'b'].map(|id| {
        Site::of(Cluster::secured_as(&format!("{id}c5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10"), 1), admin)
    });
    for (site, other) in [(&eu, &us), (&us, &eu)] {
        site.ok(&["access", "add", "app", "--allow", "read,fence:a"]);
        fs::write(site.path("token"), site.ok(&["access", "token", "app"])).unwrap();
        let profile = format!(
            "endpoints = ['{}']\nca = 'certs/ca.pem'\ntoken_file = 'token'\nother_sites = ['{}']",
            site.address(1),
            other.path("app.toml").display()
        );
        fs::write(site.path("app.toml"), profile).unwrap();
    }
    eu.ok(&["log", "create", "a"]);
    us.mirror("dr", &eu, "a").stop();
    let profile = eu.path("app.toml").display().to_string();
    let fence = ["fence", "a", "--no-env", "--profile", &profile];
    us.ok(&fence);
    switch(&us, &eu);
    us.ok(&fence);
    eu.cluster.kill_node(1);
    us.ok(&fence);
}

#[test]
fn health_checks_show_the_role_and_the_age_and_a_gateway_follows() {
    let (eu, us) = Site::pair();
    eu.ok(&["log", "create", "a"]);
    let mut runner = us.mirror("dr", &eu, "a");
    let gateway = Gateway::start(&eu, &["--other-site", &us.profile]);
    let expect = |path: &str, text: &str, status: u16| {
        eu.wait(path, |site| {
            let node = block_on(quorate_local::metrics::get(&site.http_address(1), path));
            node.is_ok_and(|answer| answer.1.contains(text))
                && gateway.get(&format!("/v1/health{path}")).status == status
        });
    };
    expect("/writer", "write\n", 200);
    expect("/writer?link=typo", "no link \"typo\"", 503);
    gateway.post("a", "text/plain", "at eu").with(200);
    switch(&us, &eu);
    gateway.post("a", "text/plain", "at us").with(200);
    assert_eq!(us.ok(&["read", "a"]), "at eu\nat us\n");
    expect("/writer", "link dr: this site is read-only", 503);
    eu.wait("a current copy", |_| gateway.get("/v1/health/replica").status == 200);
    runner.stop();
    expect("/replica?max_lag=500ms", "link dr: ", 503);
}
