//! Pages of records from the archive.

use super::client::Gateway;
use crate::archived_reads::Archived;

#[test]
fn a_page_ends_at_a_gap_and_the_next_one_reports_or_skips_it() {
    let log = Archived::with_a_gap();
    let gateway = Gateway::start(&log.cluster, &[]);
    let get = |query: &str| gateway.get(&format!("/v1/logs/l/records?{query}"));
    for (query, first, next) in [("from=2", 2, 10), ("from=10&on_trimmed=skip", 20, 35)] {
        let answer = get(query);
        assert_eq!(answer.header("quorate-next-offset"), Some(next.to_string().as_str()));
        let records = answer.with(200);
        assert_eq!(records[0]["offset"], first);
        assert_eq!(records.as_array().map(Vec::len), Some(next - first));
    }
    assert_eq!(get("from=10").json()["start_offset"], 20);
}
