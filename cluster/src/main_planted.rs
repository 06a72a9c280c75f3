//! `quorate-planted`: the command line with a planted fault, under its own name so that nobody mistakes it for the
//! real one. `jepsen/run.sh archive --mutants` builds it; no release does.

fn main() -> std::process::ExitCode {
    if let Ok(fault) = std::env::var("QUORATE_PLANTED") {
        quorate_client::plant(fault.clone());
        quorate_mirror::planted::plant(fault.clone());
        quorate_archiver::plant(fault);
    }
    quorate_cluster::run(std::env::args_os()).into()
}
