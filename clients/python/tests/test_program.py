"""Tests for the name of a program and for its progress bar."""

import io
import sys
import types
import unittest
from functools import partial
from unittest import mock

from muster import _progress
from muster._program import Program, function_name, program_name
from muster._worker import call_each


class Names(unittest.TestCase):
    def test_program_is_named_after_its_script_module_or_notebook(self) -> None:
        for variables, name in (
            ({"__file__": "/work/climate.py"}, "climate.py"),
            ({"__file__": "/lib/sim/__main__.py", "__spec__": types.SimpleNamespace(parent="sim")}, "sim"),
            ({}, "python"),
            ({"get_ipython": None, "__session__": "/work/study.ipynb"}, "study.ipynb"),
            ({"get_ipython": None, "__session__": "3f2a"}, "notebook"),
        ):
            modules = {"__main__": types.SimpleNamespace(**variables), "ipykernel": None}
            with mock.patch.dict(sys.modules, modules):
                self.assertEqual(program_name(), name)

    def test_function_is_found_inside_its_wrappers(self) -> None:
        for function in (abs, partial(abs, 1), partial(call_each, [(partial(abs), (1,), {})])):
            self.assertEqual(function_name(function), "abs")


class Counts(unittest.TestCase):
    def test_abandoned_calls_stay_in_the_total_until_new_calls_start(self) -> None:
        for count, total in ((400, b"400"), (None, b"null")):
            program = Program()
            program.start(self, "fit", count)
            program.count(self, done=13)
            self.assertIn(b'"calls_done": 13, "calls_total": ' + total, program._chunk())
            program.start(self, "plot", 2)
            self.assertIn(b'"calls_total": 15', program._chunk())


class Bar(unittest.TestCase):
    def test_notebook_keeps_the_final_line(self) -> None:
        stream = type("OutStream", (io.StringIO,), {"__module__": "ipykernel.iostream"})()
        with mock.patch.dict(sys.modules, {"tqdm.auto": None}), mock.patch.object(sys, "stderr", stream):
            with mock.patch.object(_progress, "_DELAY_SECONDS", 0):
                bar = _progress.ProgressBar("fit", 4)
            bar.update(1, 30)
            bar.hide()
            bar.close(4, 120)
        self.assertRegex(stream.getvalue(), r"^\rfit \[#{5} +\] 1 of 4 calls, 1m 30s left\rfit \[#{20}\] 4 of 4 calls +\n$")
