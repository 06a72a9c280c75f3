//! The sites that the gateway was given, and which of them is its *home*.
//!
//! The SDK sends each call about a topic to the site that writes it. The gateways' own logs belong
//! to no link, so all gateways keep them at the source of the link between their sites, and move
//! when that changes. After the deletion of the link, they stay with its last source.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use futures::{StreamExt, future::join_all, stream};
use parking_lot::Mutex;
use quorate_client::{
    Client, Error, WhoAmIResponse,
    copy::{LinkRole, LinkStatus},
};
use quorate_kit::{options::Global, sdk};
use quorate_proto::patterns;
use tokio::time::{Instant, sleep};

const ASK_EVERY: Duration = Duration::from_millis(250);
/// For calls to a site that may have been turned off.
pub(crate) const SITE_TIMEOUT: Duration = Duration::from_secs(3);
/// By then all gateways have arrived at a new home.
pub(crate) const MOVE_WITHIN: Duration = Duration::from_secs(6);
/// How often a change of a topic checks whether its client has learned of a new writing site.
const CHECK_CLIENT_EVERY: Duration = Duration::from_millis(50);

/// A period in which one site of a link writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Term {
    pub link: u64,
    pub number: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Home {
    pub site: usize,
    /// `None` until the gateway has seen a link between its sites.
    pub term: Option<Term>,
}

/// The site at which the link began. All gateways agree on it, in whatever order they were given
/// their sites. It has the topics that no link covers, and its id is that of the Kafka cluster.
pub(crate) struct Origin {
    pub site: usize,
    pub cluster_id: Bytes,
}

/// What the sites have last reported.
struct Reports(Vec<Option<WhoAmIResponse>>);

/// A link, as the site with its highest term reports it.
struct Newest<'a> {
    row: &'a LinkStatus,
    site: usize,
    peer: usize,
}

impl Reports {
    /// The site with this id, or else one that has not answered yet.
    fn site_of(&self, id: &Bytes) -> Option<usize> {
        let known =
            self.0.iter().position(|who| who.as_ref().is_some_and(|who| who.cluster_id == *id));
        known.or_else(|| self.0.iter().position(Option::is_none))
    }

    /// Of several links between the sites, the first by name counts. Without any, the last deleted one does.
    fn newest(&self) -> Option<Newest<'_>> {
        let mut all = self.between_sites(|who| &who.links);
        let ended = self.between_sites(|who| &who.ended_links);
        let first = all.iter().map(|link| link.row).min_by_key(|row| (row.name.as_str(), row.id));
        let first = first.or(ended.first().map(|link| link.row))?;
        all.extend(ended);
        all.retain(|link| link.row.id == first.id);
        all.into_iter().max_by_key(|link| (link.row.term, link.is_open()))
    }

    fn between_sites(&self, rows: fn(&WhoAmIResponse) -> &Vec<LinkStatus>) -> Vec<Newest<'_>> {
        let mut all = Vec::new();
        for (site, who) in self.0.iter().enumerate() {
            for row in who.iter().flat_map(rows) {
                let peer = self.site_of(&row.peer_cluster_id);
                all.extend(peer.map(|peer| Newest { row, site, peer }));
            }
        }
        all
    }

    /// The links of all sites, including the deleted ones.
    fn all_links(&self) -> impl Iterator<Item = &LinkStatus> {
        self.0.iter().flatten().flat_map(|who| who.links.iter().chain(&who.ended_links))
    }

    /// Whether no link covers the topic, while the origin is not the site that writes.
    fn is_left_at_origin(&self, topic: &str) -> bool {
        let has_left_origin = self.newest().is_some_and(|link| link.home().site != link.origin());
        let mut covered = self.all_links().flat_map(|link| &link.patterns);
        has_left_origin && !covered.any(|pattern| patterns::matches(pattern, topic))
    }

    /// Whether a link of this name connects two of the sites.
    fn has_link(&self, name: &str) -> bool {
        let mut links = self.0.iter().flatten().flat_map(|who| &who.links);
        links.any(|link| link.name == name && self.site_of(&link.peer_cluster_id).is_some())
    }

    /// Whether another site has taken over the topic from `site`, which may not know that.
    fn is_superseded(&self, site: usize, topic: &str) -> bool {
        let covers =
            |link: &&LinkStatus| link.patterns.iter().any(|logs| patterns::matches(logs, topic));
        let has_successor = |link: &LinkStatus| {
            self.all_links().any(|new| {
                new.id == link.id && new.term > link.term && new.role() == LinkRole::Source
            })
        };
        self.0[site].iter().flat_map(|who| &who.links).filter(covers).any(has_successor)
    }

    /// Where a gateway has to move from `home`. It waits until the new site is open.
    fn next_home(&self, home: Home) -> Option<Home> {
        let link = self.newest().filter(Newest::is_open)?;
        let is_news = |known: Term| known.link != link.row.id || known.number < link.row.term;
        home.term.is_none_or(is_news).then(|| link.home())
    }
}

