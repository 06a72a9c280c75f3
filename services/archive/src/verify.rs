//! `quorate archive verify`: reads a whole archive, and names what is damaged.

use quorate_archive::{Archive, Chain, Damage, Error, Span, Verifier};
use quorate_kit::{
    exit::{Exit, Failure},
    options::Global,
    output::{Output, progress::Progress, units},
};
use serde::Serialize;

use crate::{
    args::{self, Location},
    chains, gaps,
    store_args::{failure, has_tokens, printable},
};

#[derive(Default, Serialize)]
struct Document {
    location: String,
    objects: u64,
    bytes: u64,
    damage: Vec<DamageView>,
}

#[derive(Serialize)]
struct DamageView {
    chain: u64,
    object: String,
    problem: String,
    /// The first round that can't be restored in full. `None`: no restore needs the object.
    round: Option<u64>,
    logs: Vec<Span>,
}

impl From<Damage> for DamageView {
    fn from(Damage { object, problem, chain, round, affected }: Damage) -> Self {
        Self { chain, object, problem, round, logs: affected }
    }
}

pub async fn run(args: &Location, global: &Global, output: Output) -> Result<Exit, Failure> {
    let store = args::store(args.url(), &args.store, global, false)?;
    let mut document = Document { location: store.location().to_owned(), ..Document::default() };
    let mut run_command = None;
    let damage = match Archive::open_damaged(store).await {
        Ok(archive) => {
            let first_run = args.store.run_command(&archive, false);
            let found = check(&archive, &first_run, &mut document, output).await?;
            if !found.is_empty() && needs_replacement(&archive, &found).await? {
                run_command = Some(args.store.run_command(&archive, has_tokens(&archive).await?));
            }
            found
        }
        Err(Error::Damaged(damage)) => vec![*damage],
        Err(error) => return Err(failure(error)),
    };
    document.damage = damage.into_iter().map(DamageView::from).collect();
    output.answer(&document, || text(&document, run_command.as_deref()))?;
    Ok(if document.damage.is_empty() { Exit::Ok } else { Exit::Differs })
}

/// Whether no newer chain makes up for the damage. A read-only store has no marks to tell that.
async fn needs_replacement(archive: &Archive, found: &[Damage]) -> Result<bool, Failure> {
    let mut listed = archive.chains().await.map_err(failure)?;
    for chain in &mut listed {
        let first = found.iter().find(|d| d.chain == chain.number && d.round.is_some());
        chain.damaged = first.map(ToString::to_string);
    }
    Ok(chains::has_open_damage(&listed))
}

/// Checks all chains, and marks the damaged ones.
async fn check(
    archive: &Archive,
    run_command: &str,
    document: &mut Document,
    output: Output,
) -> Result<Vec<Damage>, Failure> {
    let chains = archive.chains().await.map_err(failure)?;
    let progress = Progress::bytes(output, None);
    let mut found = Vec::new();
    for chain in &chains {
        match check_chain(archive, chain.number, document, &mut found, &progress).await {
            Ok(()) => {
                let harms =
                    |damage: &Damage| damage.chain == chain.number && damage.round.is_some();
                if !found.iter().any(harms) {
                    record_intact(archive, chain, output).await;
                }
            }
            // An archiver has deleted the chain meanwhile.
            Err(Error::NoSuchRound { .. }) => {}
            Err(error) => {
                let why = error.to_string();
                if archive.record_failed_verification(chain.number, &why).await.is_err() {
                    output
                        .note("warning: can't record in the archive that verification has failed");
                }
                return Err(failure(error));
            }
        }
    }
    progress.done();
    if found.is_empty() {
        if chains.iter().all(|chain| chain.last_round == 0) {
            let what = format!("{} has no complete copy to verify", archive.location());
            return Err(Failure::refused(what).advise(format!("{run_command} makes one")));
        }
        return Ok(found);
    }
    for chain in &chains {
        let first = found.iter().find(|d| d.chain == chain.number && d.round.is_some());
        if let Some(damage) = first
            && let Err(error) = archive.mark_damaged(damage).await
        {
            let why = failure(error);
            output.note(&format!("warning: can't mark chain {} as damaged: {why}", chain.number));
        }
    }
    Ok(found)
}

/// Removes a mark that is out of date, and records the verification for `archive status`.
async fn record_intact(archive: &Archive, chain: &Chain, output: Output) {
    let number = chain.number;
    if chain.damaged.is_some() {
        output.note(&match archive.clear_damage(number).await {
            Ok(()) => format!("Chain {number} is intact, so its mark is removed."),
            Err(error) => format!("warning: chain {number} stays marked: {}", failure(error)),
        });
    }
    if chain.last_round > 0
        && let Err(error) =
            archive.record_verification(number, chain.last_round, units::now_ms()).await
    {
        let why = failure(error);
        output.note(&format!("warning: can't record that chain {number} is verified: {why}"));
    }
}

async fn check_chain(
    archive: &Archive,
    chain: u64,
    document: &mut Document,
    found: &mut Vec<Damage>,
    progress: &Progress,
) -> Result<(), Error> {
    let mut verifier = Verifier::new(archive, chain, 0).await?;
    while let Some(step) = verifier.step().await? {
        document.objects += 1;
        document.bytes += step.bytes;
        found.extend(step.findings);
        progress.moved(document.bytes, || {
            format!(
                "chain {chain}, round {} of {}",
                verifier.verified_round(),
                verifier.last_round()
            )
        });
    }
    Ok(())
}

fn text(document: &Document, run_command: Option<&str>) -> String {
    let mut text = String::new();
    for damage in &document.damage {
        text += &format!("{}: {}\n", printable(&damage.object), printable(&damage.problem));
        if let Some(round) = damage.round {
            text += &format!("  chain {} needs it from round {round} on\n", damage.chain);
        }
        let span = |span: &Span| gaps::span(&span.log, span.from_offset, span.to_offset);
        text += &gaps::lines(damage.logs.iter().map(span));
    }
    let (objects, bytes) = (units::grouped(document.objects), units::bytes(document.bytes));
    let result = match (document.damage.len(), run_command) {
        (0, _) => "no damage".to_owned(),
        (count, Some(run)) if document.damage.iter().any(|damage| damage.round.is_some()) => {
            format!(
                "{count} damaged. {run} replaces a damaged chain that is in use, and a restore with --skip-damaged gets all that is intact"
            )
        }
        (count, _) => format!("{count} damaged"),
    };
    format!("{text}Read {objects} objects ({bytes}): {result}.\n")
}
