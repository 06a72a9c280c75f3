//! Points in one log that are valid at every site.

use std::{fmt, str::FromStr};

use quorate_proto::v1::{self as wire, ReadHeader};

use crate::errors::{Error, ErrorKind, Result};

/// A point in one log that is valid at every site, whereas a [`Position`](crate::Position) is valid
/// only in its cluster and those linked to it. Every append and every read has one. Pass it to a
/// later read of the same log
/// ([`Consistency::bookmark`](crate::Consistency::bookmark)), and the answer includes the log up to
/// that point. The text form is `INCARNATION:OFFSET`.
///
/// A writer that must not lose an append with its site waits until the mirror has it:
///
/// ```no_run
/// # use quorate_client::{Client, Consistency};
/// # async fn pay(source: Client, mirror: Client) -> Result<(), quorate_client::Error> {
/// let bookmark = source.append("payments", ["paid"]).await?.bookmark();
/// mirror.describe_log("payments", &Consistency::eventual().bookmark(bookmark)).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Bookmark {
    /// The log's incarnation.
    pub incarnation: u64,
    /// One more than the offset of the last record that is included.
    pub next_offset: u64,
}

impl Bookmark {
    pub(crate) fn to_wire(self) -> wire::Bookmark {
        wire::Bookmark { incarnation: self.incarnation, next_offset: self.next_offset }
    }
}

/// The end of the log in the state that the header describes.
impl From<&ReadHeader> for Bookmark {
    fn from(header: &ReadHeader) -> Self {
        Self { incarnation: header.incarnation, next_offset: header.next_offset }
    }
}

impl fmt::Display for Bookmark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.incarnation, self.next_offset)
    }
}

impl FromStr for Bookmark {
    type Err = BadBookmark;

    fn from_str(text: &str) -> Result<Self, BadBookmark> {
        let number = |digits: &str| match digits.starts_with('+') {
            true => Err(BadBookmark),
            false => digits.parse::<u64>().map_err(|_| BadBookmark),
        };
        let (incarnation, next_offset) = text.split_once(':').ok_or(BadBookmark)?;
        Ok(Self { incarnation: number(incarnation)?, next_offset: number(next_offset)? })
    }
}

/// The text is not a [`Bookmark`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a bookmark has the form INCARNATION:OFFSET, such as 65536:120")]
pub struct BadBookmark;

/// The bookmark of a request. Nodes of releases before 0.8.0 ignore it, so every answer is compared with it.
#[derive(Clone, Copy)]
pub(crate) struct Required {
    bookmark: Option<wire::Bookmark>,
    mark_only: bool,
}

impl Required {
    pub(crate) fn by(request: Option<&wire::Consistency>) -> Self {
        Self {
            bookmark: request.and_then(|request| request.bookmark),
            mark_only: request.is_some_and(|it| it.on_unmet() == wire::OnUnmet::ServeAndMark),
        }
    }

    /// Refuses or marks an answer that lacks the bookmark, as the node should have.
    pub(crate) fn check(self, header: Option<&mut ReadHeader>) -> Result<()> {
        let (Some(wanted), Some(header)) = (self.bookmark, header) else { return Ok(()) };
        if header.incarnation == wanted.incarnation && header.next_offset >= wanted.next_offset {
            return Ok(());
        }
        if self.mark_only {
            header.position_unmet = true;
            return Ok(());
        }
        // A cluster with such a node has no mirrors, so its incarnations rise.
        let kind = match header.incarnation > wanted.incarnation {
            true => ErrorKind::LogRecreated,
            false => ErrorKind::TooStale,
        };
        let (node, at) = (header.served_by, Bookmark::from(&*header));
        let wire::Bookmark { incarnation, next_offset } = wanted;
        let message = format!(
            "node {node} has the log up to {at}, which does not include the bookmark {incarnation}:{next_offset}"
        );
        Err(Error::of(kind, message))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{Consistency, OnUnmet};

    proptest! {
        #[test]
        fn the_text_form_comes_back(incarnation: u64, next_offset: u64) {
            let bookmark = Bookmark { incarnation, next_offset };
            prop_assert_eq!(bookmark.to_string().parse::<Bookmark>(), Ok(bookmark));
        }

        #[test]
        fn only_two_numbers_are_a_bookmark(text in "[0-9:+ é-]{0,8}") {
            let digits = |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit());
            let valid = text.split_once(':').is_some_and(|(a, b)| digits(a) && digits(b));
            prop_assert_eq!(text.parse::<Bookmark>().is_ok(), valid);
        }
    }

    #[test]
    fn an_answer_that_lacks_the_bookmark_is_refused_or_marked() {
        use ErrorKind::{LogRecreated, TooStale};
        let bookmark = Bookmark { incarnation: 7, next_offset: 10 };
        let table = [
            (7, 10, OnUnmet::Wait, Ok(false)),
            (7, 11, OnUnmet::ServeAndMark, Ok(false)),
            (7, 9, OnUnmet::Wait, Err(TooStale)),
            (6, 99, OnUnmet::Fail, Err(TooStale)),
            (8, 99, OnUnmet::Wait, Err(LogRecreated)),
            (7, 9, OnUnmet::ServeAndMark, Ok(true)),
        ];
        for (incarnation, next_offset, on_unmet, expected) in table {
            let request = Consistency::eventual().bookmark(bookmark).on_unmet(on_unmet).to_wire();
            let mut header = ReadHeader { incarnation, next_offset, ..ReadHeader::default() };
            let checked = Required::by(Some(&request)).check(Some(&mut header));
            let found = checked.map(|()| header.position_unmet).map_err(|error| error.kind());
            assert_eq!(found, expected, "{incarnation}:{next_offset} {on_unmet:?}");
        }
    }
}
