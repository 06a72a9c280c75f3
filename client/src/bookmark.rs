//! Points in one log that are valid at every site.

use std::{fmt, str::FromStr};

use quorate_proto::v1::{self as wire, ReadHeader};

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

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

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
}
