//! `quorate mirror create`, `set` and `switch`.

use std::sync::atomic::{AtomicBool, Ordering};

use quorate_kit::{exit::Failure, options::Global, output::Output, sdk, shell};
use quorate_proto::patterns::{self, Incomplete};
use serde_json::json;

use super::{
    args::{CreateArgs, LinkArgs, SetArgs, SwitchArgs},
    bounds, checks,
    sites::Sites,
    time, topics,
};
use crate::{
    Error, Limits, Transactions,
    drain::name_ids,
    site::{Site, is_copy},
    topics::name_topics,
};

const DRAIN_ADVICE: &str = "repeat this command with a longer --timeout, or stop the transactional producers \
    first. Transactions end only while a gateway runs, and its log says why a commit waits. --skip-checks \
    switches anyway, and may leave them incomplete";

pub async fn create(args: &CreateArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let CreateArgs { link: LinkArgs { name, from }, logs, max_loss_ms, max_age_ms } = args;
    let sites = Sites::open(name, from, global).await?;
    let limits = Limits { max_loss_ms: *max_loss_ms, max_age_ms: *max_age_ms };
    let created = sites.mirror.create(logs, limits).await.map_err(|e| sites.failure(e))?;
    let (here, _) = sites.mirror.sites(true).await.map_err(|e| sites.failure(e))?;
    let logs = &here.rows[0].patterns;
    let topics = patterns::topics_in(logs);
    let whole = match topics.is_empty() {
        true => String::new(),
        false => {
            format!("That includes all partitions of {}, also later ones.\n", name_topics(&topics))
        }
    };
    let document = json!({
        "name": name, "created": created, "patterns": logs,
        "max_loss_ms": max_loss_ms, "max_age_ms": max_age_ms,
    });
    let state = if created { "was created" } else { "already exists" };
    let (logs, limits, profile) = (logs.join(", "), describe(limits), &sites.profile);
    let text = format!(
        "The link {name} {state}: this site is the copy of {logs}.\n{whole}{limits}\n\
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
        ms => format!(
            "{loss}\nA copy that is older than {} raises an alarm, as does a source without contact.\n",
            time(ms)
        ),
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

pub async fn switch(args: &SwitchArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let SwitchArgs { link: args, allow_partial_topics, skip_checks } = args;
    let sites = Sites::open(&args.name, &args.from, global).await?;
    let (here, other) = match sites.mirror.sites(true).await {
        Ok(both) => both,
        Err(error @ Error::Client(_)) => {
            let failure = sites.diagnose(error).await;
            return Err(failure.at("a switch needs every group of both sites; nothing was changed"));
        }
        Err(error) => return Err(error.into()),
    };
    // An interrupted switch has stopped the writers, so nothing may keep it from finishing.
    let is_beginning = other.feeds(&here) && !other.rows.iter().any(is_copy);
    let mut findings = Vec::new();
    if is_beginning && !skip_checks {
        findings = checks::before_switch(&sites, [&here, &other], global, output).await?.findings;
    }
    if is_beginning && !allow_partial_topics {
        sites.mirror.extend().await.map_err(|error| match error {
            Error::State(_) => Failure::from(error)
                .at("the switch would move only some partitions of a topic")
                .advise("fix that and repeat the command, or add --allow-partial-topics"),
            _ => sites.failure(error).at("the switch has not begun"),
        })?;
    }
    let sealing = AtomicBool::new(!is_beginning);
    let switched = sites.mirror.switch_noting(&sealing, *skip_checks).await;
    let switched = switched.map_err(|error| match error {
        Error::Transactions(_) => {
            Failure::from(error).at("the other site is still the source").advise(DRAIN_ADVICE)
        }
        Error::NoLink(_) | Error::Mismatch(_) | Error::State(_) => error.into(),
        _ if !sealing.load(Ordering::Relaxed) => sites
            .failure(error)
            .at("the switch has not begun, and the other site is still the source"),
        _ => sites.failure(error).at("the switch is unfinished, so there may be no writing site"),
    })?;
    let moved =
        async { Site::read(&here.client, &args.name, true).await?.complete()?.list().await };
    let moved = moved.await.map_err(|error| {
        sites.failure(error).at("this site is the source, but its topics could not be checked")
    })?;
    let incomplete = Incomplete::among(moved.logs.values());
    let (name, term) = (&args.name, switched.term);
    // The pause of an interrupted switch began before this command.
    let paused = switched.paused.filter(|_| !switched.resumed);
    let paused_ms = paused.map(|paused| paused.as_millis() as u64);
    let state = format!(
        "This site is the source of {name}, in term {term}. Clients that were given both sites follow automatically; point the others at this one."
    );
    let caveat = switched.transactions.as_ref().and_then(transactions_text);
    let outcome = match paused_ms.map(time) {
        _ if !incomplete.is_empty() => format!("{state}\n{}", topics::incomplete_text(&incomplete)),
        None if !switched.resumed => {
            format!("This site is already the source of {name}, in term {term}.\n")
        }
        None if caveat.is_some() => {
            format!("{state}\nAll records of the link's logs were copied.\n")
        }
        None => format!("{state}\nThe interrupted switch lost nothing.\n"),
        Some(paused) if caveat.is_some() => {
            format!(
                "{state}\nAll records of the link's logs were copied, and writes paused for {paused}.\n"
            )
        }
        Some(paused) => format!("{state}\nNothing was lost, and writes paused for {paused}.\n"),
    };
    let bound = if other.feeds(&here) { bounds::of_switch(&here, &other) } else { String::new() };
    let text = outcome + bound.as_str() + caveat.unwrap_or_default().as_str();
    let mut document = json!({
        "name": name, "term": term, "paused_ms": paused_ms,
        "incomplete_topics": topics::incomplete_document(&incomplete),
    });
    if !findings.is_empty() {
        document["findings"] = json!(findings);
    }
    match &switched.transactions {
        Some(Transactions::Unfinished(ids)) => document["unfinished_transactions"] = json!(ids),
        Some(Transactions::Unchecked(why)) => document["transactions_unchecked"] = json!(why),
        Some(Transactions::Ended) | None => {}
    }
    output.answer(&document, || text)
}

/// Why a switch can't claim that nothing was lost.
fn transactions_text(transactions: &Transactions) -> Option<String> {
    match transactions {
        Transactions::Ended => None,
        Transactions::Unfinished(ids) => Some(format!(
            "These Kafka transactions were unfinished at the old site: {}. Open ones are lost, and one that \
             was being committed may have reached only some of its partitions.\n",
            name_ids(ids)
        )),
        Transactions::Unchecked(why) => Some(format!(
            "Kafka's transactions at the old site were not checked: {why}. If applications use them, one may \
             be incomplete.\n"
        )),
    }
}
