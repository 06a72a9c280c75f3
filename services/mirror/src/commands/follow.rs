//! `quorate mirror follow`.

use quorate_kit::{
    exit::Failure,
    options::Global,
    output::{Output, progress::Progress},
    shell,
};
use serde_json::json;

use super::{
    args::RejoinArgs,
    bounds::lifted_bound,
    failover::{CHECK_FIRST, loss_document, loss_text},
    lost::{self, Keep, Saver},
    sites::Sites,
};
use crate::{Loss, Surplus};

pub async fn run(args: &RejoinArgs, global: &Global, output: Output) -> Result<(), Failure> {
    let sites = Sites::open(&args.link.name, &args.link.from, global).await?;
    let answer = |surplus: Option<&Surplus>, is_done: bool| {
        let dir = args.save_lost.as_deref().filter(|_| is_done);
        let none = Loss { sealed: true, ..Loss::default() };
        let mut document = loss_document(surplus.map_or(&none, |surplus| &surplus.loss), dir);
        document["name"] = json!(args.link.name);
        document["following"] = json!(is_done || surplus.is_none());
        document["new_incarnations"] = json!(surplus.is_some_and(|surplus| surplus.forks_source));
        let trimmed = surplus.into_iter().flat_map(|surplus| &surplus.trimmed);
        document["trimmed"] = trimmed
            .map(|(log, at)| json!({"log": log, "from_offset": at.start, "to_offset": at.end}))
            .collect();
        output.answer(&document, || match surplus {
            None => "This site follows that source already. Nothing was changed.\n".to_owned(),
            Some(surplus) => {
                loss_text(&surplus.loss, dir, Some(&sites.other_target))
                    + &consequences(args, surplus, is_done)
            }
        })
    };
    let expected = sites.mirror.surplus().await.map_err(|e| sites.failure(e))?;
    let past_forks = expected.iter().flat_map(|it| &it.loss.logs).map(lost::kept);
    let trimmed = expected.iter().flat_map(|it| it.trimmed.values()).map(|at| at.end - at.start);
    let to_save: u64 = past_forks.chain(trimmed).sum();
    let keep = match &args.save_lost {
        _ if args.dry_run => return answer(expected.as_ref(), false),
        Some(dir) => Keep::In(dir),
        None if args.discard_lost => Keep::Nothing,
        None if to_save == 0 => Keep::Undecided,
        None => {
            answer(expected.as_ref(), false).unwrap_or_else(|failure| output.fail(&failure));
            return Err(Failure::refused(lost::UNDECIDED));
        }
    };
    let mut saver = Saver::new(keep, Progress::counting(output, "lost records"), to_save);
    let surplus = sites.mirror.follow(&mut saver).await.map_err(|e| sites.failure(e))?;
    drop(saver);
    answer(surplus.as_ref(), true)
}

fn consequences(args: &RejoinArgs, surplus: &Surplus, is_done: bool) -> String {
    let mut text = String::new();
    if !surplus.trimmed.is_empty() {
        text += "The source has trimmed these records, or was restored without them. Its runner trims \
                 them here too, and --save-lost writes them to files of their own:\n";
    }
    for (log, offsets) in &surplus.trimmed {
        text += &format!("  {log}: offsets {} to {}\n", offsets.start, offsets.end - 1);
    }
    if surplus.forks_source {
        text += "The source has gone back in time. Following it gives its logs new incarnations, so \
                 its applications have to be restarted.\n";
    }
    if !is_done {
        return text + "Nothing was changed.\n";
    }
    text += &format!(
        "This site follows that source. Its runner is `quorate mirror run --from {} {}`. If a former \
         source still has this link, delete it at that site alone.\n",
        shell::path(&args.link.from),
        shell::operand(&args.link.name)
    );
    if surplus.max_loss_ms > 0 {
        text += &lifted_bound(surplus.max_loss_ms, surplus.keeps_max_loss);
    }
    text + if args.save_lost.is_some() && surplus.loss.records() > 0 { CHECK_FIRST } else { "" }
}
