//! Restores, and the ways back from lost disks. The real programs run as the manual describes, and
//! everything that they state is compared with what clients were told.

mod archivers;
mod loss;
mod printed;
mod restore;
mod rewind;

use anyhow::Result;

use self::loss::{Survivor, lose};
use super::{Course, Operation};
use crate::{
    workload::kinds::Workload,
    world::{World, archive::proxy::Trouble, cluster::Settings, needs::Need, topology::Service},
};

const ARCHIVER: Need = Need::Service(Service::Archiver);

/// The groups of a site to restore into. The original usually has another number.
const TARGET_GROUPS: u32 = 3;

const ALL_DISKS: Operation = Operation {
    name: "lose-all-disks",
    what: "Destroys all three disks, and restores from the archive.",
    needs: &[ARCHIVER, Need::Secured],
    workload: Some(Workload::Archive),
    course: Course::Final,
    run: |context| Box::pin(lose(context, Survivor::Nobody)),
};

pub(super) const ALL: &[Operation] = &[
    Operation {
        name: "restore",
        what: "Restores the archive into a new site, while the original one continues.",
        needs: &[ARCHIVER],
        workload: None,
        course: Course::Open,
        run: |context| Box::pin(restore::run(context)),
    },
    Operation {
        name: "double-archiver",
        what: "Runs a second archiver, and then kills one of the two.",
        needs: &[ARCHIVER],
        workload: None,
        course: Course::Scripted,
        run: |context| Box::pin(archivers::double(context)),
    },
    Operation {
        name: "slow-store",
        what: "Delays the archiver's requests to S3, and their answers.",
        needs: &[ARCHIVER, Need::S3],
        workload: None,
        course: Course::Scripted,
        run: |context| Box::pin(archivers::trouble(context, Trouble::Slow)),
    },
    Operation {
        name: "lose-store-answers",
        what: "Drops every other answer of S3 to the archiver.",
        needs: &[ARCHIVER, Need::S3],
        workload: None,
        course: Course::Scripted,
        run: |context| Box::pin(archivers::trouble(context, Trouble::LoseAnswers)),
    },
    Operation {
        name: "rewind",
        what: "Checks each claimed exposure, restores at random times, and reads from the archive.",
        needs: &[ARCHIVER],
        workload: Some(Workload::Archive),
        course: Course::Final,
        run: |context| Box::pin(rewind::run(context)),
    },
    ALL_DISKS,
    Operation {
        name: "salvage-follower",
        what: "Destroys two disks. A follower survives.",
        run: |context| Box::pin(lose(context, Survivor::Follower)),
        ..ALL_DISKS
    },
    Operation {
        name: "salvage-lagging-follower",
        what: "Destroys two disks. A follower survives that was down for some time.",
        run: |context| Box::pin(lose(context, Survivor::LaggingFollower)),
        ..ALL_DISKS
    },
    Operation {
        name: "salvage-leader",
        what: "Destroys two disks. The leader survives, with entries that it could not commit.",
        run: |context| Box::pin(lose(context, Survivor::Leader)),
        ..ALL_DISKS
    },
    Operation {
        name: "salvage-deposed-leader",
        what: "Destroys two disks. A former leader survives, with entries that were replaced.",
        run: |context| Box::pin(lose(context, Survivor::DeposedLeader)),
        ..ALL_DISKS
    },
];

/// Installs a site to restore into, at which each fault of the run can strike. Returns its number.
async fn install_target(world: &World) -> Result<usize> {
    let first = world.site(0).settings.clone();
    let settings = Settings {
        newcomers: usize::from(world.rack.provides(Need::Newcomers)),
        has_zones: first.has_zones,
        sections: first.sections,
        ..world.site_settings(TARGET_GROUPS)
    };
    world.add_site(settings).await
}