impl Newest<'_> {
    fn is_open(&self) -> bool {
        self.row.role() == LinkRole::Source
    }

    fn home(&self) -> Home {
        let site = if self.is_open() { self.site } else { self.peer };
        Home { site, term: Some(Term { link: self.row.id, number: self.row.term }) }
    }

    /// The site that is the source in odd terms.
    fn origin(&self) -> usize {
        if self.is_open() == self.row.term.is_multiple_of(2) { self.peer } else { self.site }
    }
}

pub(crate) struct Sites {
    /// Each calls one site as the gateway's own principal.
    clients: Vec<Client>,
    /// The index of the [`Origin`].
    origin: usize,
    reports: Mutex<Reports>,
    /// For each site, whether it has answered the last question.
    answers: Mutex<Vec<bool>>,
    home: Mutex<Home>,
    moved: Mutex<Option<Instant>>,
}

impl Sites {
    /// Asks all sites for their links. One answer is enough if it shows a link.
    pub async fn find(own: &Client) -> Result<(Self, Origin), Error> {
        let clients = own.each_site();
        let mut reports = Reports(Vec::new());
        for answer in join_all(clients.iter().map(ask)).await {
            match answer {
                // Wrong credentials must not stay unnoticed until the switch.
                Err(error) if crate::security::is_refusal(&error) => return Err(error),
                answer => reports.0.push(answer.ok()),
            }
        }
        if reports.0[0].is_none() && reports.newest().is_none() {
            reports.0[0] = Some(clients[0].who_am_i().await?);
        }
        let link = reports.newest();
        let home = link.as_ref().map(Newest::home).unwrap_or_default();
        let site = link.as_ref().map_or(0, Newest::origin);
        let own_word = reports.0[site].as_ref().map(|who| &who.cluster_id);
        let cluster_id = own_word.or(link.map(|link| &link.row.peer_cluster_id));
        let cluster_id = cluster_id.expect("the site or its peer has answered").clone();
        let answers = reports.0.iter().map(Option::is_some).collect();
        let sites = Self {
            clients,
            origin: site,
            answers: Mutex::new(answers),
            reports: Mutex::new(reports),
            home: Mutex::new(home),
            moved: Mutex::default(),
        };
        Ok((sites, Origin { site, cluster_id }))
    }

    pub fn home(&self) -> Home {
        *self.home.lock()
    }

    pub fn client(&self, home: Home) -> &Client {
        &self.clients[home.site]
    }

    /// The clients of the other sites.
    pub fn away_from(&self, home: Home) -> Vec<Client> {
        let others = self.clients.iter().enumerate().filter(|(site, _)| *site != home.site);
        others.map(|(_, client)| client.with_timeout(SITE_TIMEOUT)).collect()
    }

    pub fn are_several(&self) -> bool {
        self.clients.len() > 1
    }

    /// Whether the gateway has just moved.
    pub fn is_settling(&self) -> bool {
        self.moved.lock().is_some_and(|moved| moved.elapsed() < 2 * MOVE_WITHIN)
    }

    /// Whether this term began with a forced promotion, and the old site has not rejoined yet.
    pub fn was_promoted_in(&self, term: Term) -> bool {
        let reports = self.reports.lock();
        reports.newest().is_some_and(|link| link.row.forced && link.home().term == Some(term))
    }

