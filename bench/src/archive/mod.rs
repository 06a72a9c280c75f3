//! `quorate-bench archive`: what a backup costs, and how fast records come back from it.
//!
//! - [`place`]: an archive, and the real commands as child processes.
//! - [`paced`]: a running archiver under a steady load.
//! - [`bulk`]: a large log is appended, archived, read from the archive and restored.

mod bulk;
mod paced;
mod place;

use quorate_kit::{
    exit::Failure,
    output::{Align, Output, Table, units},
};
use serde::Serialize;

use self::{bulk::Figures, paced::Paced};
use super::{local_cluster::load_average, profiles::Profiles, spread::Spread};
use crate::args::ArchiveArgs;

const LOG: &str = "archived";
/// Size of each record's value.
const RECORD_BYTES: u64 = 1024;

/// The result, with the field names of `--output json`.
#[derive(Clone, Debug, Serialize)]
struct Archived {
    /// `folder` or `s3`.
    store: &'static str,
    /// Size of each record's value.
    size_bytes: u64,
    /// The machine's load average before the measurement.
    load_average: f64,
    paced: Paced,
    rounds: u32,
    /// A tenth of `--size`, and all of it.
    logs: [Log; 2],
}

/// The figures for one size of the log.
#[derive(Clone, Debug, Serialize)]
struct Log {
    /// Of all values.
    bytes: u64,
    #[serde(flatten)]
    figures: Figures<Spread>,
}

/// Runs the measurement.
///
/// # Errors
/// The nodes can't be started, a command fails, or records are missing.
pub async fn run(args: &ArchiveArgs, output: Output) -> Result<(), Failure> {
    let load_average = load_average();
    output.note(&format!("archiving {} MB/s for {}", args.rate, units::duration(args.duration)));
    let paced = paced::measure(args).await?;
    let records = args.size / RECORD_BYTES;
    let mut logs = [(records / 10, Vec::new()), (records, Vec::new())];
    for round in 1..=args.rounds {
        for (records, rounds) in &mut logs {
            let figures = bulk::measure(args, *records).await?;
            output.note(&format!(
                "{round:>3}: {} appended at {:.0} MB/s, restored at {:.0}, read from the archive at {:.0}",
                units::bytes(*records * RECORD_BYTES),
                figures.append_mb_per_s,
                figures.restore_mb_per_s,
                figures.read_mb_per_s,
            ));
            rounds.push(figures);
        }
    }
    if let Some(url) = &args.to {
        output.note(&format!("the archives below {url} are not removed"));
    }
    let report = Archived {
        store: if args.to.is_some() { "s3" } else { "folder" },
        size_bytes: RECORD_BYTES,
        load_average,
        paced,
        rounds: args.rounds,
        logs: logs.map(|(records, rounds)| Log {
            bytes: records * RECORD_BYTES,
            figures: Figures::of(&rounds),
        }),
    };
    Profiles::of(&args.cluster).answer(output, &report, || report.text())
}

fn mb_per_s(records: u64, seconds: f64) -> f64 {
    (records * RECORD_BYTES) as f64 / 1e6 / seconds
}

impl Archived {
    fn text(&self) -> String {
        // What is measured, its decimal places, and the figure.
        let rows: [(&str, usize, fn(&Figures<Spread>) -> Spread); 9] = [
            ("append, MB/s", 0, |f| f.append_mb_per_s),
            ("restore, MB/s", 0, |f| f.restore_mb_per_s),
            ("restore / append", 2, |f| f.restore_ratio),
            ("restore, s", 1, |f| f.restore_s),
            ("restore, peak MiB", 0, |f| f.restore_peak_mib),
            ("first backup, s", 1, |f| f.archive_s),
            ("first backup, peak MiB", 0, |f| f.archive_peak_mib),
            ("archived read, ms to the first record", 0, |f| f.first_record_ms),
            ("archived read, MB/s", 0, |f| f.read_mb_per_s),
        ];
        let mut table =
            Table::new(&[("", Align::Left), ("a tenth", Align::Right), ("all", Align::Right)]);
        let [tenth, all] = self.logs.each_ref().map(|log| units::bytes(log.bytes));
        table.row(vec!["size of the log".into(), tenth.into(), all.into()]);
        for (name, places, figure) in rows {
            let [tenth, all] = self.logs.each_ref().map(|log| {
                let Spread { median, min, max } = figure(&log.figures);
                format!("{median:.places$} ({min:.places$} to {max:.places$})")
            });
            table.row(vec![name.into(), tenth.into(), all.into()]);
        }
        let paced = &self.paced;
        format!(
            "records of {}; store: {}; load average {:.1}\n\n\
             {:.1} MB/s for {:.0} s, with a round every {} s:\n\
             {:>8.1} s    worst exposure\n\
             {:>8.0} %    of a core for the archiver\n\
             {:>8.0} MiB  its peak memory\n\
             {:>8.0} %    of the values' size is stored, after compression\n\n\
             medians of {} rounds, with the lowest and the highest:\n{}",
            units::bytes(self.size_bytes),
            self.store,
            self.load_average,
            paced.mb_per_s,
            paced.elapsed_s,
            paced.every_s,
            paced.worst_exposure_s,
            paced.core_share * 100.0,
            paced.peak_mib,
            paced.stored_share * 100.0,
            self.rounds,
            table.render(false),
        )
    }
}
