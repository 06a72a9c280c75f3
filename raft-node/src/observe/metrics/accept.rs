//! Chooses the text format for a scraper: OpenMetrics, or the older one of Prometheus for scrapers
//! that accept only that (Telegraf, some agents and exporters).

/// A text format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    OpenMetrics,
    /// Version 0.0.4.
    Prometheus,
}

impl Format {
    /// The media type of an answer.
    #[must_use]
    pub fn content_type(self) -> &'static str {
        match self {
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            Self::Prometheus => "text/plain; version=0.0.4; charset=utf-8",
        }
    }

    /// The format that an `Accept` header prefers (RFC 9110, 12.5.1); OpenMetrics if it names
    /// neither.
    #[must_use]
    pub fn accepted(header: &str) -> Self {
        match weight(header, "text", "plain") > weight(header, "application", "openmetrics-text") {
            true => Self::Prometheus,
            false => Self::OpenMetrics,
        }
    }
}

/// Quality in thousandths, then how exactly the header names the type.
fn weight(header: &str, kind: &str, subtype: &str) -> (u32, u8) {
    let ranges = header.split(',').filter_map(|range| {
        let mut parts = range.split(';').map(str::trim);
        let (of, sub) = parts.next()?.split_once('/')?;
        let exact = match (of.eq_ignore_ascii_case(kind), sub.eq_ignore_ascii_case(subtype)) {
            (true, true) => 2,
            (true, false) if sub == "*" => 1,
            _ if (of, sub) == ("*", "*") => 0,
            _ => return None,
        };
        let quality = parts.find_map(|p| p.strip_prefix("q=").or_else(|| p.strip_prefix("Q=")));
        let quality = quality.map_or(Some(1.0), |q| q.trim().parse::<f64>().ok())?;
        Some((exact, (quality.clamp(0.0, 1.0) * 1000.0) as u32))
    });
    // The most exact range decides.
    ranges.max().map_or((0, 0), |(exact, quality)| (quality, exact))
}

/// Converts OpenMetrics to Prometheus's own text format, in which a metric has the name of its
/// samples, and units, the type `info` and the end mark don't exist.
#[must_use]
pub fn prometheus(openmetrics: &str) -> String {
    let mut text = String::with_capacity(openmetrics.len());
    let mut help = "";
    for line in openmetrics.lines() {
        let Some(comment) = line.strip_prefix("# ") else {
            text.extend([line, "\n"]);
            continue;
        };
        if let Some(of) = comment.strip_prefix("HELP ") {
            // Kept until the type, on which the name depends.
            help = of.split_once(' ').map_or("", |(_, help)| help);
        } else if let Some((name, kind)) =
            comment.strip_prefix("TYPE ").and_then(|t| t.split_once(' '))
        {
            let (suffix, kind) = match kind {
                "counter" => ("_total", kind),
                "info" => ("_info", "gauge"),
                "unknown" => ("", "untyped"),
                _ => ("", kind),
            };
            text += &format!("# HELP {name}{suffix} {help}\n# TYPE {name}{suffix} {kind}\n");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scrapers_get_a_format_that_they_accept() {
        use Format::{OpenMetrics, Prometheus};
        let table = [
            ("", OpenMetrics),
            ("*/*", OpenMetrics),
            ("application/json", OpenMetrics),
            ("text/plain", Prometheus),
            ("text/plain;version=0.0.4", Prometheus),
            ("text/plain, */*", Prometheus),
            ("text/*;q=0.5, */*;q=0.1", Prometheus),
            ("application/openmetrics-text", OpenMetrics),
            ("text/plain;q=0.5, Application/OpenMetrics-Text; version=0.0.1; q=0.4", Prometheus),
            // Prometheus 2 and 3.
            (
                "application/openmetrics-text;version=1.0.0;q=0.5,application/openmetrics-text;\
                 version=0.0.1;q=0.4,text/plain;version=0.0.4;q=0.3,*/*;q=0.2",
                OpenMetrics,
            ),
            // A browser.
            ("text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8", OpenMetrics),
            ("text/plain;q=x", OpenMetrics),
        ];
        for (header, format) in table {
            assert_eq!(Format::accepted(header), format, "{header:?}");
        }
    }

    #[test]
    fn the_older_format_names_samples() {
        let new = "# HELP a_bytes Bytes.\n# TYPE a_bytes counter\n# UNIT a_bytes bytes\n\
                   a_bytes_total{x=\"1\"} 2\n# HELP b What.\n# TYPE b info\nb_info{v=\"1\"} 1\n\
                   # HELP c C.\n# TYPE c gauge\nc 1\n# EOF\n";
        let old = "# HELP a_bytes_total Bytes.\n# TYPE a_bytes_total counter\n\
                   a_bytes_total{x=\"1\"} 2\n# HELP b_info What.\n# TYPE b_info gauge\n\
                   b_info{v=\"1\"} 1\n# HELP c C.\n# TYPE c gauge\nc 1\n";
        assert_eq!(prometheus(new), old);
    }
}
