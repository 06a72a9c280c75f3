//! Two ends of a connection accept each other, or don't, by their certificates.
#![allow(missing_docs)]

use std::{path::PathBuf, sync::Arc, time::Duration};

use quorate_tls::{
    CertificateDer, UnixTime,
    authority::{Authority, Issued, Wanted as Named},
    identity::Identity,
    material::{Files, Material},
    renewal::{Found, Renewal, Revocation},
    session::{self, Callers, Oldest, Protocol, Wanted},
    trust::Usage,
};
use rustls::{
    ClientConfig, ClientConnection, ServerConfig, ServerConnection, pki_types::pem::PemObject,
};
use tempfile::TempDir;
use uuid::Uuid;

const CLUSTER: Uuid = Uuid::from_u128(0x6a5f_0c44_93a1_4a5e_9d5a_0a2b_3c4d_5e6f);
const GRACE: Duration = Duration::from_secs(7 * 86_400);

struct Certificates {
    dir: TempDir,
    authority: Issued,
}

impl Certificates {
    fn new() -> Self {
        let authority = Authority::create(CLUSTER, 3650).unwrap();
        let this = Self { dir: TempDir::new().unwrap(), authority };
        this.write("ca.crt", &this.authority.certificate);
        this
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn write(&self, name: &str, text: impl AsRef<[u8]>) {
        std::fs::write(self.path(name), text).unwrap();
    }

    fn issue(&self, identity: Identity, addresses: &[&str]) -> Issued {
        let addresses = addresses.iter().map(|&address| address.to_owned()).collect();
        let authority = Authority::open(&self.authority).unwrap();
        authority.issue(&Named { identity, addresses, days: 30 }).unwrap()
    }

    fn files(&self, own: Option<&str>) -> Files {
        let own = own.map(|n| (self.path(&format!("{n}.crt")), self.path(&format!("{n}.key"))));
        Files { own, authorities: self.path("ca.crt"), ..Files::default() }
    }

    fn save(&self, name: &str, issued: &Issued) -> Files {
        self.write(&format!("{name}.crt"), &issued.certificate);
        self.write(&format!("{name}.key"), &issued.key);
        self.files(Some(name))
    }

    fn node(&self, id: u64, addresses: &[&str]) -> Material {
        let issued = self.issue(Identity::Node { cluster: CLUSTER, id }, addresses);
        load(&self.save(&format!("node{id}"), &issued)).unwrap()
    }

    fn client(&self, name: &str) -> Material {
        let issued = self.issue(Identity::client(CLUSTER, name).unwrap(), &[]);
        load(&self.save(name, &issued)).unwrap()
    }
}

fn load(files: &Files) -> Result<Material, String> {
    Material::load(files, UnixTime::now()).map_err(|why| why.to_string())
}

/// Lets both ends speak until they are done, or one refuses.
fn meet(client: ClientConfig, server: ServerConfig, host: &str) -> Result<(), rustls::Error> {
    let host = host.to_owned().try_into().unwrap();
    let mut client = ClientConnection::new(Arc::new(client), host).unwrap();
    let mut server = ServerConnection::new(Arc::new(server)).unwrap();
    for _ in 0..10 {
        let mut wire = Vec::new();
        while client.wants_write() {
            client.write_tls(&mut wire).unwrap();
        }
        let mut wire = wire.as_slice();
        while !wire.is_empty() {
            server.read_tls(&mut wire).unwrap();
            server.process_new_packets()?;
        }
        let mut wire = Vec::new();
        while server.wants_write() {
            server.write_tls(&mut wire).unwrap();
        }
        let mut wire = wire.as_slice();
        while !wire.is_empty() {
            client.read_tls(&mut wire).unwrap();
            client.process_new_packets()?;
        }
    }
    assert!(!client.is_handshaking() && !server.is_handshaking());
    Ok(())
}

fn call(
    client: &Material,
    wanted: Wanted,
    server: &Material,
    callers: Callers,
    host: &str,
) -> Result<(), rustls::Error> {
    let client = session::client(client, wanted, Protocol::Http2, Oldest::Tls13)?;
    meet(client, session::server(server, callers, Protocol::Http2, Oldest::Tls13)?, host)
}

fn node(id: u64) -> Wanted {
    Wanted::Node { cluster: CLUSTER, id, grace: GRACE }
}

#[test]
fn nodes_accept_the_node_they_wanted_and_no_other() {
    let all = Certificates::new();
    let (one, two) = (all.node(1, &["10.0.0.1"]), all.node(2, &[]));
    let peers = Callers::Peers(GRACE);
    call(&one, node(2), &two, peers, "10.0.0.9").expect("the address doesn't matter");
    call(&one, node(3), &two, peers, "10.0.0.9").expect_err("another node answers");
    call(&all.client("billing"), node(2), &two, Callers::MustShow, "a").expect("a client");
    let other = Certificates::new().node(1, &[]);
    call(&other, node(2), &two, peers, "10.0.0.9").expect_err("another authority");
    call(&load(&all.files(None)).unwrap(), node(2), &two, peers, "a").expect_err("no certificate");
}

#[test]
fn clients_need_no_certificate_unless_it_is_wanted() {
    let all = Certificates::new();
    let (server, nobody) = (all.node(1, &[]), load(&all.files(None)).unwrap());
    for (callers, accepted) in
        [(Callers::Anyone, true), (Callers::MayShow, true), (Callers::MustShow, false)]
    {
        let met = call(&nobody, Wanted::AnyNode, &server, callers, "localhost");
        assert_eq!(met.is_ok(), accepted, "{callers:?}: {met:?}");
    }
    // A client's certificate makes nobody a server.
    let client = all.client("billing");
    let met = call(&nobody, Wanted::AnyNode, &client, Callers::Anyone, "localhost");
    met.expect_err("a client answers");
}

#[test]
fn an_expired_peer_is_accepted_for_some_days() {
    use quorate_tls::trust::{Trust, Usage};
    use rustls::pki_types::{CertificateDer, pem::PemObject};
    let all = Certificates::new();
    let issued = all.issue(Identity::Node { cluster: CLUSTER, id: 1 }, &[]);
    let der = |text: &str| CertificateDer::from_pem_slice(text.as_bytes()).unwrap();
    let trust = Trust::new(&[der(&all.authority.certificate)], &[]).unwrap();
    let leaf = der(&issued.certificate);
    let verify = |days: u64, grace| {
        let at = UnixTime::since_unix_epoch(
            Duration::from_secs(UnixTime::now().as_secs()) + Duration::from_secs(days * 86_400),
        );
        trust.verify((&leaf, &[]), Usage::Client, at, grace).map(|accepted| accepted.expired)
    };
    assert_eq!(verify(29, GRACE), Ok(false));
    assert_eq!(verify(36, GRACE), Ok(true));
    for (days, grace) in [(38, GRACE), (31, Duration::ZERO)] {
        assert_eq!(verify(days, grace), Err(rustls::CertificateError::Expired.into()), "{days}");
    }
}

#[test]
fn a_node_starts_with_a_certificate_that_its_peers_still_accept() {
    let all = Certificates::new();
    let identity = Identity::Node { cluster: CLUSTER, id: 1 };
    let authority = Authority::open(&all.authority).unwrap();
    let expired = Named { identity: identity.clone(), addresses: Vec::new(), days: 0 };
    let files = all.save("node", &authority.issue(&expired).unwrap());
    // Valid until the end of this second.
    while load(&files).is_ok() {
        std::thread::yield_now();
    }
    assert!(Renewal::open(files.clone()).is_err());
    let own = Renewal::open_peer(files, GRACE).unwrap().current();
    assert_eq!(own.own.as_ref().unwrap().certificate.identity, Some(identity));
    let other = all.node(2, &[]);
    call(&own, node(2), &other, Callers::Peers(GRACE), "a").expect("it calls its peers");
    call(&other, node(1), &own, Callers::Peers(GRACE), "a").expect("they call it");
    call(&other, Wanted::AnyNode, &own, Callers::Anyone, "a").expect_err("a client is stricter");
    call(&own, node(2), &other, Callers::MustShow, "a").expect_err("and so is a port for clients");
}

/// The authority's list of these certificates.
fn revoke(all: &Certificates, revoked: &[&Material]) -> String {
    use rcgen::{
        CertificateRevocationListParams, Issuer, KeyIdMethod, KeyPair, RevokedCertParams,
        SerialNumber,
    };
    let now = time::OffsetDateTime::now_utc();
    let revoked = revoked.iter().map(|material| {
        let serial = &material.own.as_ref().unwrap().certificate.serial;
        let digit = |at| u8::from_str_radix(&serial[at..at + 2], 16).unwrap();
        let serial: Vec<u8> = (0..serial.len()).step_by(2).map(digit).collect();
        RevokedCertParams {
            serial_number: SerialNumber::from_slice(&serial),
            revocation_time: now,
            reason_code: None,
            invalidity_date: None,
        }
    });
    let list = CertificateRevocationListParams {
        this_update: now,
        next_update: now + time::Duration::days(1),
        crl_number: SerialNumber::from(1),
        issuing_distribution_point: None,
        revoked_certs: revoked.collect(),
        key_identifier_method: KeyIdMethod::Sha256,
    };
    let key = KeyPair::from_pem(&all.authority.key).unwrap();
    let issuer = Issuer::from_ca_cert_pem(&all.authority.certificate, key).unwrap();
    list.signed_by(&issuer).unwrap().pem().unwrap()
}

#[test]
fn a_revoked_certificate_is_refused_and_no_other() {
    let all = Certificates::new();
    let (billing, guest) = (all.client("billing"), all.client("guest"));
    let files = Files { revoked: Some(all.path("revoked.pem")), ..all.files(Some("node1")) };
    all.node(1, &[]);
    all.write("revoked.pem", revoke(&all, &[&guest]));
    let renewal = Renewal::open(files).unwrap();
    let meet = |client: &Material| {
        call(client, Wanted::AnyNode, &renewal.current(), Callers::MustShow, "a")
    };
    meet(&billing).expect("it is not on the list");
    meet(&guest).expect_err("it is revoked");
    all.write("revoked.pem", revoke(&all, &[&guest, &billing]));
    assert_eq!(renewal.look(), Found::New);
    meet(&billing).expect_err("it is revoked now");
}

#[test]
fn each_list_counts_for_its_own_authority_and_for_open_connections() {
    let (old, new) = (Certificates::new(), Certificates::new());
    let (ann, bob, eve) = (old.client("ann"), old.client("bob"), new.client("eve"));
    old.node(1, &[]);
    old.write("ca.crt", format!("{}{}", new.authority.certificate, old.authority.certificate));
    // The new authority has the old one's name, and lists a number of the old one's.
    let mut lists = revoke(&new, &[&ann]) + &revoke(&old, &[]);
    old.write("revoked.pem", &lists);
    let files = Files { revoked: Some(old.path("revoked.pem")), ..old.files(Some("node1")) };
    let renewal = Arc::new(Renewal::open(files).unwrap());
    let mut open = [(&old, "ann"), (&old, "bob"), (&new, "eve")].map(|(of, name)| {
        let chain = CertificateDer::from_pem_file(of.path(&format!("{name}.crt"))).unwrap();
        ([chain], Revocation::new(renewal.clone()))
    });
    let mut revoked =
        || open.each_mut().map(|(chain, check)| check.is_revoked(chain, Usage::Client));
    assert_eq!(revoked(), [false; 3]);
    lists += &(revoke(&old, &[&bob]) + &revoke(&new, &[&eve]));
    old.write("revoked.pem", lists);
    assert_eq!(renewal.look(), Found::New);
    assert_eq!(revoked(), [false, true, true]);
    call(&ann, Wanted::AnyNode, &renewal.current(), Callers::MustShow, "a")
        .expect("ann is not revoked");
}

#[test]
fn open_connections_end_with_their_authority_or_when_their_certificate_is_named() {
    let old = Certificates::new();
    let new = Certificates::new();
    old.client("ann");
    new.client("bob");
    let eve = new.client("eve").own.unwrap().certificate.id;
    let both = format!("{}{}", old.authority.certificate, new.authority.certificate);
    new.write("ca.crt", &both);
    new.write("clients.crt", &both);
    let files = Files { client_authorities: Some(new.path("clients.crt")), ..new.files(None) };
    let renewal = Arc::new(Renewal::open(files).unwrap());
    let mut open = [(&old, "ann"), (&new, "bob"), (&new, "eve")].map(|(of, name)| {
        let chain = CertificateDer::from_pem_file(of.path(&format!("{name}.crt"))).unwrap();
        ([chain], Revocation::new(renewal.clone()))
    });
    let mut revoked =
        || open.each_mut().map(|(chain, check)| check.is_revoked(chain, Usage::Client));
    renewal.set_revoked([eve].into());
    assert_eq!(revoked(), [false, false, true]);
    for file in ["clients.crt", "ca.crt"] {
        new.write(file, &new.authority.certificate);
        assert_eq!(renewal.look(), Found::New);
        assert_eq!(revoked(), [true, false, true], "after a change of {file}");
    }
}

/// A certificate for `localhost` from the same authority, with other contents.
fn custom(all: &Certificates, change: impl FnOnce(&mut rcgen::CertificateParams)) -> Issued {
    let key = rcgen::KeyPair::from_pem(&all.authority.key).unwrap();
    let issuer = rcgen::Issuer::from_ca_cert_pem(&all.authority.certificate, key).unwrap();
    let mut params = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap();
    change(&mut params);
    let key = rcgen::KeyPair::generate().unwrap();
    Issued { certificate: params.signed_by(&key, &issuer).unwrap().pem(), key: key.serialize_pem() }
}

#[test]
fn a_renewal_has_to_do_the_job_and_is_taken_when_it_is_valid() {
    use rcgen::ExtendedKeyUsagePurpose::{CodeSigning, ServerAuth};
    let all = Certificates::new();
    let renewal = Renewal::open(all.save("own", &custom(&all, |_| {}))).unwrap();
    let renewal = renewal.for_job(Box::new(|own| own.unfit_for.map(|usage| format!("{usage:?}"))));
    let first = renewal.current();
    assert_eq!(first.own.as_ref().unwrap().ends, first.authorities[0].not_after, "it ends first");
    for (usage, why) in [(ServerAuth, "Client"), (CodeSigning, "refused: its extended key usage")] {
        all.save("own", &custom(&all, |params| params.extended_key_usages = vec![usage]));
        assert!(matches!(renewal.look(), Found::Unusable(found) if found.problem.contains(why)));
    }
    let soon = time::OffsetDateTime::now_utc() + time::Duration::seconds(3);
    all.save("own", &custom(&all, |params| params.not_before = soon));
    assert!(
        matches!(renewal.look(), Found::Unusable(why) if why.problem.contains("not valid yet"))
    );
    std::thread::sleep(Duration::from_secs(3));
    assert_eq!((renewal.look(), renewal.refused()), (Found::New, None));
}

#[test]
fn a_token_file_may_be_of_another_system() {
    let all = Certificates::new();
    for saved in [&b"\xef\xbb\xbfab"[..], b"\xff\xfea\0b\0", b"\xfe\xff\0a\0b"] {
        all.write("token", saved);
        assert_eq!(quorate_tls::material::plain_text(&all.path("token")).unwrap(), "ab");
    }
    for (saved, why) in [(&b"a\0b\0"[..], "without a byte order mark"), (b"a\xe9", "not UTF-8")] {
        all.write("token", saved);
        let error = quorate_tls::material::plain_text(&all.path("token")).unwrap_err();
        assert!(error.to_string().contains(why), "{error}");
    }
}

#[test]
fn files_as_people_save_them() {
    let all = Certificates::new();
    let node = Identity::Node { cluster: CLUSTER, id: 1 };
    let issued = all.issue(node.clone(), &["localhost"]);
    let files = all.save("node", &issued);
    // Line ends and byte order marks of other systems, text around the blocks, both in one file.
    let windows = issued.certificate.replace('\n', "\r\n");
    let wide = |text: &str| -> Vec<u8> {
        [0xfeff].into_iter().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect()
    };
    for text in [
        windows.clone().into_bytes(),
        format!("\u{feff}{windows}").into_bytes(),
        wide(&windows),
        format!("{}{}", issued.key, issued.certificate).into_bytes(),
        format!("subject=node 1\n{}", issued.certificate).into_bytes(),
    ] {
        all.write("node.crt", &text);
        assert_eq!(load(&files).unwrap().own.unwrap().certificate.identity, Some(node.clone()));
    }
    let other = all.issue(node, &[]);
    let encrypted =
        "-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n";
    for (name, text, wanted) in [
        ("node.key", other.key.as_str(), "not the key of the certificate"),
        ("node.key", encrypted, "passphrase"),
        ("node.key", issued.certificate.as_str(), "BEGIN PRIVATE KEY"),
        ("node.crt", issued.key.as_str(), "another file's content"),
        ("node.crt", "0\u{1}", "DER"),
        ("node.crt", "", "not a PEM file"),
        ("ca.crt", issued.certificate.as_str(), "not a CA certificate"),
    ] {
        let before = std::fs::read(all.path(name)).unwrap();
        all.write(name, text);
        let why = load(&files).unwrap_err();
        assert!(why.contains(wanted) && why.contains(name), "{why}");
        all.write(name, before);
    }
    assert!(load(&files).is_ok(), "as it was");
    let much_later = Duration::from_secs(UnixTime::now().as_secs() + 20_000 * 86_400);
    let expired = Material::load(&files, UnixTime::since_unix_epoch(much_later)).map(drop);
    assert!(expired.unwrap_err().to_string().contains("quorate cert renew"));
    // Issued by somebody else.
    all.write("ca.crt", Authority::create(CLUSTER, 9).unwrap().certificate);
    assert!(load(&files).unwrap_err().contains("would be refused"));
}

#[test]
fn new_certificates_are_taken_as_a_whole_or_not_at_all() {
    let all = Certificates::new();
    let named = |id| Identity::Node { cluster: CLUSTER, id };
    let (old, new) = (all.issue(named(1), &[]), all.issue(named(2), &[]));
    let renewal = Renewal::open(all.save("node", &old)).unwrap();
    let serves = || renewal.current().own.as_ref().unwrap().certificate.identity.clone();
    assert_eq!(renewal.look(), Found::Nothing);
    all.write("node.crt", &new.certificate);
    assert!(matches!(renewal.look(), Found::Unusable(_)), "the key is still the old one");
    assert_eq!((renewal.look(), serves()), (Found::Nothing, Some(named(1))), "reported once");
    assert!(matches!(renewal.look_again(), Found::Unusable(_)), "somebody waits for an answer");
    all.write("node.key", &new.key);
    assert_eq!((renewal.look(), serves()), (Found::New, Some(named(2))));
    std::fs::remove_file(all.path("node.key")).unwrap();
    assert!(matches!(renewal.look(), Found::Unusable(_)));
    assert_eq!((renewal.look(), serves()), (Found::Nothing, Some(named(2))));
}

#[test]
fn the_key_of_a_request_never_leaves_its_owner() {
    let all = Certificates::new();
    let request = quorate_tls::authority::request().unwrap();
    let wanted = Named {
        identity: Identity::Node { cluster: CLUSTER, id: 7 },
        addresses: vec!["node7.example".to_owned()],
        days: 1,
    };
    let authority = Authority::open(&all.authority).unwrap();
    let certificate = authority.sign(&request.certificate, &wanted).unwrap();
    let files = all.save("node7", &Issued { certificate, key: request.key });
    assert_eq!(load(&files).unwrap().own.unwrap().certificate.identity, Some(wanted.identity));
}

#[test]
fn a_server_refuses_an_expired_certificate_and_learns_of_it_only_from_a_trusted_authority() {
    let all = Certificates::new();
    let server = all.node(1, &[]);
    let now = time::OffsetDateTime::now_utc();
    let yesterday = now - time::Duration::days(1);
    let before = Duration::from_secs(UnixTime::now().as_secs() - 2 * 86_400);
    let stranger = Certificates::new();
    stranger
        .write("both.crt", [&all, &stranger].map(|it| it.authority.certificate.as_str()).concat());
    let oldest = Oldest::Tls13;
    for (issuer, is_witnessed) in [(&all, true), (&stranger, false)] {
        let issued = custom(issuer, |params| params.not_after = yesterday);
        let files = Files { authorities: stranger.path("both.crt"), ..issuer.save("own", &issued) };
        let own = Material::load(&files, UnixTime::since_unix_epoch(before)).unwrap();
        let client = session::client(&own, Wanted::AnyNode, Protocol::Http2, oldest).unwrap();
        let (config, witness) =
            session::witnessed_server(&server, Callers::MayShow, Protocol::Http2, oldest).unwrap();
        let refusal = meet(client, config, "a").expect_err("it has expired");
        assert_eq!(refusal, rustls::CertificateError::Expired.into());
        assert_eq!((witness.expired().is_some(), witness.accepted()), (is_witnessed, None));
    }
}
