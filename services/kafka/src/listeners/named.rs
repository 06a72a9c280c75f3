//! The value of `--kafka-listener`: `NAME=IP:PORT`, and then options, all separated by commas.

use std::{net::SocketAddr, path::PathBuf, str::FromStr};

use super::{LoginRule, MAX_NAME_BYTES};
use crate::{args::socket_address, brokers::Address};

const FORM: &str = "expected NAME=IP:PORT and then options, separated by commas, such as \
                    outside=0.0.0.0:9094,advertise=kafka1.example:9094";

const OPTIONS: &str = "the options are advertise=HOST:PORT, login=required, login=certificate, \
                       login=optional, certificate=FILE, key=FILE, ca=FILE and tls=off";

/// A listener as the operator has written it. What is `None` is inherited.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NamedListener {
    /// In lower case.
    pub name: String,
    pub bind: SocketAddr,
    pub advertise: Option<Address>,
    pub login: Option<LoginRule>,
    /// The certificate and its key.
    pub certificate: Option<(PathBuf, PathBuf)>,
    pub ca: Option<PathBuf>,
    pub is_tls_off: bool,
}

impl FromStr for NamedListener {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut parts = text.split(',').map(str::trim);
        let (name, bind) = parts.next().and_then(|first| first.split_once('=')).ok_or(FORM)?;
        let bind = socket_address(bind).ok_or(FORM)?;
        let name = parse_name(name)?;
        let mut advertise = None;
        let mut login = None;
        let mut certificate = None;
        let mut key = None;
        let mut ca = None;
        let mut tls_off = None;
        for part in parts {
            let unknown = || format!("{part:?} is not an option; {OPTIONS}");
            let (option, value) = part.split_once('=').ok_or_else(unknown)?;
            let is_repeated = match (option, value) {
                (_, "") => return Err(format!("{part:?} has no value")),
                ("advertise", _) => {
                    let address = value.parse().map_err(|why| format!("advertise: {why}"))?;
                    advertise.replace(address).is_some()
                }
                ("login", "required") => login.replace(LoginRule::Required).is_some(),
                ("login", "certificate") => login.replace(LoginRule::Certificate).is_some(),
                ("login", "optional") => login.replace(LoginRule::Optional).is_some(),
                ("certificate", _) => certificate.replace(PathBuf::from(value)).is_some(),
                ("key", _) => key.replace(PathBuf::from(value)).is_some(),
                ("ca", _) => ca.replace(PathBuf::from(value)).is_some(),
                ("tls", "off") => tls_off.replace(()).is_some(),
                _ => return Err(unknown()),
            };
            if is_repeated {
                return Err(format!("{option}= is given twice"));
            }
        }
        if certificate.is_some() != key.is_some() {
            return Err("certificate= and key= need each other".to_owned());
        }
        if ca.is_some() && certificate.is_none() {
            return Err("ca= names the issuer of certificate=, which is missing".to_owned());
        }
        let is_tls_off = tls_off.is_some();
        if is_tls_off && certificate.is_some() {
            return Err("tls=off contradicts certificate=".to_owned());
        }
        let certificate = certificate.zip(key);
        Ok(Self { name, bind, advertise, login, certificate, ca, is_tls_off })
    }
}

/// Kafka's users write the names of listeners in capitals, and its brokers ignore the case.
fn parse_name(text: &str) -> Result<String, String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    if (1..=MAX_NAME_BYTES).contains(&text.len()) && text.bytes().all(is_allowed) {
        return Ok(text.to_ascii_lowercase());
    }
    Err(format!("a listener's name has 1 to {MAX_NAME_BYTES} letters, digits, - and _"))
}

#[cfg(test)]
mod tests {
    use proptest::{option, prelude::*, sample::select};

    use super::*;

    #[test]
    fn mistakes_are_named() {
        for (text, reason) in [
            ("", "expected NAME=IP:PORT"),
            ("0.0.0.0:9094", "expected NAME=IP:PORT"),
            ("OUTSIDE://0.0.0.0:9094", "expected NAME=IP:PORT"),
            ("a=kafka.example:9094", "expected NAME=IP:PORT"),
            ("a.b=127.0.0.1:1", "letters, digits"),
            ("=127.0.0.1:1", "letters, digits"),
            ("a=127.0.0.1:1,", "is not an option"),
            ("a=127.0.0.1:1,b=127.0.0.1:2", "is not an option"),
            ("a=127.0.0.1:1,login=none", "login=optional"),
            ("a=127.0.0.1:1,login=required,login=optional", "given twice"),
            ("a=127.0.0.1:1,advertise=0.0.0.0:1", "advertise: clients can't connect"),
            ("a=127.0.0.1:1,certificate=,key=k", "has no value"),
            ("a=127.0.0.1:1,certificate=c", "need each other"),
            ("a=127.0.0.1:1,key=k", "need each other"),
            ("a=127.0.0.1:1,ca=a", "which is missing"),
            ("a=127.0.0.1:1,tls=off,certificate=c,key=k", "contradicts"),
        ] {
            let refusal = text.parse::<NamedListener>().expect_err(text);
            assert!(refusal.contains(reason), "{text}: {refusal}");
        }
    }

    const LOGINS: &[(&str, LoginRule)] = &[
        ("required", LoginRule::Required),
        ("certificate", LoginRule::Certificate),
        ("optional", LoginRule::Optional),
    ];

    proptest! {
        #[test]
        fn options_mean_the_same_in_any_order(
            name in "[a-zA-Z0-9_-]{1,32}",
            bind in select(vec!["0.0.0.0:9094", "[::1]:1"]),
            advertise in option::of(select(vec!["kafka-1.example:9094", "[2001:db8::1]:1"])),
            login in option::of(select(LOGINS)),
            file in option::of("/[a-zé=: ]{0,8}x"),
            rotation in 0..5_usize,
        ) {
            let mut parts = Vec::new();
            parts.extend(advertise.map(|address| format!("advertise={address}")));
            parts.extend(login.map(|(word, _)| format!("login={word}")));
            match &file {
                Some(file) => parts.extend(["certificate", "key", "ca"].map(|it| format!("{it}={file}.{it}"))),
                None => parts.push("tls=off".to_owned()),
            }
            let rotation = rotation % parts.len();
            parts.rotate_left(rotation);
            let path = |ending: &str| file.as_ref().map(|file| PathBuf::from(format!("{file}.{ending}")));
            let expected = NamedListener {
                name: name.to_lowercase(),
                bind: bind.parse().unwrap(),
                advertise: advertise.map(|address| address.parse().unwrap()),
                login: login.map(|(_, rule)| rule),
                certificate: path("certificate").zip(path("key")),
                ca: path("ca"),
                is_tls_off: file.is_none(),
            };
            let parsed = format!("{name}={bind},{}", parts.join(",")).parse::<NamedListener>();
            prop_assert_eq!(parsed, Ok(expected));
        }

        /// An option that was dropped or overridden could be one about security.
        #[test]
        fn every_part_of_an_accepted_text_has_an_effect(
            parts in prop::collection::vec("(login|tls|ca|key|certificate|é|)=?(off|required|optional|x|)", 0..5),
        ) {
            let text = format!("a=127.0.0.1:1{}", parts.iter().map(|part| format!(",{part}")).collect::<String>());
            if let Ok(it) = text.parse::<NamedListener>() {
                let has_files = it.certificate.is_some();
                let effects = [it.login.is_some(), it.is_tls_off, it.ca.is_some(), has_files, has_files];
                prop_assert_eq!(effects.into_iter().filter(|is_set| *is_set).count(), parts.len());
            }
        }
    }
}
