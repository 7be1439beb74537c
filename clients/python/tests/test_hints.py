"""Tests the hint for a local file that a function has not received."""

from __future__ import annotations

import os
import tempfile
import unittest
from pathlib import Path

from muster._package_hints import Origin, add_hint


class MissingFile(unittest.TestCase):
    def test_only_an_error_about_an_existing_local_file_names_the_option(self) -> None:
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(directory.name)
        Path("data").mkdir()
        Path("data/a.csv").touch()
        cases: list[tuple[Exception, bool]] = [
            (FileNotFoundError(2, "No such file or directory", "./data/a.csv"), True),
            (FileNotFoundError("data/a.csv not found."), True),
            (ValueError("Path does not exist 'data/a.csv'"), True),
            (FileNotFoundError(2, "No such file or directory", "data/b.csv"), False),
            (FileNotFoundError(2, "No such file or directory", directory.name), False),
            (ValueError("data/a.csv has no header"), False),
        ]
        for error, is_hinted in cases:
            add_hint(error, Origin(), [], is_unpickling=False)
            self.assertEqual('inputs=["data/a.csv"]' in str(error), is_hinted, str(error))
