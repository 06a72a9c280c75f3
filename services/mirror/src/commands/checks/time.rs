//! The check that a change of site keeps dates right.

use quorate_kit::findings::Report;
use quorate_proto::{alarms, time::WRONG_MS};

use super::{super::time, Checks, Side};

impl Checks<'_> {
    pub(super) fn clocks(&self, report: &mut Report) {
        if self.mirror.nodes.statuses.is_empty() {
            return;
        }
        report.begin("clocks");
        let source = self.source.iter().map(|source| ("source", source));
        for (role, side) in source.chain([("mirror", &self.mirror)]) {
            let alarms = alarms::joined(side.nodes.statuses.iter());
            for alarm in alarms.iter().filter(|alarm| alarm.name == alarms::CLOCK_WRONG) {
                let what = side.qualify(&format!("at the {role}: {}", alarm.text));
                self.harm(report, what).fix(side.command("status"));
            }
        }
        let offset = |side: &Side<'_>| side.nodes.clock_offset_ms;
        if let Some((source, mirror)) =
            self.source.as_ref().and_then(offset).zip(offset(&self.mirror))
            && source.abs_diff(mirror) > WRONG_MS
        {
            let what = format!(
                "the mirror's time is {} {} the source's. Check the time service at both sites",
                time(source.abs_diff(mirror)),
                if mirror > source { "ahead of" } else { "behind" }
            );
            self.harm(report, what).fix(self.mirror.command("status"));
        }
    }
}
