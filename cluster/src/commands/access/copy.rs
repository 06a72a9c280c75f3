//! `quorate access copy`.

use quorate_kit::{
    access::{Access, Selection},
    exit::{Exit, Failure},
    findings::keep_verdict,
    options::Global,
    output::Output,
    profile, shell,
    target::Target,
};

use crate::args::CopyPrincipalsArgs;

pub async fn run(
    access: &Access,
    args: &CopyPrincipalsArgs,
    global: &Global,
    output: Output,
) -> Result<Exit, Failure> {
    let other = profile::other_site(&args.from, global).await;
    let other = other.and_then(|other| Access::new(&other));
    let other = other.map_err(|failure| failure.at("--from"))?;
    access.check_may_copy().await?;
    let source = other.snapshot().await.map_err(|failure| {
        let what = Target::of_profile(&args.from).qualify(&failure.what);
        Failure { what, ..failure }.at("--from").advise(
            "nothing was changed. Check that cluster and its profile, which needs the permissions \
             access and read:_quorate/audit",
        )
    })?;
    let selection = Selection {
        only: args.principals.clone(),
        except: args.except.clone(),
        overwrite: args.overwrite.clone(),
    };
    let mut copied = access.copy(&source, &selection, args.dry_run).await?;
    copied.advise(&shell::path(&args.from));
    keep_verdict(output.answer(&copied, || copied.text()), copied.exit())
}
