"""Tests that data-only results arrive unchanged and cannot run code in the client."""

import collections
import dataclasses
import datetime
import decimal
import enum
import fractions
import json
import pathlib
import pickle
import subprocess
import unittest
import uuid
from typing import Any

from muster import MusterError, _data
from muster._pickles import Function

try:
    import numpy
    import pandas
except ImportError:
    pandas = None

_constructed: list[Any] = []
_Pair = collections.namedtuple("_Pair", "x y")


class _Colour(enum.Enum):
    RED = 1


@dataclasses.dataclass(frozen=True)
class _Job:
    command: str

    def __post_init__(self) -> None:
        _constructed.append(self)


class _Failure(Exception):
    def __init__(self, status: int, *, path: str) -> None:
        super().__init__(f"{path}: {status}")
        self.status = status
        _constructed.append(self)

    def describe(self) -> str:
        return "original"


def _load(data: bytes) -> Any:
    return Function(len, True).load(data, is_trusted=False)


def _round_trip(value: Any) -> Any:
    return _load(_data.dumps(value, lambda kind: None))


class DataOnlyResults(unittest.TestCase):
    def assert_rejected(self, *payloads: Any) -> None:
        for payload in payloads:
            with self.subTest(payload), self.assertRaises(MusterError):
                _load(payload if isinstance(payload, bytes) else json.dumps(payload).encode())

    def test_plain_values_round_trip(self) -> None:
        zone = datetime.timezone(datetime.timedelta(hours=2), "east")
        for value in (
            [None, True, 2**80, -0.0, float("inf"), "ä\ud800", b"\xff", bytearray(2), 1j, (), {1}, frozenset("a")],
            [{(1, 2): [3]}, collections.Counter("aab"), collections.OrderedDict(a=1), collections.deque([1], 3)],
            [decimal.Decimal("1.10"), fractions.Fraction(1, 3), uuid.UUID(int=7), pathlib.Path("/a")],
            [datetime.datetime(2026, 1, 2, 3, 4, 5, 6, zone, fold=1), _Colour.RED, _Pair(1, 2), _Job("make")],
            [KeyError("a"), FileNotFoundError(2, "missing", "/a")],
        ):
            self.assertEqual(repr(_round_trip(value)), repr(value))

    def test_decoding_calls_no_constructor(self) -> None:
        values = [_Job("make"), _Failure(404, path="/a")]
        _constructed.clear()
        job, failure = _round_trip(values)
        self.assertEqual((job.command, str(failure), failure.status, _constructed), ("make", "/a: 404", 404, []))

    def test_methods_cannot_be_replaced(self) -> None:
        attributes = ["dict", ["list", "describe"], ["list", 1]]
        failure = _load(json.dumps(["exception", ["tuple", __name__, "_Failure"], ["tuple"], attributes]).encode())
        self.assertEqual(failure.describe(), "original")

    def test_other_objects_cannot_be_encoded(self) -> None:
        for value in (len, object(), _Job, subprocess.CompletedProcess([], 0)):
            self.assertRaises(TypeError, _data.dumps, value, lambda kind: None)

    def test_pickles_and_foreign_classes_are_rejected(self) -> None:
        empty = ["dict", ["list"], ["list"]]
        self.assert_rejected(
            pickle.dumps(1),
            b"[" * 100_000,
            ["eval", "1"],
            ["enum", ["tuple", "builtins", "eval"], "1"],
            ["enum", ["tuple", __name__, "_Job"], "rm"],
            ["enum", ["tuple", __name__, "subprocess.Popen"], "true"],
            ["exception", ["tuple", "builtins", "SystemExit"], ["tuple", 0], empty],
            ["exception", ["tuple", "antigravity", "Error"], ["tuple"], empty],
            ["dataclass", 1, ["list"]],
        )

    @unittest.skipIf(pandas is None, "pandas is not installed")
    def test_arrays_round_trip(self) -> None:
        table = numpy.array([(1, 2.5)], dtype=[("a", "i4"), ("b", ">f8")])
        plain = [numpy.arange(6).reshape(2, 3).T, numpy.zeros((0, 2)), numpy.array(7), numpy.array(["ä", "bc"])]
        times = numpy.array(["2026-01-02"], dtype="M8[D]")
        for array in [*plain, table, times, times.astype(">M8[ms]"), numpy.array([[1, "a"], [None, {}]], object)]:
            copy = _round_trip(array)
            self.assertIs(type(copy), numpy.ndarray)
            self.assertEqual((copy.dtype, copy.shape, copy.tolist()), (array.dtype, array.shape, array.tolist()))
            self.assertTrue(copy.flags.writeable)
        for single in (numpy.float64(0.1), numpy.bool_(True), times[0], table[0]):
            self.assertEqual((type(_round_trip(single)), _round_trip(single)), (type(single), single))

    @unittest.skipIf(pandas is None, "pandas is not installed")
    def test_tables_round_trip(self) -> None:
        days = pandas.date_range("2026-01-01", periods=2, name="day")
        frame = pandas.DataFrame({"n": [1, 2], "x": [0.5, None], "s": ["a", "b"], "t": days})
        for each in (frame, frame.set_index(days), frame.set_index(["n", "s"]), frame.astype({"s": "string"})):
            pandas.testing.assert_frame_equal(_round_trip(each), each)
            pandas.testing.assert_series_equal(_round_trip(each["x"]), each["x"])
        self.assertRaises(TypeError, _round_trip, frame.astype({"s": "category"}))

    def test_raw_bytes_cannot_become_object_pointers(self) -> None:
        one, content = ["tuple", 1], ["bytes", "QUFBQUFBQUE="]
        self.assert_rejected(
            ["array", "|O", one, False, content],
            ["array", ["list", ["tuple", "a", "|O"]], one, False, content],
            ["array", "<i8", ["tuple", 2], False, content],
            ["array", "<i8", one, False, 8],
        )


if __name__ == "__main__":
    unittest.main()
