//! From the options to the listeners. A named listener inherits the default one's security, and is
//! weaker only where its own options say so.

use std::{net::SocketAddr, path::PathBuf};

use quorate_kit::{exit::Failure, options::Global, service::Admission};
use quorate_tls::material::Files;

use super::{LoginRule, MAX_NAMED_LISTENERS};
use crate::{args::KafkaArgs, brokers::Address};

/// A listener whose options are complete and safe.
#[derive(Clone, Debug)]
pub(crate) struct Planned {
    /// `None` for the default listener.
    pub name: Option<String>,
    pub bind: SocketAddr,
    /// `None`: the address that is bound.
    pub advertise: Option<Address>,
    pub login: LoginRule,
    /// The gateway's options, as they apply to this listener.
    pub admission: Admission,
    /// `None` without TLS.
    pub files: Option<Files>,
}

impl Planned {
    /// How messages name it.
    fn description(&self) -> String {
        match &self.name {
            Some(name) => format!("the listener {name}"),
            None => "--kafka".to_owned(),
        }
    }
}

/// All listeners. The first is the default one, at `address`.
pub(crate) fn plan(
    address: SocketAddr,
    args: &KafkaArgs,
    admission: Admission,
    global: &Global,
) -> Result<Vec<Planned>, Failure> {
    if args.kafka_listeners.len() > MAX_NAMED_LISTENERS {
        let limit = format!("--kafka-listener can be given at most {MAX_NAMED_LISTENERS} times");
        return Err(Failure::usage(limit));
    }
    let certificate = args.kafka_certificate.clone().zip(args.kafka_key.clone());
    let default = Planned {
        name: None,
        bind: address,
        advertise: args.advertise.clone(),
        login: if admission.require_token { LoginRule::Required } else { LoginRule::Optional },
        admission,
        files: certificate.map(|own| files(own, None, "--kafka-ca", args, global)).transpose()?,
    };
    check_security(&default, global)?;
    let mut all = vec![default.clone()];
    for named in &args.kafka_listeners {
        let files = match named.certificate.clone() {
            Some(own) => Some(files(own, named.ca.clone(), "ca=FILE", args, global)?),
            None => default.files.clone().filter(|_| !named.is_tls_off),
        };
        // The option alone may have been meant for the network of the default listener.
        let share_credentials =
            admission.share_credentials && named.login == Some(LoginRule::Optional);
        let planned = Planned {
            name: Some(named.name.clone()),
            bind: named.bind,
            advertise: named.advertise.clone(),
            login: named.login.unwrap_or(default.login),
            admission: Admission { share_credentials, ..admission },
            files,
        };
        check_security(&planned, global)?;
        all.iter().try_for_each(|earlier| check_distinct(earlier, &planned, &named.name))?;
        all.push(planned);
    }
    if args.kafka_crl.is_some() && all.iter().all(|planned| planned.files.is_none()) {
        return Err(Failure::usage("--kafka-crl has no effect, because no listener uses TLS")
            .advise("add --kafka-certificate and --kafka-key"));
    }
    Ok(all)
}

/// `option` is the one with which the operator can name the certificate's `issuer`.
fn files(
    own: (PathBuf, PathBuf),
    issuer: Option<PathBuf>,
    option: &str,
    args: &KafkaArgs,
    global: &Global,
) -> Result<Files, Failure> {
    let authorities = issuer.or_else(|| args.kafka_ca.clone()).or_else(|| global.ca.clone());
    let authorities = authorities.ok_or_else(|| {
        Failure::usage(format!("the authority that issued {} is not known", own.0.display()))
            .advise(format!("name its file with {option}"))
    })?;
    let client_authorities = global.ca.clone();
    let revoked = args.kafka_crl.clone();
    Ok(Files { own: Some(own), authorities, client_authorities, revoked })
}

fn check_security(planned: &Planned, global: &Global) -> Result<(), Failure> {
    let Planned { bind, admission, .. } = planned;
    let has_tls = planned.files.is_some();
    let (problem, advice) = match planned.login {
        LoginRule::Optional if admission.require_token => (
            "has login=optional, but --require-token applies to all listeners",
            "leave out --require-token, and give login=required to the listeners that need it",
        ),
        LoginRule::Required if !admission.accepts_tokens(bind.ip(), has_tls) => (
            "needs a login but has no TLS, so tokens would cross the network in plaintext",
            "give it a certificate, such as --kafka-certificate, or add --allow-plaintext-tokens \
             if a proxy terminates TLS",
        ),
        LoginRule::Certificate if !has_tls => (
            "has login=certificate, which needs TLS",
            "give it certificate=FILE,key=FILE, or let it inherit --kafka-certificate",
        ),
        LoginRule::Certificate if global.ca.is_none() => (
            "has login=certificate, but the authority of the clients' certificates is not known",
            "name the cluster's authority with --ca",
        ),
        _ => return Ok(()),
    };
    Err(Failure::usage(format!("{} {problem}", planned.description())).advise(advice))
}

/// Two listeners may advertise the same address, because a name can lead to another port in each network.
fn check_distinct(earlier: &Planned, later: &Planned, name: &str) -> Result<(), Failure> {
    let problem = if earlier.name == later.name {
        "is given twice".to_owned()
    } else if overlap(earlier.bind, later.bind) {
        format!("needs another port than {}", earlier.description())
    } else {
        return Ok(());
    };
    Err(Failure::usage(format!("the listener {name} {problem}")))
}

