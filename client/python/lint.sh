#!/usr/bin/env bash
# Formatting, lints and types of all Python in the repository, by the settings in pyproject.toml.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"
source ./tools.sh
settings=$PWD/pyproject.toml
cache=$(mktemp -d)
trap 'rm -rf "$cache"' EXIT

types() { MYPYPATH=${MYPYPATH:+$MYPYPATH:}$ROOT/local mypy --config-file "$settings" --cache-dir "$cache" "$@"; }

scripts=(../../ci/manual.py ../../ci/observe/page ../../deploy/{licences,packages/check} ../../local/launcher.py)
kafka=../../services/kafka/clients
ruff format --no-cache --config "$settings" --check . ../conformance ../bench "$kafka" "${scripts[@]}" ../../cluster/manual.py
ruff check --no-cache --config "$settings" --quiet . ../conformance ../bench "$kafka" "${scripts[@]}" ../../cluster/manual.py
python3 make_sync.py --check

MYPYPATH=python:tests types python/quorate tests/*.py ./*.py
types "${scripts[@]}"
# The Kafka libraries are installed only for the long tier.
types --ignore-missing-imports "$kafka"/{run.py,suite,python}
cd ../conformance
MYPYPATH=../python/python types run.py test_checker.py harness python/runner.py ways/*.py
cd ../bench
MYPYPATH=../python/python types run.py rates.py
