#!/bin/sh
# Checks the formatting, lint rules, types and import graph of the Python client, its tests and the
# examples. Requires ruff and mypy on the PATH, and the test packages in mypy's environment:
#
#	pip install './client/python[dev]'
set -eu
cd "$(dirname "$0")/../.."
for program in ruff mypy; do
	command -v $program >/dev/null && continue
	echo "skipping Python checks: $program is not on the PATH" >&2
	[ "${CI:-}" != true ]
	exit
done
config=client/python/pyproject.toml
set -- client/python/lockd client/python/tests client/python/*.py examples/*/*.py integrations/schedulers/testdata/*.py \
	integrations/fencing/testdata/*.py integrations/redis/testdata/*.py bench/locks/scripts/*.py
python3 -B client/python/check_imports.py client/python/lockd
ruff format --config $config --no-cache --diff --quiet "$@"
ruff check --config $config --no-cache --quiet "$@"
MYPYPATH=client/python:examples/testing mypy --config-file $config --cache-dir .cache/mypy "$@"
