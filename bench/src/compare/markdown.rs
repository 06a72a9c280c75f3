//! The results as a page with tables.

use std::fmt::Write as _;

use quorate_kit::output::units::{self, micros as time, rounded as rate};

use super::{
    super::{failover::Failover, overload::Overload, spread::Spread},
    document::{Comparison, Entry, RowResult},
    summary::Summary,
};

/// The system that the last column compares with.
const YARDSTICK: &str = "etcd";

#[must_use]
pub fn page(c: &Comparison) -> String {
    let mut page = format!(
        "# Comparison of {}\n\n\
         Three nodes of each system and the load generator on one machine: {}, {} cores, {:.0} GiB, \
         Linux {}, {}. {} rounds, each with {} s per measurement after {} s of load. In each round, every \
         system is measured once. The figures are medians; the lowest and the highest round are in \
         parentheses.\n\n",
        c.date,
        c.machine.processor,
        c.machine.cores,
        c.machine.memory_gib,
        c.machine.kernel,
        c.machine.file_system,
        c.rounds,
        c.duration_s,
        c.warm_up_s,
    );
    if let Some(others) = c.others_busy_cores {
        push(
            &mut page,
            format_args!(
                "Other programs used {:.1} cores during the measurements ({:.1} to {:.1}). The load average \
                 before was {:.1}.\n\n",
                others.median, others.min, others.max, c.load_average_before
            ),
        );
    }
    push(&mut page, format_args!("Command: `{}`\n\n", c.command));
    page += "## Systems, and what an acknowledgement means\n\n\
             | system | version | settings | acknowledged means |\n|---|---|---|---|\n";
    for s in &c.systems {
        push(
            &mut page,
            format_args!("| {} | {} | {} | {} |\n", s.name, s.version, s.settings, s.acknowledges),
        );
    }
    page += "\n![records per second](compare.svg)\n";
    for row in &c.rows {
        push(&mut page, format_args!("\n## {}\n\n", capital(&row.title)));
        page += &table(row);
    }
    page += &failover(&c.failover);
    page += &c.overload.as_ref().map_or_else(String::new, overload);
    page += "\nServer CPU and disk are those of all three nodes together, per record and per byte of \
             values. Each of the three replicas has to write every byte at least once.\n";
    page
}

fn failover(all: &[Failover]) -> String {
    if all.is_empty() {
        return String::new();
    }
    let mut text = "\n## Kill -9 of the leader, 200 appends/s\n\n\
                    The longest time between two acknowledgements around each kill. Each append is \
                    sent when it is due, whether or not earlier ones were answered.\n\n\
                    ||kills|median|longest|appends that failed|\n|---|--:|--:|--:|--:|\n"
        .to_owned();
    for f in all {
        push(
            &mut text,
            format_args!(
                "| {} ({}) | {} | {:.0} ms | {:.0} ms | {} of {} |\n",
                f.system,
                f.settings,
                f.gaps_ms.len(),
                f.median_ms,
                f.longest_ms,
                units::grouped(f.failed),
                units::grouped(f.sent),
            ),
        );
    }
    text
}

fn overload(o: &Overload) -> String {
    let most = o.memory.iter().map(|m| m.first_half_max_mib.max(m.second_half_max_mib));
    let memory = most.fold(0.0, f64::max);
    format!(
        "\n## Overload: twice the peak rate\n\n\
         Appends of {} records of {}, one call for each, without retries, for {:.0} s.\n\n\
         ||records/s|p50|p99|\n|---|--:|--:|--:|\n\
         | peak, {} clients that wait for answers | {} | | {} |\n| sent | {} | | |\n\
         | acknowledged | {} ({:.0} % of the peak) | {} | {} |\n\n\
         {} requests were refused (RESOURCE_EXHAUSTED), {} of them with an effect, {} without a time \
         for the next try; {} failed in other ways. The largest node used {memory:.0} MiB of memory.\n",
        o.batch,
        units::bytes(o.size_bytes),
        o.elapsed_s,
        o.peak_callers,
        rate(o.peak_records_per_s),
        time(o.peak_p99_us),
        rate(o.offered_records_per_s),
        rate(o.goodput_records_per_s),
        100.0 * o.goodput_of_peak,
        time(o.latency_us.p50),
        time(o.latency_us.p99),
        units::grouped(o.refused),
        o.refused_with_effect,
        o.refused_without_hint,
        units::grouped(o.other.values().sum::<u64>() + o.unanswered),
    )
}

fn push(page: &mut String, text: std::fmt::Arguments<'_>) {
    page.write_fmt(text).expect("writing to a String cannot fail");
}

