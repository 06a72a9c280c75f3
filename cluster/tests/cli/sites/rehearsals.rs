//! Recoveries as operators meet them: interrupted, secured, and led by the printed commands.

use std::{fs, thread, time::Duration};

use super::{
    Site,
    commands::{has, line, link},
    lineage::{await_words, put, saved_in, saving},
};
use crate::{
    advice::command_in,
    cluster::{Cluster, Guard},
};

fn secured(id: char) -> Site {
    let cluster = Cluster::secured_as(&format!("{id}c5d9f0e-6f3a-4e0e-9a51-1d2f0b3c7a10"), 1);
    let credentials = "ca = \"certs/ca.pem\"\ncertificate = \"certs/client-root.pem\"\n\
                       key = \"certs/client-root.key\"\n";
    Site::of(cluster, credentials)
}

#[test]
fn a_rejoin_that_is_killed_again_and_again_saves_every_lost_record_once() {
    let (eu, us) = (Site::with_groups(2), Site::with_groups(3));
    let logs = ["l/a", "l/b", "l/c", "l/d"];
    for log in logs {
        put(&eu, log, "kept");
    }
    us.mirror("dr", &eu, "l/*").stop();
    us.ok(&["mirror", "promote", "dr", "--force"]);
    for log in logs {
        put(&eu, log, log);
        put(&us, log, "new");
    }
    // It overwrites the lost records as soon as a rejoin lets it.
    let _runner = eu.run("dr", &us, &[]);
    let dir = us.path("lost");
    let rejoin = line("rejoin", &eu, &["--save-lost", dir.to_str().unwrap()]);
    fs::write(&dir, "not a folder").unwrap();
    us.fails(&rejoin, 1);
    assert_eq!(link(&us)["role"], "forced", "nothing is overwritten before it is saved");
    fs::remove_file(&dir).unwrap();
    // The kills come later and later, so on any machine some of them fall between its steps.
    let mut delay = Duration::from_millis(5);
    loop {
        let mut attempt = Guard(us.command(&rejoin).spawn().unwrap());
        thread::sleep(delay);
        if let Some(status) = attempt.0.try_wait().unwrap() {
            assert!(status.success(), "the rejoin can't be repeated");
            break;
        }
        delay = delay.mul_f64(1.2);
    }
    assert_eq!(saved_in(&dir), logs.join(" "));
    for log in logs {
        await_words(&eu, log, "kept new");
    }
    for site in [&us, &eu] {
        site.wait("a healthy link", |_| link(site)["attention"].is_null());
    }
    us.ok(&line("verify", &eu, &[]));
}

#[test]
fn a_mirror_follows_a_promoted_site_although_each_has_its_own_authority() {
    let [mut eu, us, asia] = ['a', 'b', 'c'].map(secured);
    put(&eu, "l", "a");
    us.mirror("dr", &eu, "l").stop();
    put(&eu, "l", "surplus");
    asia.mirror("far", &eu, "l").stop();
    eu.cluster.kill_node(1);
    us.ok(&["mirror", "promote", "dr", "--force"]);
    put(&us, "l", "b");

    assert_eq!(saving(&asia, "follow", "far", &us), "surplus");
    let _runner = asia.run("far", &us, &[]);
    await_words(&asia, "l", "a b");
    asia.ok(&["mirror", "verify", "far", "--from", &us.profile]);
}

#[test]
fn printed_commands_name_the_other_site_if_the_profile_does() {
    let (eu, us) = Site::pair();
    put(&eu, "l", "a");
    us.mirror("dr", &eu, "l").stop();
    let from = format!("--from {}", eu.profile);
    let both = us.path("both.toml");
    let own = fs::read_to_string(&us.profile).unwrap();
    fs::write(&both, format!("{own}other_sites = [{:?}]\n", eu.profile)).unwrap();
    let with_both = |args: &[&str]| {
        let mut command = us.command(args);
        command.env_remove("QUORATE_ENDPOINTS").env("QUORATE_PROFILE", &both);
        String::from_utf8(command.output().unwrap().stdout).unwrap()
    };
    has(&with_both(&["mirror", "promote", "dr", "--force"]), &from);
    let status = with_both(&["mirror", "status"]);
    let rejoin = command_in(&status, "quorate mirror rejoin", " --save-lost");
    has(rejoin, &from);
    us.paste_ok(rejoin);
    assert_eq!(link(&us)["role"], "source");
}
