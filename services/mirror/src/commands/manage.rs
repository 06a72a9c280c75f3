//! `quorate mirror create`, `set` and `switch`.

use quorate_kit::{exit::Failure, options::Global, output::Output, sdk, shell};
use serde_json::json;

use super::{
    args::{CreateArgs, LinkArgs, SetArgs},
    sites::Sites,
    time,
};
use crate::{Error, Limits};

pub async fn create(args: &CreateArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let CreateArgs { link: LinkArgs { name, from }, logs, max_loss_ms, max_age_ms } = args;
    let sites = Sites::open(name, from, global).await?;
    let limits = Limits { max_loss_ms: *max_loss_ms, max_age_ms: *max_age_ms };
    let created = sites.mirror.create(logs, limits).await.map_err(|e| sites.failure(e))?;
    let document = json!({
        "name": name, "created": created, "patterns": logs,
        "max_loss_ms": max_loss_ms, "max_age_ms": max_age_ms,
    });
    let state = if created { "was created" } else { "already exists" };
    let (logs, limits, profile) = (logs.join(", "), describe(limits), &sites.profile);
    let text = format!(
        "The link {name} {state}: this site is the copy of {logs}.\n{limits}\n\
         To start copying, run this as a service:\n  \
         quorate mirror run --from {profile} {}\n",
        shell::operand(name)
    );
    output.answer(&document, || text)
}

fn describe(limits: Limits) -> String {
    let loss = match limits.max_loss_ms {
        0 => "The source accepts appends however far the copy is behind.".to_owned(),
        ms => format!("The source refuses appends if the copy is more than {} behind.", time(ms)),
    };
    match limits.max_age_ms {
        0 => format!("{loss}\nAn old copy raises no alarm.\n"),
        ms => format!("{loss}\nA copy that is older than {} raises an alarm.\n", time(ms)),
    }
}

pub async fn set(args: &SetArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let (name, loss, age) = (&args.link.name, args.max_loss_ms, args.max_age_ms);
    let (limits, scope) = match &args.link.from {
        Some(from) => {
            let sites = Sites::open(name, from, global).await?;
            (sites.mirror.set_limits(loss, age).await.map_err(|e| sites.failure(e))?, "both sites")
        }
        None => {
            (crate::set_limits(&sdk::client(global)?, name, loss, age).await?, "this site only")
        }
    };
    let document =
        json!({ "name": name, "max_loss_ms": limits.max_loss_ms, "max_age_ms": limits.max_age_ms });
    output.answer(&document, || format!("Changed {name} at {scope}.\n{}", describe(limits)))
}

pub async fn switch(args: &LinkArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let sites = Sites::open(&args.name, &args.from, global).await?;
    let not_begun = |error| match error {
        Error::Client(_) => {
            sites.failure(error).at("a switch needs every group of both sites; nothing was changed")
        }
        _ => error.into(),
    };
    sites.mirror.sites(true).await.map_err(not_begun)?;
    let switched = sites.mirror.switch().await.map_err(|error| match error {
        Error::NoLink(_) | Error::Mismatch(_) | Error::State(_) => error.into(),
        _ => sites.failure(error).at("the switch is unfinished, so there may be no writing site"),
    })?;
    let (name, term) = (&args.name, switched.term);
    // The pause of an interrupted switch began before this command.
    let paused = switched.paused.filter(|_| !switched.resumed);
    let paused_ms = paused.map(|paused| paused.as_millis() as u64);
    let state =
        format!("This site is the source of {name}, in term {term}. Point the writers at it.");
    let text = match paused_ms.map(time) {
        None if switched.resumed => format!("{state}\nThe interrupted switch lost nothing.\n"),
        None => format!("This site is already the source of {name}, in term {term}.\n"),
        Some(paused) => format!("{state}\nNothing was lost, and writes paused for {paused}.\n"),
    };
    output.answer(&json!({ "name": name, "term": term, "paused_ms": paused_ms }), || text)
}