fn capital(text: &str) -> String {
    let mut chars = text.chars();
    chars.next().map_or_else(String::new, |c| c.to_uppercase().chain(chars).collect())
}

fn table(row: &RowResult) -> String {
    let yardstick = row.entries.iter().find(|e| e.system == YARDSTICK);
    let base = yardstick.and_then(|e| e.summary.as_ref()).map(|s| s.records_per_s.median);
    let mut headings = vec!["", "records/s", "MB/s", "p50", "p99", "p99.9", "server CPU/record"];
    let writes = matches!(row.group.as_str(), "append" | "batches" | "groups");
    if writes {
        headings.push("disk/byte");
    }
    if base.is_some() {
        headings.push("× etcd's records/s");
    }
    let rule = "--:|".repeat(headings.len() - 1);
    let mut text = format!("|{}|\n|---|{rule}\n", headings.join("|"));
    for entry in &row.entries {
        let name = entry.name();
        match &entry.summary {
            Some(summary) => text += &line(&name, summary, writes, base),
            None => push(&mut text, format_args!("| {name} {}\n", "|".repeat(headings.len()))),
        }
    }
    for entry in &row.entries {
        text += &remarks(entry);
    }
    text
}

fn line(name: &str, s: &Summary, writes: bool, base: Option<f64>) -> String {
    let optional = |spread: &Option<Spread>, f: fn(f64) -> String| {
        spread.map_or_else(String::new, |s| f(s.median))
    };
    let mut text = format!(
        "| {name} | {} ({}–{}) | {:.1} | {} | {} | {} | {} |",
        rate(s.records_per_s.median),
        rate(s.records_per_s.min),
        rate(s.records_per_s.max),
        s.mb_per_s.median,
        time(s.p50_us.median),
        time(s.p99_us.median),
        time(s.p999_us.median),
        optional(&s.server_cpu_us_per_record, |us| format!("{us:.1} µs")),
    );
    if writes {
        let disk = optional(&s.written_per_byte, |n| format!("{n:.1}"));
        push(&mut text, format_args!(" {disk} |"));
    }
    if let Some(base) = base {
        push(&mut text, format_args!(" {:.2} |", s.records_per_s.median / base));
    }
    text + "\n"
}

/// Failures, which the table alone would hide.
fn remarks(entry: &Entry) -> String {
    let mut text = String::new();
    if let Some(trouble) = &entry.trouble {
        push(&mut text, format_args!("\n{}: a run failed: {trouble}\n", entry.name()));
    }
    let failures = entry.summary.as_ref().map_or(0, |s| s.failures);
    if failures > 0 {
        let first = entry.runs.iter().find_map(|r| r.report.first_failure.as_deref());
        let why = first.unwrap_or("no reason was given");
        let count = units::grouped(failures);
        push(
            &mut text,
            format_args!("\n{}: {count} requests failed, the first: {why}\n", entry.name()),
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::compare::{chart, document::tests::comparison};

    #[test]
    fn the_page() {
        let page = page(&comparison());
        for part in [
            "Command: `cluster/compare.sh --rounds 2`",
            "| etcd | 3.7.3 | defaults | synced to disk by a majority |",
            "## Append, 64 at a time, 128 B",
            "|×|records/s|",
            "| Quorate, stream | 30,000 (20,000–40,000) | 3.8 | 250 µs | 1.25 ms | 10.0 ms | 12.5 µs \
             | 3.2 | 3.00 |",
            "| etcd | 10,000 (10,000–10,000) | 1.3 | 250 µs | 1.25 ms | 10.0 ms | 12.5 µs | 3.2 | \
             1.00 |",
            "\n| Redis |||||||||\n",
            "Redis: a run failed: it would not",
            "etcd: 3 requests failed, the first: busy",
        ] {
            let part = part.replace("|×|", "||");
            assert!(page.contains(&part), "no {part:?} in {page}");
        }
    }

    #[test]
    fn the_chart_is_to_scale() {
        let svg = chart::svg(&comparison());
        let widths: Vec<f64> = svg
            .split("width=\"")
            .filter_map(|rest| rest.split_once('"')?.0.parse().ok())
            .filter(|width| *width != 900.0)
            .collect();
        // The longest bar, with its highest round, takes the full width: 520 for 40,000.
        assert_eq!(widths, [390.0, 130.0]);
        assert!(svg.starts_with("<svg") && svg.ends_with("</svg>\n"));
        assert_eq!(svg.matches("<text").count(), svg.matches("</text>").count());
        assert!(svg.contains("&lt;all&gt; &amp; one"), "text is escaped: {svg}");
    }
}
