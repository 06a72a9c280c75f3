//! Entity tags of rows, and the conditions `If-Match` and `If-None-Match` (RFC 9110, section 13.1).

use std::{fmt, str::FromStr};

use axum::http::HeaderValue;
use quorate_client::table::{Expect, RowVersion};

use crate::{
    call::Call,
    names::{IF_MATCH, IF_NONE_MATCH},
    problem::Problem,
};

/// A row's version in quotes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ETag(pub RowVersion);

impl ETag {
    fn matches(self, Self(row): Self) -> bool {
        let own = self.0;
        let is_elsewhere = own.partition.zip(row.partition).is_some_and(|(own, its)| own != its);
        own.incarnation == row.incarnation && own.offset == row.offset && !is_elsewhere
    }
}

impl fmt::Display for ETag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", self.0)
    }
}

impl From<ETag> for HeaderValue {
    fn from(tag: ETag) -> Self {
        Self::from_str(&tag.to_string()).expect("it is digits in quotes")
    }
}

impl FromStr for ETag {
    type Err = &'static str;

    /// The quotes are optional, because shells remove them.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let version = text.trim_matches('"').parse();
        version.map(Self).map_err(|_| "it must be one ETag of a row, such as \"65536-41\"")
    }
}

/// The conditions of a read.
pub struct Conditions {
    if_match: Option<String>,
    if_none_match: Option<String>,
}

impl Conditions {
    /// # Errors
    /// A header is empty, or is given twice.
    pub fn of(call: &Call) -> Result<Self, Problem> {
        Ok(Self {
            if_match: call.filled_header(IF_MATCH, String::from_str)?,
            if_none_match: call.filled_header(IF_NONE_MATCH, String::from_str)?,
        })
    }

    /// Whether `If-Match` rules out this version.
    pub fn refuse(&self, tag: ETag) -> bool {
        self.if_match.as_deref().is_some_and(|list| !includes(list, tag))
    }

    /// Whether the caller has this version. Proxies that compress an answer mark its tag as weak.
    pub fn know(&self, tag: ETag) -> bool {
        self.if_none_match.as_deref().is_some_and(|list| includes(&list.replace("W/", ""), tag))
    }
}

fn includes(list: &str, tag: ETag) -> bool {
    let matches = |text: &str| text.trim().parse::<ETag>().is_ok_and(|own| own.matches(tag));
    list == "*" || list.split(',').any(matches)
}

/// The conditions of a write.
pub struct Expected {
    pub row: Option<Expect>,
    pub incarnation: Option<u64>,
    /// The partition that must have the row.
    pub partition: Option<u32>,
}

/// Reads the conditions of a write.
///
/// # Errors
/// The condition is not one that the cluster can check together with the write.
pub fn expected(call: &Call) -> Result<Expected, Problem> {
    let absent = |text: &str| match text {
        "*" => Ok(Expect::Absent),
        _ => Err("with PUT and DELETE, it must be *"),
    };
    let absent = call.filled_header(IF_NONE_MATCH, absent)?;
    let incarnation = call.incarnation()?;
    let tag_or_any = |text: &str| (text != "*").then(|| text.parse::<ETag>()).transpose();
    let Some(tag) = call.filled_header(IF_MATCH, tag_or_any)? else {
        return Ok(Expected { row: absent, incarnation, partition: None });
    };
    if absent.is_some() {
        return Err(Problem::invalid("If-Match can't be combined with If-None-Match"));
    }
    let Some(ETag(tag)) = tag else {
        return Ok(Expected { row: Some(Expect::PRESENT), incarnation, partition: None });
    };
    if incarnation.is_some_and(|incarnation| incarnation != tag.incarnation) {
        return Err(Problem::invalid("If-Match and Quorate-Incarnation name different tables"));
    }
    let row = Some(Expect::Offset(tag.offset));
    Ok(Expected { row, incarnation: Some(tag.incarnation), partition: tag.partition })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TAG: ETag = ETag(RowVersion { incarnation: 65_536, offset: 41, partition: None });

    #[test]
    fn tags_come_back() {
        assert_eq!(TAG.to_string(), "\"65536-41\"");
        assert_eq!("\"65536-41\"".parse(), Ok(TAG));
        assert_eq!("65536-41".parse(), Ok(TAG));
        let in_topic = ETag(RowVersion { partition: Some(3), ..TAG.0 });
        assert_eq!(in_topic.to_string().parse(), Ok(in_topic));
        for other in
            ["1-2-", "1-2-3-4", "*", "41", "\"\"", "1-", "1-+2", "W/\"1-2\"", "\"1-2\", \"1-3\""]
        {
            assert!(other.parse::<ETag>().is_err(), "{other}");
        }
    }

    #[test]
    fn only_if_none_match_accepts_a_weak_tag() {
        for (list, refused, known) in [
            ("*", false, true),
            ("\"other\", \"65536-41\"", false, true),
            ("W/\"65536-41\"", true, true),
            ("\"65537-41\"", true, false),
        ] {
            let both = Conditions { if_match: Some(list.into()), if_none_match: Some(list.into()) };
            assert_eq!((both.refuse(TAG), both.know(TAG)), (refused, known), "{list}");
        }
    }
}
