//! `quorate cert check` and `renew` read the revocation lists next to a certificate.
//!
//! `listed/` has an authority and two of its certificates, without keys, and a list that OpenSSL has
//! made. It revokes `client-lost.pem`.

use std::{fs, path::Path};

use crate::cluster::{program, text};

#[test]
fn a_certificate_on_a_list_is_reported_and_not_renewed() {
    let dir = tempfile::tempdir().unwrap();
    let stored = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cli/credentials/listed");
    for name in ["ca.pem", "client-kept.pem", "client-lost.pem", "revoked.crl"] {
        fs::copy(stored.join(name), dir.path().join(name)).unwrap();
    }
    let fails = |command: &str, file: &str| {
        let words: Vec<&str> =
            ["cert"].into_iter().chain(command.split(' ')).chain([file]).collect();
        let mut cert = program("", &words);
        cert.env_remove("QUORATE_ENDPOINTS");
        let output = cert.current_dir(dir.path()).output().unwrap();
        assert_eq!(output.status.code(), Some(1), "{output:?}");
        text(&output.stdout) + &text(&output.stderr)
    };
    for command in ["check", "renew --force"] {
        let lost = fails(command, "client-lost.pem");
        assert!(lost.contains("is revoked in ./revoked.crl"), "{lost}");
        // This one lacks only a key.
        let kept = fails(command, "client-kept.pem");
        assert!(kept.contains(".key") && !kept.contains("revoked in"), "{kept}");
    }

    fs::write(dir.path().join("other.crl"), "no list").unwrap();
    let damaged = fails("renew", "client-kept.pem");
    assert!(damaged.contains("can't read the revocation list ./other.crl"), "{damaged}");
}
