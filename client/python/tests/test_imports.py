"""Tests for check_imports.py."""

import tempfile
import unittest
from pathlib import Path

from check_imports import find_cycle


class ImportCycleTest(unittest.TestCase):
    def cycle(self, source: str) -> set[str]:
        """Return the modules in a cycle, given that a imports b and b has the given source."""
        with tempfile.TemporaryDirectory() as directory:
            package = Path(directory, "pkg")
            package.mkdir()
            (package / "__init__.py").write_text("from .a import A")
            (package / "a.py").write_text("from . import b")
            (package / "sub").mkdir()
            (package / "sub/__init__.py").write_text("from .c import C")
            (package / "sub/c.py").write_text("from ..a import A")
            (package / "b.py").write_text(source)
            return set(find_cycle(package))

    def test_acyclic_package(self) -> None:
        self.assertEqual(self.cycle("import os\nfrom other.a import A"), set())

    def test_cycle_is_found_for_each_import_form(self) -> None:
        for source in ("import pkg.a", "if TYPE_CHECKING:\n  from .a import A", "def f():\n  from pkg import a"):
            with self.subTest(source):
                self.assertEqual(self.cycle(source), {"a", "b"})

    def test_cycle_through_package_root(self) -> None:
        self.assertEqual(self.cycle("from . import A"), {"__init__", "a", "b"})

    def test_cycle_through_subpackage(self) -> None:
        self.assertEqual(self.cycle("from .sub import C"), {"a", "b", "sub.__init__", "sub.c"})