    /// Whether a topic of this name belongs to the origin, although another site has taken over.
    pub fn is_left_at_origin(&self, topic: &str) -> bool {
        self.are_several() && self.reports.lock().is_left_at_origin(topic)
    }

    /// Whether a site was promoted by force, and the other one has not rejoined.
    pub fn has_lost_a_site(&self) -> bool {
        self.reports.lock().newest().is_some_and(|link| link.row.forced)
    }

    /// Whether a link of this name connects two of the sites, so that one of them writes its logs.
    pub fn has_link(&self, name: &str) -> bool {
        self.are_several() && self.reports.lock().has_link(name)
    }

    /// Waits until a caller's `client` has learned of any promotion that concerns the topic. A client
    /// asks the sites only once a second, and the old site accepts changes until a runner reaches it.
    ///
    /// Returns `false` if the client would still call the old site after [`MOVE_WITHIN`].
    pub async fn await_writer(&self, client: &Client, topic: &str) -> bool {
        if !self.are_several() {
            return true;
        }
        // The clients of callers have the origin as their first site.
        let mut answers = self.answers.lock().clone();
        answers[..=self.origin].rotate_right(1);
        // A site that is off must not delay every change by a timeout.
        let questions =
            client.each_site().into_iter().zip(answers).map(|(site, answers)| async move {
                if answers { ask(&site).await.ok() } else { None }
            });
        let reports = Reports(join_all(questions).await);
        let deadline = Instant::now() + MOVE_WITHIN;
        // While the client knows no writing site, the change waits for one itself.
        while client.writing_site(topic).await.is_ok_and(|site| reports.is_superseded(site, topic))
        {
            if Instant::now() >= deadline {
                return false;
            }
            sleep(CHECK_CLIENT_EVERY).await;
        }
        true
    }

    /// Whether the home is a mirror that has been the source. In doubt it is, so clients retry.
    pub async fn has_handed_over(&self) -> bool {
        let was_source = |link: &LinkStatus| link.role() == LinkRole::Copy && link.term > 1;
        ask(self.client(self.home())).await.ok().is_none_or(|who| who.links.iter().any(was_source))
    }

    /// Returns when the home has changed. A site that hangs doesn't delay the others' answers.
    pub async fn moves(&self) {
        if !self.are_several() {
            return std::future::pending().await;
        }
        let ask_again = |site: usize| async move {
            sleep(ASK_EVERY).await;
            (site, ask(&self.clients[site]).await)
        };
        let mut asking: stream::FuturesUnordered<_> =
            (0..self.clients.len()).map(ask_again).collect();
        while let Some((site, answer)) = asking.next().await {
            asking.push(ask_again(site));
            self.answers.lock()[site] = answer.is_ok();
            // A site may be off on purpose. If it is the home, the lease reports that.
            let Ok(who) = answer else { continue };
            let mut reports = self.reports.lock();
            reports.0[site] = Some(who);
            if let Some(home) = reports.next_home(self.home()) {
                *self.home.lock() = home;
                *self.moved.lock() = Some(Instant::now());
                return;
            }
        }
    }
}

/// The same options with one site for each cluster, if `--endpoints` has nodes of linked clusters.
/// The SDK would find that out only after a refusal, but a gateway has to begin at the right home.
pub(crate) async fn sort_endpoints(global: &Global) -> Global {
    const TIMEOUT: Duration = Duration::from_secs(1);
    let urls = global.endpoints();
    if urls.len() < 2 || !global.other_sites.opened.is_empty() {
        return global.clone();
    }
    let only =
        |urls: &str| Some(Global { given_endpoints: Some(urls.parse().ok()?), ..global.clone() });
    // Nodes that don't answer are found later, through the others.
    let answers = urls.iter().map(|url| async move {
        let client = sdk::builder(&only(url)?).request_timeout(TIMEOUT).build().ok()?;
        Some((url.as_str(), client.who_am_i().await.ok()?))
    });
    let mut clusters = BTreeMap::<Bytes, Vec<&str>>::new();
    let mut peers = Vec::new();
    for (url, who) in join_all(answers).await.into_iter().flatten() {
        let links = who.links.into_iter().chain(who.ended_links);
        peers.extend(links.map(|link| link.peer_cluster_id));
        clusters.entry(who.cluster_id).or_default().push(url);
    }
    let mut sites: Vec<Global> =
        clusters.values().filter_map(|urls| only(&urls.join(","))).collect();
    if sites.len() < 2 || !clusters.keys().all(|id| peers.contains(id)) {
        return global.clone();
    }
    let mut first = sites.remove(0);
    first.other_sites.opened = sites;
    first
}

