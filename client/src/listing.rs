//! What lists of logs and of cursors share: both ask all groups, and may leave out those that are down.

use std::sync::{Arc, Mutex};

use quorate_proto::{groups::name_groups, rpc::Unary};

use crate::{
    call::Call,
    client::Client,
    consistency::Consistency,
    errors::{Error, ErrorKind, Result},
    runtime,
    transport::{Endpoint, Transport},
};

/// Precedes the number of each missing group in a page token. No name has this character.
const SEPARATOR: char = '*';

/// The end of a page token if a page has lacked the first site.
const LACKS_FIRST_SITE: &str = "*site";

/// The request for one page.
pub(crate) trait ListRequest: Unary {
    /// The names of all its logs begin with this.
    fn prefix(&self) -> &str;

    fn allows_partial(&self) -> bool;

    fn skip_groups(&mut self) -> &mut Vec<u32>;

    fn missing_groups(answer: &Self::Answer) -> &[u32];

    /// Removes the logs of an answer that another site writes.
    fn retain(answer: &mut Self::Answer, is_written_there: &mut dyn FnMut(&str) -> bool);

    /// Merges the answers of several sites.
    fn merge(&self, pages: Vec<Self::Answer>) -> Self::Answer;
}

/// The page token that callers get: the node's, and what the pages so far have lacked.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Token {
    /// Empty before the first page, and after the last.
    pub(crate) of_node: String,
    pub(crate) missing_groups: Vec<u32>,
    pub(crate) lacks_first_site: bool,
}

impl Token {
    pub(crate) fn parse(page: Option<&str>) -> Result<Self> {
        let text = page.unwrap_or_default();
        let without_ending = text.strip_suffix(LACKS_FIRST_SITE);
        let mut parts = without_ending.unwrap_or(text).split(SEPARATOR);
        let of_node = parts.next().unwrap_or_default().to_owned();
        let invalid = |_| Error::invalid("the page token is invalid; pass `next_page` unchanged");
        let missing_groups = parts.map(|group| group.parse().map_err(invalid));
        let missing_groups = missing_groups.collect::<Result<_>>()?;
        Ok(Self { of_node, missing_groups, lacks_first_site: without_ending.is_some() })
    }

    /// The token after a page that was requested with this one.
    pub(crate) fn followed_by(&self, mut page: Self) -> Self {
        // What one page has lacked stays missing, whichever node or site answers the next.
        page.missing_groups.extend(&self.missing_groups);
        page.missing_groups.sort_unstable();
        page.missing_groups.dedup();
        page.lacks_first_site |= self.lacks_first_site;
        page
    }

    /// `None` after the last page.
    pub(crate) fn text(&self) -> Option<String> {
        let with_group = |text, group| format!("{text}{SEPARATOR}{group}");
        let ending = if self.lacks_first_site { LACKS_FIRST_SITE } else { "" };
        let text = || self.missing_groups.iter().fold(self.of_node.clone(), with_group) + ending;
        (!self.of_node.is_empty()).then(text)
    }
}

impl Client {
    /// One page from one site. A partial answer counts as a failed attempt at first, because the
    /// group may be electing a leader, or the node may be cut off from it.
    pub(crate) async fn most_complete_page<R: ListRequest>(
        &self,
        request: &R,
        consistency: &Consistency,
    ) -> Result<R::Answer> {
        let began = runtime::now();
        let best = &Mutex::new(None::<R::Answer>);
        let attempt = |transport: Arc<dyn Transport>, to: Endpoint, timeout| async move {
            let mut request = request.clone();
            if request.allows_partial() {
                request.skip_groups().extend(self.missing_groups(&to));
            }
            let skipped = request.skip_groups().clone();
            let answer = transport.call(&to, request, timeout).await?;
            let missing = R::missing_groups(&answer).to_vec();
            let mut best = best.lock().expect("nothing panics while holding it");
            if best.as_ref().is_none_or(|best| missing.len() <= R::missing_groups(best).len()) {
                *best = Some(answer);
            }
            let is_expected = missing.iter().all(|group| skipped.contains(group));
            if is_expected || began.elapsed() >= self.timeout() / 2 {
                return Ok(());
            }
            // This kind leads to the next node without ejecting this one.
            let why = format!("{} did not answer", name_groups(missing));
            Err(Error::of(ErrorKind::NotLeader, why).at(to.as_str()))
        };
        let ended =
            self.call(Call::read(R::method().name, request.prefix(), consistency), attempt).await;
        let best = best.lock().expect("nothing panics while holding it").take();
        match ended {
            Ok(_) => Ok(best.expect("an attempt that succeeds leaves an answer")),
            Err(error) => best.filter(|_| error.is_retryable()).ok_or(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_token_reads_back_unchanged(
            of_node in "[a-z0-9/,~]{1,8}",
            missing_groups in proptest::collection::vec(any::<u32>(), 0..4),
            lacks_first_site in any::<bool>(),
        ) {
            let token = Token { of_node, missing_groups, lacks_first_site };
            prop_assert_eq!(Token::parse(token.text().as_deref()).unwrap(), token);
        }
    }
}
