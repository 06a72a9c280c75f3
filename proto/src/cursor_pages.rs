//! The pages of `ListCursors`: their tokens, their limits, and how the pages of several sources become one.
//!
//! Nodes merge the pages of other nodes. The SDK merges those of several sites, and builds pages itself for nodes that
//! lack the call. A token is valid for all of them.

use prost::Message;

use crate::{
    topics,
    v1::{ListCursorsRequest, ListCursorsResponse, ListedCursor},
};

/// The most cursors on a page.
pub const MAX_CURSORS: usize = 1000;

/// A page ends with the cursor that reaches this size.
pub const MAX_BYTES: usize = 1 << 20;

/// No name has this character.
const SEPARATOR: char = ',';

/// Sorts after the name of every cursor.
const AFTER_ALL_CURSORS: &str = "~";

/// Where a page ends. The next page has the cursors that sort after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PageEnd<'a> {
    /// The last log that was examined.
    pub log: &'a str,
    cursor: &'a str,
}

impl<'a> PageEnd<'a> {
    /// After one cursor of a log.
    #[must_use]
    pub fn after_cursor(log: &'a str, cursor: &'a str) -> Self {
        Self { log, cursor }
    }

    /// After all cursors of a log.
    #[must_use]
    pub fn after_log(log: &'a str) -> Self {
        Self { log, cursor: AFTER_ALL_CURSORS }
    }

    fn after(listed: &'a ListedCursor) -> Self {
        let cursor = listed.cursor.as_ref().map_or("", |cursor| &cursor.name);
        Self { log: &listed.log, cursor }
    }

    /// `None` for the empty token of the first page, and for any other text that is not a token.
    #[must_use]
    pub fn parse(token: &'a str) -> Option<Self> {
        let (log, cursor) = token.split_once(SEPARATOR)?;
        let is_valid = !log.is_empty() && !cursor.is_empty() && !cursor.contains(SEPARATOR);
        is_valid.then_some(Self { log, cursor })
    }

    /// The last cursor that was examined, if the log may have more.
    #[must_use]
    pub fn cursor(self) -> Option<&'a str> {
        (self.cursor != AFTER_ALL_CURSORS).then_some(self.cursor)
    }

    /// The value of `next_page`.
    #[must_use]
    pub fn token(self) -> String {
        format!("{}{SEPARATOR}{}", self.log, self.cursor)
    }
}

impl ListCursorsRequest {
    /// Checks what doesn't depend on a node's limits.
    ///
    /// # Errors
    /// The reason why the request is invalid.
    pub fn check(&self) -> Result<(), String> {
        if !self.log_prefix.is_empty() && !self.topic.is_empty() {
            return Err("give either a prefix of logs or a topic, not both".to_owned());
        }
        if !self.cursor_prefix.is_empty() && !self.cursor.is_empty() {
            return Err("give either a prefix of cursors or a cursor, not both".to_owned());
        }
        if self.page_size as usize > MAX_CURSORS {
            return Err(format!(
                "a page has at most {MAX_CURSORS} cursors, not {}",
                self.page_size
            ));
        }
        if !self.page_token.is_empty() && PageEnd::parse(&self.page_token).is_none() {
            return Err("the page token is invalid; pass `next_page` unchanged".to_owned());
        }
        Ok(())
    }

    /// The names of all selected logs begin with this.
    #[must_use]
    pub fn common_prefix(&self) -> &str {
        if self.topic.is_empty() { &self.log_prefix } else { &self.topic }
    }

    /// Whether the request selects a log. `is_marked`: the log has the attribute [`topics::PARTITION_OF`].
    #[must_use]
    pub fn selects(&self, log: &str, is_marked: bool) -> bool {
        if self.topic.is_empty() {
            return log.starts_with(&self.log_prefix);
        }
        let has_partition_name =
            topics::split_name(log).is_some_and(|(topic, _)| topic == self.topic);
        log == self.topic || is_marked && has_partition_name
    }
}

/// A page that is being filled, in the order of the cursors.
#[derive(Debug)]
pub struct CursorPage {
    cursors: Vec<ListedCursor>,
    bytes: usize,
    max_cursors: usize,
}

impl CursorPage {
    /// `page_size` is that of the request.
    #[must_use]
    pub fn new(page_size: u32) -> Self {
        let max_cursors = if page_size == 0 { MAX_CURSORS } else { page_size as usize };
        Self { cursors: Vec::new(), bytes: 0, max_cursors }
    }

    /// How many more cursors fit at most.
    #[must_use]
    pub fn capacity(&self) -> usize {
        if self.bytes < MAX_BYTES { self.max_cursors - self.cursors.len() } else { 0 }
    }

