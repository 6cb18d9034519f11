#!/bin/sh
# Checks the format, the lint and the types of the Python client, its tests and the examples.
# It needs ruff and mypy on the PATH, and opentelemetry-sdk where mypy is installed: pip install './client/python[dev]'
set -eu
cd "$(dirname "$0")/../.."
for program in ruff mypy; do
	command -v $program >/dev/null && continue
	echo "Python is not checked: $program is not on the PATH" >&2
	[ "${CI:-}" != true ]
	exit
done
config=client/python/pyproject.toml
set -- client/python/lockd client/python/tests client/python/small.py examples/*/*.py
ruff format --config $config --no-cache --diff --quiet "$@"
ruff check --config $config --no-cache --quiet "$@"
MYPYPATH=client/python mypy --config-file $config --cache-dir .cache/mypy "$@"
