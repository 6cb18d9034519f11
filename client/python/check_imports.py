"""Fail if the modules of a package import each other in a cycle.

Usage: check_imports.py PACKAGE_DIRECTORY

Imports inside functions and under TYPE_CHECKING are included. Subpackages are not supported.
"""

from __future__ import annotations

import ast
import graphlib
import sys
from collections.abc import Iterator
from pathlib import Path


def imported_names(path: Path) -> Iterator[str]:
    """Yield the absolute dotted name of everything that a module imports."""
    for node in ast.walk(ast.parse(path.read_bytes())):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            package = path.parent.name if node.level else None
            yield from (".".join(filter(None, (package, node.module, alias.name))) for alias in node.names)


def find_cycle(package: Path) -> list[str]:
    """Return the modules of one import cycle in import order, or an empty list."""
    modules = {path.stem: path for path in package.glob("*.py")}
    graph: dict[str, set[str]] = {module: set() for module in modules}
    for module, path in modules.items():
        for name in imported_names(path):
            root, *rest = name.split(".")
            if root == package.name:
                graph[module].add(rest[0] if rest and rest[0] in modules else "__init__")
    try:
        graphlib.TopologicalSorter(graph).prepare()
    except graphlib.CycleError as error:
        return list(reversed(error.args[1]))
    return []


if __name__ == "__main__":
    if cycle := find_cycle(Path(sys.argv[1]).resolve(strict=True)):
        sys.exit(f"{sys.argv[1]}: import cycle: {' -> '.join(cycle)}")
