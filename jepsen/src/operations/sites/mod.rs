//! Operations on sites with a mirror between them.
//!
//! - `switch`, `promote`, `rejoin`: changes of the site that accepts appends.
//! - `transactions`: a switch under Kafka's transactional producers.
//! - `topics`: a switch while a topic is changed.
//! - `outages`: faults of one of the runner's paths, or of both sites at once.
//! - `outbox`: a writer that stages its records on its own disk.

mod outages;
mod outbox;
mod promote;
mod rejoin;
mod switch;
mod topics;
mod transactions;

use super::{Course, Operation};
use crate::{
    workload::kinds::Workload,
    world::{needs::Need, topology::Service},
};

const MIRROR: Need = Need::Service(Service::Mirror);

pub(super) const ALL: &[Operation] = &[
    Operation {
        name: "switch",
        what: "Makes the mirror the source, without loss.",
        needs: &[MIRROR],
        workload: None,
        course: Course::Open,
        run: |context| Box::pin(switch::switch(context)),
    },
    Operation {
        name: "promote",
        what: "Promotes the mirror by force while the source accepts appends, and rejoins that site.",
        needs: &[MIRROR, Need::Links],
        workload: None,
        course: Course::Open,
        run: |context| Box::pin(promote::promote(context, None)),
    },
    Operation {
        name: "distant-switch",
        what: "Switches sites with a round trip of 200 ms to the source.",
        needs: &[MIRROR, Need::SlowLinks],
        workload: Some(Workload::Sites),
        course: Course::Scripted,
        run: |context| Box::pin(switch::distant(context)),
    },
    Operation {
        name: "killed-switch",
        what: "Kills a switch after it has sealed the source, and repeats it.",
        needs: &[MIRROR, Need::SlowLinks],
        workload: Some(Workload::Sites),
        course: Course::Scripted,
        run: |context| Box::pin(switch::killed(context)),
    },
    Operation {
        name: "drained-switch",
        what: "Switches sites while Kafka's transactional producers keep running.",
        needs: &[MIRROR, Need::Transactions],
        workload: None,
        course: Course::Scripted,
        run: |context| Box::pin(transactions::switch(context)),
    },
    Operation {
        name: "topics-switch",
        what: "Switches sites while a mirrored topic is fenced, changed and grown.",
        needs: &[MIRROR],
        workload: None,
        course: Course::Open,
        run: |context| Box::pin(topics::switch(context)),
    },
    Operation {
        name: "max-loss",
        what: "Promotes the mirror of a link with --max-loss.",
        needs: &[MIRROR, Need::Links],
        workload: Some(Workload::Sites),
        course: Course::Scripted,
        run: |context| Box::pin(promote::promote(context, Some(1000))),
    },
    Operation {
        name: "cut-source",
        what: "Cuts the runner off from the source, until the copy refuses bounded reads.",
        needs: &[MIRROR, Need::Links],
        workload: Some(Workload::Sites),
        course: Course::Scripted,
        run: |context| Box::pin(outages::cut_source(context)),
    },
    Operation {
        name: "mute-site",
        what: "Lets the runner reach one of the sites, but get no answers.",
        needs: &[MIRROR, Need::Links],
        workload: Some(Workload::Sites),
        course: Course::Scripted,
        run: |context| Box::pin(outages::mute_site(context)),
    },
    Operation {
        name: "kill-at-both-sites",
        what: "Kills the first node of one site, and any node of the other.",
        needs: &[MIRROR],
        workload: Some(Workload::Sites),
        course: Course::Scripted,
        run: |context| Box::pin(outages::kill_nodes(context)),
    },
    Operation {
        name: "pause-at-both-sites",
        what: "Pauses the first node of one site, and any node of the other.",
        needs: &[MIRROR],
        workload: Some(Workload::Sites),
        course: Course::Scripted,
        run: |context| Box::pin(outages::pause_nodes(context)),
    },
    Operation {
        name: "two-runners",
        what: "Pauses the runner until a second one has taken over, and lets both run.",
        needs: &[MIRROR],
        workload: Some(Workload::Sites),
        course: Course::Scripted,
        run: |context| Box::pin(outages::two_runners(context)),
    },
    Operation {
        name: "site-clocks",
        what: "Sets the wall clocks of all nodes forward or back, for the rest of the run.",
        needs: &[MIRROR, Need::Clocks],
        workload: Some(Workload::Sites),
        course: Course::Scripted,
        run: |context| Box::pin(async { outages::set_clocks(context) }),
    },
    Operation {
        name: "outbox",
        what: "Kills an outbox while an answer is lost, and makes the log forget its producer.",
        needs: &[MIRROR, Need::SlowLinks],
        workload: Some(Workload::Sites),
        course: Course::Scripted,
        run: |context| Box::pin(outbox::kill(context)),
    },
];
