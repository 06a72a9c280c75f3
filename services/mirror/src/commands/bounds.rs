//! What commands say about the bound on loss when the source changes.

use quorate_kit::shell;

use super::{sites::Sites, time};
use crate::{Result, links::bound_of, site::Site};

/// What a promotion or a change of source has done to the bound on loss.
pub(super) fn lifted_bound(max_loss_ms: u64, resumes: bool) -> String {
    let fate = match resumes {
        true => "is suspended until the mirror has caught up",
        false => "was switched off; set it again when the mirror has caught up",
    };
    format!("--max-loss ({}) {fate}.\n", time(max_loss_ms))
}

/// What the rejoin will do about a bound that only the old source has. Empty if there is none.
pub(super) async fn of_rejoin(sites: &Sites) -> Result<String> {
    let Some((new, old)) = sites.mirror.promoted().await? else { return Ok(String::new()) };
    let max_loss_ms = bound_of(&old.rows);
    if max_loss_ms == 0 || bound_of(&new.rows) > 0 {
        return Ok(String::new());
    }
    if new.rows.iter().any(|row| row.suspended_max_loss_ms.is_none()) {
        return Ok(lifted_bound(max_loss_ms, false));
    }
    Ok(format!(
        "Only the old source had a bound on loss, so the new one has taken it over. {}To go without \
         it, run `quorate mirror set --max-loss 0 --from {} {}`.\n",
        lifted_bound(max_loss_ms, true),
        sites.profile,
        shell::operand(&new.name)
    ))
}

/// How a switch changes the bound of the `new` source, which gets the limits of the `old` one.
/// Empty if they had the same.
pub(super) fn of_switch(new: &Site, old: &Site) -> String {
    let own_ms = bound_of(&new.rows);
    let taken_ms = bound_of(&old.rows);
    if own_ms == taken_ms {
        return String::new();
    }
    format!(
        "This site has taken over the old source's --max-loss ({}), in place of its own ({}).\n",
        describe(taken_ms),
        describe(own_ms)
    )
}

/// A bound, for people.
pub(super) fn describe(max_loss_ms: u64) -> String {
    if max_loss_ms == 0 { "none".to_owned() } else { time(max_loss_ms) }
}
