# The stages of ci/test.sh; sourced, not run. Stage NAME is the function stage_NAME.
# shellcheck shell=bash
#
# The stage `build` compiles everything first, so nothing is compiled while tests that depend on time run. A check
# that this machine can't run calls `skipped`. A download that fails is a failure.

# shellcheck source=ci/rust-tests.sh
source "$ROOT/ci/rust-tests.sh"

# The quickest failure first.
LINTS=(format shell-lints workflows licences python-lints go-lints typescript-lints lints)
SHORT=(scripts alerts build rust go python typescript conformance kafka manual faults simulation)
LONG=(rustdoc long-rust benchmarks cross sdk-faults kafka-faults kafka-clients browser packages ssh
  basic-faults installed archive sites recovery half-alive swarm soak
  long-installed long-archive long-sites long-scale long-simulation mutants upgrades kubernetes dist install)
ON_REQUEST=(repeat)
# If one of these fails, the run ends.
BLOCKING=(format lints build)
# These lanes run side by side. The first two mostly wait, and the simulation takes the processor time that they leave.
LANES=(faults 'go python typescript conformance kafka manual' simulation)

# Skips that a bare machine can't avoid: Debian has no package of these programs.
DECLARED_SKIPS=(actionlint cargo-deny)

# Filters for the Rust tests that run in the long tier. Candidates take about 20 s on two busy cores, or more.
# Keep the tests of power loss, of kill -9 and of released data in the short tier, although they are as slow.
LONG_TESTS=(
  commands::a_comparison
  credentials::year::
  groups::tests::consumer_histories::no_partition_has_two_owners
  join::what_is_refused_says_what_to_do
  jwts::many::
  kafka::churn::
  kafka::tools::partitions_look_as_healthy
  kill_points::death_at_every_step
  large::a_million_operations
  missing_group::first_group::nodes_stay_healthy_without_group_0
  missing_group::kafka_defaults::a_group_whose_leader_has_survived
  missing_group::mirror::a_promotion_leaves_out
  missing_group::mirror::a_runner_starts_although
  missing_group::mirror::the_other_groups_of_a_copy
  missing_group::restore::a_decided_commit_waits
  missing_group::restore::a_mirror_copies_again
  missing_group::restore::a_topic_without_a_survivor
  missing_group::restore::the_old_majority_serves_nothing
  placement::plan::tests::a_hundred_nodes
  placement::plan::tests::plans_end_whatever_happens
  placement_status::the_checks_follow_a_group
  restore::placed::survivors_with_different_groups
  sdk::copies::cuts_add_up
  service::damage::large::
  service::full_disk::a_deletion_reaches_a_follower
  service::heavy_requests::no_repeated_field
  service::identity::a_backup_of_a_node_that_ran
  service::large_records::memory::
  service::large_records::slow_line::
  service::large_records::the_largest_records_pass_through
  service::placement::a_move_ends_whichever_step
  service::rebuild::a_node_is_not_rebuilt_while
  service::segments::snapshots_carry_only
  service::splits::a_split_ends_whichever_step
  service::unfit_leaders::a_large_entry_on_a_slow_line
  service::unfit_leaders::an_unexplained_stall
  service::unfit_leaders::callers_that_use_up
  service::unfit_leaders::clients_wait_for_a_slow_line
  service::zones::leaderships_go_to_the_preferred_zone
  sites::placed::both_sites_scale_out
  suite::nodes_are_hosts
  suite::swarm::draw::tests::possible_plans_cover
)
# This test writes gigabytes, which can stall a slow disk for the tests next to it.
DISK_HEAVY_TEST=catch_up::by_snapshot_under_load

# Earlier versions let several conditional creations of one object succeed.
SEAWEEDFS_VERSION=4.18

RELEASES=(bcff238 09aeacc 2c8b9e49 7e131284)
WORKSPACES=(. jepsen/sim client/python)

# with_programs COMMAND...: runs a script on the programs that the tests are built with.
with_programs() {
  build_tests
  QUORATE_BIN_DIR=$BIN_DIR timeout -k 10 3600 "$@"
}