async fn ask(site: &Client) -> Result<WhoAmIResponse, Error> {
    site.with_timeout(SITE_TIMEOUT).who_am_i().await
}

#[cfg(test)]
mod tests {
    use LinkRole::{Copy, Source};

    use super::*;

    fn reports(sites: [Option<(LinkRole, u64)>; 2]) -> Reports {
        let report = |site: u8| {
            let (role, term) = sites[usize::from(site)]?;
            let peer_cluster_id = vec![1 - site].into();
            let patterns = vec!["linked.*".to_owned()];
            let link = LinkStatus {
                name: "dr".to_owned(),
                role: role.into(),
                term,
                peer_cluster_id,
                patterns,
                ..Default::default()
            };
            Some(WhoAmIResponse {
                cluster_id: vec![site].into(),
                links: vec![link],
                ..Default::default()
            })
        };
        Reports(vec![report(0), report(1)])
    }

    #[test]
    fn either_site_shows_the_home_and_the_origin() {
        let table = [
            ([Some((Copy, 1)), Some((Source, 1))], 1, 1),
            ([Some((Copy, 1)), None], 1, 1),
            ([None, Some((Source, 2))], 1, 0),
            ([Some((Source, 1)), Some((Source, 2))], 1, 0),
            ([Some((Source, 3)), Some((Copy, 3))], 0, 0),
        ];
        for (sites, home, origin) in table {
            let reports = reports(sites);
            let link = reports.newest().unwrap();
            assert_eq!((link.home().site, link.origin()), (home, origin), "{sites:?}");
        }
    }

    #[test]
    fn a_site_is_superseded_for_linked_topics_once_a_later_term_is_open() {
        let superseded =
            |sites, topic| [0, 1].map(|site| reports(sites).is_superseded(site, topic));
        let promoted = [Some((Source, 1)), Some((Source, 2))];
        assert_eq!(superseded(promoted, "linked.a"), [true, false]);
        assert_eq!(superseded(promoted, "outside"), [false, false]);
        assert_eq!(superseded([Some((Copy, 2)), Some((Copy, 1))], "linked.a"), [false, false]);
        assert_eq!(superseded([Some((Source, 1)), None], "linked.a"), [false, false]);
    }

    #[test]
    fn the_last_source_of_a_deleted_link_stays_the_home() {
        for sites in [[Some((Copy, 2)), Some((Source, 2))], [Some((Copy, 2)), None]] {
            let mut reports = reports(sites);
            for who in reports.0.iter_mut().flatten() {
                who.ended_links = std::mem::take(&mut who.links);
            }
            let link = reports.newest().unwrap();
            assert_eq!((link.home().site, link.origin()), (1, 0), "{sites:?}");
        }
    }

    #[test]
    fn a_link_counts_only_if_its_peer_is_one_of_the_sites() {
        let mut reports = reports([Some((Copy, 2)), Some((Source, 2))]);
        assert!(reports.has_link("dr"));
        assert!(!reports.has_link("other"));
        for link in reports.0.iter_mut().flatten().flat_map(|who| &mut who.links) {
            link.peer_cluster_id = vec![7].into();
        }
        assert!(!reports.has_link("dr"));
    }

    #[test]
    fn a_gateway_moves_only_to_an_open_site_in_a_later_term() {
        let home = Home { site: 1, term: Some(Term { link: 0, number: 2 }) };
        let next = |sites| reports(sites).next_home(home).map(|home| home.site);
        assert_eq!(next([Some((Source, 1)), None]), None);
        assert_eq!(next([Some((Copy, 2)), Some((Copy, 3))]), None);
        assert_eq!(next([Some((Source, 3)), Some((Source, 2))]), Some(0));
    }
}