/// The system would report this only when the second socket listens, after the gateway has become a broker.
fn overlap(first: SocketAddr, second: SocketAddr) -> bool {
    // `[::]` serves IPv4 too.
    let covers = |wide: SocketAddr, other: SocketAddr| {
        wide.ip() == other.ip()
            || (wide.ip().is_unspecified() && (wide.is_ipv6() || other.is_ipv4()))
    };
    let is_same_port = first.port() != 0 && first.port() == second.port();
    is_same_port && (covers(first, second) || covers(second, first))
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    #[derive(clap::Parser)]
    struct Cli {
        #[command(flatten)]
        global: Global,
        #[command(flatten)]
        args: KafkaArgs,
        #[command(flatten)]
        admission: Admission,
    }

    /// `TLS` stands for the default listener's certificate, and `+` for `--kafka-listener`.
    fn planned(options: &str) -> Result<Vec<Planned>, Failure> {
        let options = options.replace("TLS", "--kafka-certificate default --kafka-key k --ca ca");
        let line = format!("gateway --kafka 127.0.0.1:9092 {options}");
        let line = line.replace('+', "--kafka-listener=");
        let cli = Cli::try_parse_from(line.split_whitespace()).expect("a valid line");
        let Cli { global, args, admission } = cli;
        plan(args.address.expect("it is given"), &args, admission, &global)
    }

    #[test]
    fn a_listener_lends_the_gateways_credentials_only_if_its_options_say_so() {
        for (options, lends) in [
            ("+a=127.0.0.1:1", [false, false]),
            ("+a=127.0.0.1:1,login=optional", [false, false]),
            ("--share-credentials +a=127.0.0.1:1", [true, false]),
            ("--share-credentials +a=0.0.0.0:1,login=optional", [true, true]),
        ] {
            let all = planned(&format!("--token-file t {options}")).expect(options);
            let found: Vec<bool> = all.iter().map(|it| it.admission.share_credentials).collect();
            assert_eq!(found, lends, "{options}");
        }
    }

    #[test]
    fn a_named_listener_is_as_strict_as_the_default_one_unless_it_says_otherwise() {
        use LoginRule::{Certificate, Optional, Required};
        for (options, login, certificate) in [
            ("+a=0.0.0.0:1", Optional, None),
            ("--token-file t +a=127.0.0.1:1", Optional, None),
            ("--token-file t --share-credentials +a=0.0.0.0:1,login=optional", Optional, None),
            ("TLS +a=0.0.0.0:1", Optional, Some("default")),
            ("TLS --require-token +a=0.0.0.0:1", Required, Some("default")),
            ("TLS --require-token +a=127.0.0.1:1,tls=off", Required, None),
            ("TLS --require-token +a=0.0.0.0:1,login=certificate", Certificate, Some("default")),
            ("TLS +a=0.0.0.0:1,certificate=own,key=k", Optional, Some("own")),
            ("+a=0.0.0.0:1,login=required,certificate=own,key=k,ca=c", Required, Some("own")),
            ("--require-token --allow-plaintext-tokens +a=0.0.0.0:1", Required, None),
            ("+a=127.0.0.2:9092", Optional, None),
            ("--advertise gateway:9092 +a=0.0.0.0:1,advertise=gateway:9092", Optional, None),
        ] {
            let named = planned(options).expect(options).swap_remove(1);
            let file = named.files.and_then(|files| files.own).map(|(file, _)| file);
            assert_eq!((named.login, file), (login, certificate.map(PathBuf::from)), "{options}");
        }
    }

    #[test]
    fn clients_of_every_listener_are_verified_against_the_cluster_and_its_revocations() {
        let all = planned("--ca ca --kafka-crl crl +a=0.0.0.0:1,certificate=c,key=k,ca=public");
        let files = all.unwrap().swap_remove(1).files.unwrap();
        assert_eq!(files.authorities, PathBuf::from("public"));
        assert_eq!(files.client_authorities, Some("ca".into()));
        assert_eq!(files.revoked, Some("crl".into()));
    }

    #[test]
    fn unsafe_and_contradictory_listeners_are_refused() {
        let nine: String = (1..=9).map(|n| format!("+a{n}=127.0.0.1:{n} ")).collect();
        for (options, reason) in [
            ("--require-token +a=127.0.0.1:1,login=optional", "applies to all listeners"),
            ("--require-token +a=0.0.0.0:1", "in plaintext"),
            ("TLS --require-token +a=0.0.0.0:1,tls=off", "in plaintext"),
            ("--ca ca +a=127.0.0.1:1,login=certificate", "needs TLS"),
            ("+a=0.0.0.0:1,login=certificate,certificate=c,key=k,ca=a", "clients' certificates"),
            ("+a=0.0.0.0:1,certificate=c,key=k", "the authority that issued c"),
            ("--kafka-crl crl +a=127.0.0.1:1", "no listener uses TLS"),
            ("+a=127.0.0.1:1 +A=127.0.0.1:2", "given twice"),
            ("+a=[::]:9092", "another port than --kafka"),
            ("+a=0.0.0.0:1 +b=127.0.0.1:1", "another port than the listener a"),
            (nine.as_str(), "at most 8"),
        ] {
            let refusal = planned(options).expect_err(options);
            assert!(refusal.what.contains(reason), "{options}: {refusal:?}");
        }
    }
}