# in_memory COMMAND...: keeps its temporary folders in memory, if programs may be started from there.
in_memory() {
  local folder=${QUORATE_TEST_MEMORY_DIR:-}
  if [[ -n $folder && $(findmnt --noheadings --output OPTIONS --target "$folder") != *noexec* ]]; then
    TMPDIR=$folder "$@"
  else
    "$@"
  fi
}

# Without it, the tests that shift clocks report their skips.
need_faketime() { apt_install faketime:faketime || warn "tests of clocks need faketime"; }

# A crate with tests/main.rs has one test program, so a file that it doesn't name would never run.
all_tests_are_modules() {
  local main file
  while read -r main; do
    for file in "${main%/*}"/*.rs "${main%/*}"/*/mod.rs; do
      [[ -e $file && $file != "$main" ]] || continue
      grep -qx "mod $(basename "${file%/mod.rs}" .rs);" "$main" ||
        grep -qx "name = \"$(basename "$file" .rs)\"" "${main%/*}/../Cargo.toml" || die "$main does not name $file"
    done
  done < <(find . -name target -prune -o -name node_modules -prune -o -path '*/tests/main.rs' -print)
}

# ---- the lints ----------------------------------------------------------------------------------

stage_format() {
  # A toolchain of rustup's minimal profile lacks rustfmt and clippy.
  cargo fmt --version >/dev/null 2>&1 || rustup component add rustfmt
  local dir
  for dir in "${WORKSPACES[@]}"; do (cd "$dir" && cargo fmt --all --check); done
  all_tests_are_modules
}

