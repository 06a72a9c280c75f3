//! `quorate mirror extend`, and what the other commands print about topics.

use quorate_kit::{exit::Failure, options::Global, output::Output, shell};
use quorate_proto::patterns::Incomplete;
use serde_json::{Value, json};

use super::{args::ExtendArgs, checks::runners, sites::Sites};
use crate::{LostTopic, topics::name_topics};

pub async fn extend(args: &ExtendArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let name = &args.link.name;
    let sites = Sites::open(name, &args.link.from, global).await?;
    runners::refuse_extension(&sites, &args.logs).await?;
    let topics = sites.mirror.add_logs(&args.logs).await.map_err(|e| sites.failure(e))?;
    let (here, _) = sites.mirror.sites(true).await.map_err(|e| sites.failure(e))?;
    let patterns = &here.rows[0].patterns;
    let document = json!({ "name": name, "topics": topics, "patterns": patterns });
    output.answer(&document, || match topics.is_empty() {
        _ if !args.logs.is_empty() => format!(
            "The link {name} covers {}.\nIts runners need replicate on all of these, at both sites.\n",
            patterns.join(", ")
        ),
        true => format!("The link {name} covers all partitions of its source's topics already.\n"),
        false => format!("The link {name} covers all partitions of {}.\n", name_topics(&topics)),
    })
}

pub fn incomplete_document(topics: &[Incomplete]) -> Value {
    let view = |it: &Incomplete| json!({ "topic": it.topic, "missing_partitions": it.missing });
    topics.iter().map(view).collect()
}

/// A paragraph about the topics of which a link has brought only a part to this site, if there are any.
pub fn incomplete_text(topics: &[Incomplete]) -> String {
    if topics.is_empty() {
        return String::new();
    }
    let lines: Vec<String> = topics.iter().map(|topic| format!("  {topic}\n")).collect();
    format!(
        "\nThe link has brought only a part of these topics to this site:\n{}\
         Once this site is the source, `quorate restore --from ARCHIVE --logs TOPIC` adds missing \
         partitions from an archive of the other site.\n",
        lines.concat()
    )
}

/// The commands that give the promoted site all partitions of a topic, each on a new line.
pub fn completing_commands(topic: &LostTopic) -> String {
    let name = shell::operand(&topic.name);
    let partitions = topic.partitions;
    let recreate = |index| format!("recreate --partition {index}");
    let mut commands: Vec<String> = topic.uncopied.iter().map(recreate).collect();
    let settings = topic.settings.iter().map(|(name, value)| format!("--set={name}={value}"));
    // The settings are kept with the first partition.
    if topic.uncopied.contains(&0) && !topic.settings.is_empty() {
        commands.push(format!("configure {}", shell::command(settings.clone())));
    }
    if topic.promoted_partitions.is_none() {
        let words =
            ["create".to_owned(), "--if-absent".to_owned(), format!("--partitions={partitions}")];
        commands.push(shell::command(words.into_iter().chain(settings)));
    } else if topic.promoted_partitions < Some(partitions) {
        commands.push(format!("grow --partitions {partitions}"));
    }
    let line = |command| format!("\n    quorate topic {command} {name}");
    commands.into_iter().map(line).collect::<Vec<_>>().concat()
}
