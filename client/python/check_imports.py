"""Fail if the modules of a package import each other in a cycle.

Usage: check_imports.py PACKAGE_DIRECTORY

Imports inside functions and under TYPE_CHECKING are included. So are subpackages.
"""

from __future__ import annotations

import ast
import graphlib
import sys
from collections.abc import Iterator
from pathlib import Path


def imported_names(path: Path, package: tuple[str, ...]) -> Iterator[str]:
    """Yield the absolute dotted name of everything that a module of a package imports."""
    for node in ast.walk(ast.parse(path.read_bytes())):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            base = package[: len(package) + 1 - node.level] if node.level else ()
            yield from (".".join(filter(None, (*base, node.module, alias.name))) for alias in node.names)


def find_module(directory: Path, parts: list[str]) -> Path:
    """Return the file that defines a dotted name, given its parts below a package's directory."""
    if parts and (directory / parts[0]).is_dir():
        return find_module(directory / parts[0], parts[1:])
    if parts and (path := directory / f"{parts[0]}.py").is_file():
        return path
    return directory / "__init__.py"


def module_name(package: Path, path: Path) -> str:
    return ".".join(path.relative_to(package).with_suffix("").parts)


def find_cycle(package: Path) -> list[str]:
    """Return the modules of one import cycle in import order, or an empty list."""
    graph: dict[str, set[str]] = {}
    for path in package.rglob("*.py"):
        imports = graph[module_name(package, path)] = set()
        for name in imported_names(path, path.parent.relative_to(package.parent).parts):
            root, *rest = name.split(".")
            if root == package.name:
                imports.add(module_name(package, find_module(package, rest)))
    try:
        graphlib.TopologicalSorter(graph).prepare()
    except graphlib.CycleError as error:
        return list(reversed(error.args[1]))
    return []


if __name__ == "__main__":
    if cycle := find_cycle(Path(sys.argv[1]).resolve(strict=True)):
        sys.exit(f"{sys.argv[1]}: import cycle: {' -> '.join(cycle)}")