    /// Whether no further cursor fits.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.capacity() == 0
    }

    /// Adds as many of these cursors as fit.
    pub fn fill(&mut self, cursors: impl IntoIterator<Item = ListedCursor>) {
        for listed in cursors {
            if self.is_full() {
                break;
            }
            self.bytes += listed.encoded_len();
            self.cursors.push(listed);
        }
    }

    /// `examined_to`: how far the search got, or `None` if it has covered all logs. A full page ends with its last
    /// cursor instead, so the page after it may be empty.
    #[must_use]
    pub fn finish(self, examined_to: Option<PageEnd<'_>>) -> ListCursorsResponse {
        let end =
            if self.is_full() { self.cursors.last().map(PageEnd::after) } else { examined_to };
        let next_page = end.map(PageEnd::token).unwrap_or_default();
        ListCursorsResponse { cursors: self.cursors, next_page, ..ListCursorsResponse::default() }
    }
}

/// Merges the answers to one request from sources that have different logs.
#[must_use]
pub fn merge(pages: Vec<ListCursorsResponse>, page_size: u32) -> ListCursorsResponse {
    let mut cursors = Vec::new();
    let mut tokens = Vec::new();
    let mut headers = Vec::new();
    let mut missing_groups = Vec::new();
    for page in pages {
        cursors.extend(page.cursors);
        tokens.push(page.next_page);
        headers.extend(page.headers);
        missing_groups.extend(page.missing_groups);
    }
    // Past the end of the shortest page, the cursors of its source are unknown.
    let end = tokens.iter().filter_map(|token| PageEnd::parse(token)).min();
    cursors.retain(|listed| end.is_none_or(|end| PageEnd::after(listed) <= end));
    cursors.sort_by(|a, b| PageEnd::after(a).cmp(&PageEnd::after(b)));
    let mut merged = CursorPage::new(page_size);
    merged.fill(cursors);
    ListCursorsResponse { headers, missing_groups, ..merged.finish(end) }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::btree_set, prelude::*};

    use super::*;
    use crate::v1::CursorInfo;

    fn listed(log: &str, name: &str) -> ListedCursor {
        let cursor = CursorInfo { name: name.to_owned(), ..CursorInfo::default() };
        ListedCursor { log: log.to_owned(), cursor: Some(cursor), ..ListedCursor::default() }
    }

    /// The page of a source that examines the cursors of one log at a time.
    fn page_of(source: &[ListedCursor], token: &str, page_size: u32) -> ListCursorsResponse {
        let after = PageEnd::parse(token);
        let rest: Vec<_> = source.iter().filter(|it| Some(PageEnd::after(it)) > after).collect();
        let log = rest.first().map(|first| first.log.as_str());
        let mut page = CursorPage::new(page_size);
        page.fill(rest.iter().filter(|it| Some(it.log.as_str()) == log).map(|it| (*it).clone()));
        page.finish(log.map(PageEnd::after_log))
    }

    #[test]
    fn large_cursors_end_a_page_early() {
        let mut large = listed("log", "cursor");
        large.cursor.as_mut().unwrap().state = vec![0; MAX_BYTES / 2].into();
        let mut page = CursorPage::new(0);
        page.fill(vec![large; 3]);
        let page = page.finish(None);
        assert_eq!((page.cursors.len(), page.next_page.as_str()), (2, "log,cursor"));
    }

    proptest! {
        #[test]
        fn merged_pages_have_every_cursor_once_and_in_order(
            names in btree_set(("[a}/-]{1,2}", "[a}-]{1,2}"), 0..40),
            page_size in 0..5_u32,
        ) {
            let all: Vec<_> = names.iter().map(|(log, name)| listed(log, name)).collect();
            let (first, second): (Vec<_>, Vec<_>) =
                all.iter().cloned().partition(|it| it.log.ends_with(['a', '/']));
            let mut seen = Vec::new();
            let mut token = String::new();
            loop {
                let pages = [&first, &second].map(|source| page_of(source, &token, page_size));
                let page = merge(pages.to_vec(), page_size);
                prop_assert!(page_size == 0 || page.cursors.len() <= page_size as usize);
                seen.extend(page.cursors);
                token = page.next_page;
                if token.is_empty() {
                    break;
                }
            }
            prop_assert_eq!(seen, all);
        }

        #[test]
        fn whatever_is_accepted_as_a_token_is_written_back_unchanged(token in "[a~,é]{0,6}") {
            prop_assert!(PageEnd::parse(&token).is_none_or(|end| end.token() == token));
        }
    }
}