stage_shell_lints() {
  if apt_install shellcheck:shellcheck; then
    shellcheck --external-sources .ci/run .ci/*.sh ci/{lanes,licences,rust-tests}.sh ci/test-deps/check.sh \
      deploy/package.sh deploy/packages/kubernetes.sh deploy/systemd/quorate-unit client/python/wheels.sh \
      ci/tests/*.sh cluster/{prebuilt,promises,test}.sh {ci,cluster}/observe/{,page/}check.sh local/*.sh \
      .cargo/rustc-for-tests
  else
    skipped shellcheck 'it is not installed (Debian: shellcheck)'
  fi
}

stage_workflows() {
  use_tool actionlint || { skipped actionlint "it is not installed, and $WHY_NOT_PREBUILT"; return; }
  actionlint .github/workflows/*.yml
  good "the workflows are valid"
}

stage_licences() { ci/licences.sh "${WORKSPACES[@]}"; }

stage_python_lints() { client/python/lint.sh; }

stage_go_lints() { client/go/check.sh --lint; }

stage_typescript_lints() { client/typescript/check.sh --lint; }

stage_lints() {
  cargo clippy --version >/dev/null 2>&1 || rustup component add clippy
  ci/test-deps/check.sh
  first_build
  with_progress workspace clippy --all-targets --features quorate-jepsen/ssh-hosts -- -D warnings
  (cd jepsen/sim && with_progress cargo clippy --profile quick --locked --all-targets -- -D warnings)
  client/python/check.sh --lint
  bench/kafka/check.sh
  services/kafka/clients/check.sh --lint
}

# ---- the short tier -----------------------------------------------------------------------------

stage_scripts() {
  local script
  for script in ci/tests/*.sh; do [[ ! -x $script ]] || "$script"; done
}

stage_alerts() { ci/observe/check.sh --optional; }

stage_build() {
  build_tests
  jepsen/sim.sh build
  client/python/check.sh --build
  PATH=$PATH:/usr/local/go/bin
  # The stages that need Go report it if it is missing.
  command -v go >/dev/null || return 0
  go -C client/go build -race ./...
  go -C services/kafka/clients/go build -race ./adapter ./franz
  go -C client/conformance/kafka build -o /dev/null .
}

stage_rust() {
  apt_install ip:iproute2 nft:nftables iptables:iptables ||
    warn "tests of network faults need iproute2, nftables and iptables"
  need_faketime
  if ((${#cargo_arguments[@]})); then
    run_filtered "${cargo_arguments[@]}"
    return
  fi
  build_tests
  local code=0 filter skips=()
  for filter in benchmarks:: "${LONG_TESTS[@]}" "$DISK_HEAVY_TEST"; do skips+=(--skip "$filter"); done
  run_tests --tests -- "${skips[@]}" || code=$?
  workspace test --no-fail-fast --doc || code=$?
  return "$code"
}

stage_go() { in_memory with_programs client/go/check.sh; }

stage_python() { in_memory with_programs client/python/check.sh; }

stage_typescript() { in_memory with_programs client/typescript/check.sh; }

# The scenarios need the Python binding and the compiled TypeScript client.
build_sdks() {
  client/python/check.sh --build
  if command -v npm >/dev/null && [[ " ${stages[*]} " != *" typescript "* ]]; then
    (cd client/typescript && npm ci --ignore-scripts --no-audit --no-fund && npm run --silent build)
  fi
}

# Here and for Kafka, -race lets Go reuse the packages that earlier stages have compiled.
stage_conformance() {
  build_sdks
  GOFLAGS="${GOFLAGS:-} -race" in_memory with_programs client/conformance/check.sh
}

stage_kafka() {
  GOFLAGS="${GOFLAGS:-} -race" in_memory with_programs services/kafka/clients/check.sh --against quorate kcat franz-go
}

stage_manual() {
  apt_install python3:python3 curl:curl openssl:openssl kcat:kcat ||
    { skipped manual "it needs python3, curl, openssl and kcat"; return; }
  in_memory with_programs ci/manual.py
}

# fault_suite ARGUMENTS...: its exit code 254 means that a fault is impossible here, or that the arguments are wrong.
fault_suite() {
  QUORATE_BIN_DIR=$BIN_DIR timeout -k 10 7200 jepsen/run.sh "$@" || {
    local code=$?
    ((code == 254)) || return "$code"
    skipped faults "this machine can't inject all faults: see jepsen/run.sh doctor"
  }
}

# The plan reports its own skips, so no exit code is excused.
stage_faults() {
  with_programs jepsen/run.sh ci
  with_programs jepsen/run.sh ci --in-service
}

# Its time is simulated, so it can yield to every other test.
stage_simulation() { nice -n 19 jepsen/sim.sh ci; }

# ---- the long tier ------------------------------------------------------------------------------

stage_rustdoc() {
  first_build
  # Module documentation is for the module's developers, so it may link to private items.
  RUSTDOCFLAGS="${RUSTDOCFLAGS:-} -D warnings -A rustdoc::private_intra_doc_links" workspace doc --no-deps --quiet
}

stage_long_rust() {
  need_faketime
  build_tests
  local code=0
  run_tests --tests -- "${LONG_TESTS[@]}" || code=$?
  workspace test --test all -- "$DISK_HEAVY_TEST" || code=$?
  return "$code"
}

stage_benchmarks() {
  bench/kafka/check.sh --test
  build_tests
  workspace test --no-fail-fast --test cli benchmarks::
}

stage_cross() { client/go/check.sh --cross; }

stage_sdk_faults() {
  build_sdks
  with_programs client/conformance/check.sh --faults
}

stage_kafka_clients() {
  build_sdks
  with_programs services/kafka/clients/check.sh
  with_programs services/kafka/clients/check.sh --next-to "${RELEASES[-1]}"
  with_programs services/kafka/clients/check.sh --own-suites
  local accepted=$TARGET_DIR/accepted-batches
  QUORATE_FUZZ_CASES=200000 QUORATE_FUZZ_ACCEPTED=$accepted run_tests --test all -- mutations::
  services/kafka/clients/check.sh --decode "$accepted"
  rm "$accepted"
}

stage_kafka_faults() {
  with_programs jepsen/kafka.sh
  with_programs jepsen/kafka.sh --next-to "${RELEASES[-1]}"
}

stage_browser() {
  with_programs ci/observe/page/check.sh --install --optional
  with_programs client/typescript/check.sh --browser
}

# The script exits with 77 after it has reported a skip.
check_packages() { "$@" deploy/packages/check.sh --full || (($? == 77)); }

stage_packages() {
  # Only the build does without prebuilt packages: the check needs one for the Compose file.
  (use_static_rocksdb && build_tests)
  check_packages env QUORATE_BIN_DIR="$BIN_DIR" timeout -k 10 3600
}

stage_ssh() {
  apt_install sshd:openssh-server ip:iproute2 nft:nftables ||
    { skipped ssh "the tests need root and openssh-server"; return; }
  use_static_rocksdb
  build_tests --features quorate-raft-node/planted,quorate-jepsen/ssh-hosts
  workspace test --features quorate-raft-node/planted,quorate-jepsen/ssh-hosts --test ssh -- --test-threads 2
}

stage_basic_faults() {
  build_tests
  fault_suite ci --basic
}

stage_installed() {
  build_tests
  fault_suite installed --actions all
}

stage_archive() {
  build_tests
  fault_suite archive --scenarios rewind,deposed-leader
}

stage_sites() {
  build_tests
  fault_suite sites --faults cut,kill-nodes,killed-switch,drained-switch,outbox,max-loss
}

stage_recovery() {
  build_tests
  fault_suite test --plan jepsen/scenarios/recovery.json
}

stage_half_alive() {
  build_tests
  local nodes plan=(--schedule jepsen/scenarios/half-alive.json --install secured --groups 2 --rate 30 --time-limit 30)
  for nodes in 3 5; do
    fault_suite test "${plan[@]}" --nodes "$nodes"
    fault_suite test "${plan[@]}" --nodes "$nodes" --placement
  done
}

stage_swarm() {
  build_tests
  fault_suite swarm --time-limit 3600 --parallel "$(nproc)"
}

# The load alone takes two hours. It needs no faults, so no exit code is excused.
stage_soak() {
  build_tests
  QUORATE_BIN_DIR=$BIN_DIR timeout -k 10 9000 jepsen/run.sh test --plan jepsen/scenarios/soak.json --name soak
}

stage_long_installed() {
  build_tests
  fault_suite installed --rounds 100 --parallel "$(nproc)"
}

stage_long_archive() {
  build_tests
  # Enough rounds for the archive to get an index.
  fault_suite archive --passes 15 --restores 50
  # With the archiver's default interval, these measure the recovery points in docs/recovery/backup.md.
  fault_suite archive --scenarios all-disks,follower,lagging-follower,leader --every-ms 5000
  local peer=$TARGET_DIR/peers/seaweedfs-$SEAWEEDFS_VERSION
  if [[ ! -x $peer/bin/weed ]]; then
    command -v micromamba >/dev/null || { skipped s3 "installing SeaweedFS needs micromamba"; return; }
    micromamba create --yes --quiet --prefix "$peer" --override-channels --channel conda-forge \
      "seaweedfs=$SEAWEEDFS_VERSION"
  fi
  fault_suite archive --weed "$peer/bin/weed" --scenarios rewind,deposed-leader --passes 2 --restores 12
}

stage_long_sites() {
  build_tests
  fault_suite sites --rounds 3
  fault_suite sites --rounds 2 --chain
}

stage_long_scale() {
  build_tests
  fault_suite scale --rounds 2
  local release program open
  for release in "${RELEASES[@]}"; do
    program=$(client/conformance/released/build.sh "$release")
    # The first release has no TLS.
    open=()
    [[ $release != "${RELEASES[0]}" ]] || open=(--open)
    fault_suite scale --sdk "$program" "${open[@]}"
  done
}

stage_long_simulation() {
  jepsen/sim.sh meta --from "$QUORATE_SEED" --seeds 20
  jepsen/sim.sh run --from "$QUORATE_SEED" --seeds 2000 --keep-going
  jepsen/sim.sh run --theme placement --from "$QUORATE_SEED" --seeds 1000 --keep-going
  jepsen/sim.sh run --theme hung-disks --from "$QUORATE_SEED" --seeds 200 --keep-going
  jepsen/sim.sh run --theme half-alive --from "$QUORATE_SEED" --seeds 200 --keep-going
  jepsen/sim.sh run --theme flaky-links --from "$QUORATE_SEED" --seeds 200 --keep-going
}

stage_mutants() {
  jepsen/sim.sh mutants --from "$QUORATE_SEED" --seeds 1500
  build_tests
  with_progress workspace build --features quorate-raft-node/planted,quorate-cluster/planted \
    --bin quorate-node-planted --bin quorate-planted --example conformance
  fault_suite mutants
  damage_mutant snapshot_not_verified a_damaged_snapshot_is_never_installed
  damage_mutant check_skips_batches a_damaged_snapshot_is_never_installed
  damage_mutant repair_not_stored three_replicas_with_damaged_segments_end_up_whole
  damage_mutant replacement_not_replayed a_lone_node_rebuilds_its_state_from_its_raft_log
  quickstart_mutant stale_leader_read 'did not refuse a linearizable read'
  quickstart_mutant ack_on_send 'should have the acknowledged record'
  quickstart_mutant no_leadership_confirmation 'did not refuse a read with a bound'
  quickstart_mutant ignore_fence 'the old writer was not refused'
}

# quickstart_mutant FAULT MESSAGE: with this fault in the nodes, the quickstart fails with this message.
quickstart_mutant() (
  work=$(mktemp -d)
  export QUORATE_BIN_DIR=$work QUORATE_RUN_DIR=$work/run QUORATE_BASE_PORT=11501
  trap 'cluster/down.sh >/dev/null; rm -rf "$work"' EXIT
  cp "$BIN_DIR/quorate-node-planted" "$work/quorate-node"
  ln -s "$BIN_DIR/quorate" "$work/quorate"
  if QUORATE_PLANTED=$1 cluster/quickstart.sh >"$work/output" 2>&1 || ! grep -qF "$2" "$work/output"; then
    cat "$work/output"
    die "the quickstart does not find the planted fault $1"
  fi
  good "the quickstart finds $1"
)

# damage_mutant FAULT TEST: the test passes with the planted node, unless that has this fault.
damage_mutant() {
  QUORATE_PLANTED='' workspace test --test all -- "service::damage::$2"
  if QUORATE_PLANTED=$1 workspace test --test all -- "service::damage::$2" >/dev/null 2>&1; then
    warn "$2 does not find the planted fault $1"
    return 1
  fi
}

stage_upgrades() {
  local release
  for release in "${RELEASES[@]}"; do with_programs jepsen/upgrade.sh "$release"; done
}

stage_kubernetes() { with_programs deploy/packages/kubernetes.sh; }

# The programs of the packages, under faults and as packages.
stage_dist() {
  (use_plain_build && deploy/package.sh --fast tarball)
  build_tests
  QUORATE_NODE_BIN=$TARGET_DIR/dist/quorate-node fault_suite ci
  check_packages env QUORATE_BIN_DIR="$TARGET_DIR/dist"
}

# The command in docs/operating/installing.md, on the last commit. It reads none of the repository's configuration.
stage_install() {
  local work
  work=$(mktemp -d)
  # shellcheck disable=SC2064  # the variable is local
  trap "QUORATE_RUN_DIR='$work/run' '$ROOT/cluster/down.sh' >/dev/null; rm -rf '$work'" EXIT
  (cd "$work" && use_plain_build && unset CARGO_TARGET_DIR &&
    with_progress cargo install --locked --git "file://$ROOT" --root "$work" quorate-raft-node quorate-cluster)
  QUORATE_BIN_DIR=$work/bin QUORATE_RUN_DIR=$work/run QUORATE_BASE_PORT=11501 cluster/quickstart.sh
  [[ $(uname -m) != x86_64 ]] || grep -qa crc32c_3way "$work/bin/quorate-node" ||
    die "RocksDB computes its checksums in software"
  with_programs client/python/check.sh --install
}

# ---- on request ---------------------------------------------------------------------------------

# Looks for tests of real nodes that fail only sometimes: repeats them while each core has a busy loop.
stage_repeat() {
  build_tests
  local round core loops=() failures=0
  for ((core = 0; core < $(nproc); core++)); do
    timeout 6h sh -c 'while :; do :; done' &
    loops+=($!)
  done
  # shellcheck disable=SC2064  # the variable is local
  trap "kill ${loops[*]}" EXIT
  for ((round = 1; round <= ${QUORATE_REPEAT:-20}; round++)); do
    title "Round $round"
    QUORATE_SEED=$((QUORATE_SEED + round)) run_tests --test all --test cli -- --skip benchmarks:: ||
      failures=$((failures + 1))
  done
  ((failures == 0)) || die "$failures rounds failed"
}
