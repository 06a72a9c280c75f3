//! Logins as people write them: `ISSUER:CLAIM=VALUE`.
//!
//! An issuer's URL and a claim's name may both contain colons. So the part before `=` is never split,
//! but compared with what the cluster has.

use std::{fmt, str::FromStr};

use quorate_client::Principal;
use quorate_proto::admin::v1::{Issuer, Login};

use crate::exit::Failure;

/// A login whose issuer is not looked up yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginText {
    /// `ISSUER:CLAIM`, with the issuer's name or its URL.
    source: String,
    value: String,
}

impl FromStr for LoginText {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        const FORM: &str =
            "use ISSUER:CLAIM=VALUE, such as k8s:sub=system:serviceaccount:shop:billing";
        if text.contains(char::is_control) {
            return Err(
                "a login can't contain a line break or another control character".to_owned()
            );
        }
        let (source, value) = text.split_once('=').ok_or(FORM)?;
        let has_both = source.split_once(':').is_some_and(|(a, b)| !a.is_empty() && !b.is_empty());
        if !has_both || source.contains(char::is_whitespace) {
            return Err(FORM.to_owned());
        }
        if value.is_empty() {
            return Err("the claim's value has to follow the '='".to_owned());
        }
        Ok(Self { source: source.to_owned(), value: value.to_owned() })
    }
}

impl fmt::Display for LoginText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.source, self.value)
    }
}

impl LoginText {
    /// With the issuer's name if it is among `issuers`, and otherwise with its URL.
    #[must_use]
    pub fn of(login: &Login, issuers: &[Issuer]) -> Self {
        let known = issuers.iter().find(|issuer| issuer.url == login.issuer);
        let issuer = known.map_or(&login.issuer, |issuer| &issuer.name);
        Self { source: format!("{issuer}:{}", login.claim), value: login.value.clone() }
    }

    /// The principal's login that this names. Its issuer need not be configured any more.
    #[must_use]
    pub fn find<'a>(&self, principal: &'a Principal, issuers: &[Issuer]) -> Option<&'a Login> {
        principal.logins.iter().find(|login| self.names(login, issuers))
    }

    fn names(&self, login: &Login, issuers: &[Issuer]) -> bool {
        *self == Self::of(login, issuers) || *self == Self::of(login, &[])
    }

    /// The login that this names at a node with these issuers.
    ///
    /// # Errors
    /// The node would never match it, or can't store it.
    pub fn resolve(&self, issuers: &[Issuer]) -> Result<Login, Failure> {
        let mut possible = Vec::new();
        for issuer in issuers {
            possible.extend(issuer.claims.iter().map(|claim| Login {
                issuer: issuer.url.clone(),
                claim: claim.clone(),
                value: self.value.clone(),
            }));
        }
        if let Some(login) = possible.iter().find(|login| self.names(login, issuers)) {
            login.check().map_err(|why| Failure::refused(format!("{why}; nothing was changed")))?;
            return Ok(login.clone());
        }
        let sources: Vec<_> = possible.iter().map(|it| Self::of(it, issuers).source).collect();
        let known = if sources.is_empty() { "none".to_owned() } else { sources.join(", ") };
        let what = format!("the nodes have no issuer and claim {}; they have {known}", self.source);
        Err(Failure::refused(what).advise(
            "add the issuer and its claims to auth.issuers on every node (docs/operating/logins.md)",
        ))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_login_that_lacks_a_part_is_refused() {
        for (text, expected) in [
            ("", "ISSUER:CLAIM=VALUE"),
            ("system:serviceaccount:shop:billing", "ISSUER:CLAIM=VALUE"),
            ("sub=ann", "ISSUER:CLAIM=VALUE"),
            (":sub=ann", "ISSUER:CLAIM=VALUE"),
            ("k8s:=ann", "ISSUER:CLAIM=VALUE"),
            ("k8s:sub = ann", "ISSUER:CLAIM=VALUE"),
            ("k8s:sub=", "has to follow"),
            ("k8s:sub=ann\r", "line break"),
        ] {
            let message = text.parse::<LoginText>().unwrap_err();
            assert!(message.contains(expected), "{text:?}: {message}");
        }
    }

    proptest! {
        #[test]
        fn a_login_is_found_by_its_issuers_name_or_url(
            name in "[a-z0-9._-]{1,8}",
            url in "https://[a-z]{1,5}(:8443)?(/[a-z:]{0,5})?",
            claim in "[a-z:/.]{1,12}",
            value in "[a-z:=, é*]{1,20}",
        ) {
            let login = Login { issuer: url.clone(), claim: claim.clone(), value };
            let issuers = [Issuer { name, url, claims: vec![claim], ..Issuer::default() }];
            let mut principal = Principal::default();
            principal.add_login(login.clone(), Login::NEVER_EXPIRES);
            for known in [&issuers[..], &[]] {
                let text: LoginText = LoginText::of(&login, known).to_string().parse().unwrap();
                prop_assert_eq!(text.resolve(&issuers).ok(), Some(login.clone()));
                prop_assert_eq!(text.find(&principal, known), Some(&login));
                prop_assert!(text.resolve(&[]).is_err());
            }
            prop_assert_eq!(Login::from_label(&login.label()), Some(login));
        }

        #[test]
        fn any_text_is_refused_or_reads_back(text in "[a:= \n]{0,8}|.{0,30}") {
            if let Ok(login) = text.parse::<LoginText>() {
                prop_assert_eq!(login.to_string(), text);
            }
        }
    }
}
