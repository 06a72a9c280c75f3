//! The help of `quorate-bench` is held to the same rules as that of `quorate`.
//!
//! The measurements themselves are tested in `cluster/tests/cli/benchmarks.rs`.

#[path = "../../cluster/tests/cli/docs/help.rs"]
mod help;

use quorate_bench::args::Cli;

/// The reference page of the benchmarks.
const PAGE: &str = "docs/reference/bench-commands.md";

const INTRODUCTION: &str = "\
# Benchmark commands

The output of `quorate-bench COMMAND --help` for each command. Every command also accepts the *Global options*, which
are listed once, at the top.

This page is generated; [Developing](../internals/developing.md#the-manual) says how.
";
