//! `quorate mirror delete`.

use quorate_kit::{
    exit::Failure,
    options::Global,
    output::Output,
    sdk, shell,
    target::{self, Destructive},
};
use serde_json::json;

use super::{args::DeleteArgs, sites::Sites};
use crate::{Copies, Deleted, Error};

pub async fn run(args: &DeleteArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let name = &args.link.name;
    let copies = match args {
        DeleteArgs { keep_copies: true, skip_checks: true, .. } => Copies::KeepUnfinished,
        DeleteArgs { keep_copies: true, .. } => Copies::Keep,
        DeleteArgs { discard_lost: true, .. } => Copies::Discard,
        DeleteArgs { delete_copies: true, .. } => Copies::Delete,
        _ => Copies::Refuse,
    };
    let sites = match &args.link.from {
        Some(from) => Some(Sites::open(name, from, global).await?),
        None => None,
    };
    let result = match &sites {
        Some(sites) => sites.mirror.delete(copies).await,
        None => crate::delete(&sdk::client(global)?, name, copies).await,
    };
    let deleted = result.map_err(|error| match (&error, &sites) {
        (Error::Copies(_), _) => Failure::from(error).advise(advice(args)),
        (_, Some(sites)) => sites.failure(error),
        (_, None) => error.into(),
    })?;
    let document = json!({
        "name": name, "deleted": deleted.existed, "logs": deleted.logs, "kept_logs": deleted.kept,
        "unfinished_logs": deleted.unfinished, "copies_at": deleted.copies_at,
    });
    output.answer(&document, || text(args, &deleted))
}

/// The only complete command is the one that loses nothing.
fn advice(args: &DeleteArgs) -> String {
    let from = args.link.from.as_ref().map(|from| format!("--from {} ", shell::path(from)));
    let link = from.unwrap_or_default() + &shell::operand(&args.link.name);
    let otherwise = match args.delete_copies {
        true => {
            "Otherwise let a runner catch up with the source's trims, or after a promotion, save \
             lost records with a rejoin and --save-lost DIR"
        }
        false => "--delete-copies deletes them there instead, if the source has their records",
    };
    format!(
        "to end the link and keep the logs at both sites, run \
         `quorate mirror delete --keep-copies {link}`. {otherwise}"
    )
}

fn text(args: &DeleteArgs, deleted: &Deleted) -> String {
    let name = shell::word(&args.link.name);
    if !deleted.existed {
        return format!("There is no link {name}.\n");
    }
    let scope = if args.link.from.is_some() { "both sites" } else { "this site only" };
    let sites = deleted.copies_at.join(" and ");
    let mut text = format!("Deleted {name} at {scope}. ");
    text += &match deleted.logs {
        0 => "No log was deleted.\n".to_owned(),
        logs => format!("Copies of logs deleted at {sites}: {logs}.\n"),
    };
    if deleted.kept > 0 {
        text += &format!(
            "Copies of logs kept at {sites}: {}. They accept appends, and their retention applies. \
             They have new incarnations, so restart their readers.\n",
            deleted.kept
        );
    }
    for log in &deleted.unfinished {
        text += &format!("  {log} was catching up, and may lack rows or parts of atomic appends\n");
    }
    if deleted.retired {
        let link = shell::operand(&args.link.name);
        let rejoin = target::command(
            Destructive::MirrorRejoin,
            &format!("--from PROFILE --save-lost DIR {link}"),
        );
        text += &format!(
            "The old source has not rejoined. If it returns, a runner makes it read-only, and \
             `{rejoin}` lists and saves what it has lost. Either brings the link back.\n"
        );
    } else if deleted.diverged && deleted.logs == 0 {
        text += "The old source has not rejoined. It may have records that the promoted site \
                 lacks, and nothing stops its writers.\n";
    } else if args.link.from.is_none() {
        text += "If the other site still has the link, delete it there too.\n";
    }
    text
}
