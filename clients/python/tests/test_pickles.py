"""Tests that worker results arrive unchanged and cannot run code in the client."""

import enum
import pickle
import unittest
from typing import Any

from muster import MusterError, _pickles, _worker

try:
    import numpy
except ImportError:
    numpy = None  # type: ignore[assignment]


class _Base:
    pass


class _Other:
    pass


class _Job(_Base):
    command = "make"


class _Color(enum.Enum):
    RED = 1


class _Reduce:
    """Pickles as an arbitrary reduce tuple: a call, and the state to set on its result."""

    def __init__(self, *reduced: Any) -> None:
        self._reduced = reduced

    def __reduce__(self) -> Any:
        return self._reduced


def _round_trip(value: Any) -> Any:
    return _pickles.loads(_worker._dumps(value), False)


class Results(unittest.TestCase):
    def test_functions_are_rejected(self) -> None:
        for payload in (_Reduce(eval, ("1",)), _Reduce(_worker.make_function, (b"", "", "", None))):
            with self.assertRaises(MusterError):
                _pickles.loads(pickle.dumps(payload), False)

    def test_classes_cannot_be_modified(self) -> None:
        job, color = f"c{__name__}\n_Job\n".encode(), f"c{__name__}\n_Color\n".encode()
        self.assertIs(type(_pickles.loads(job + b")\x81.", False)), _Job)
        self.assertIs(_pickles.loads(color + b"K\x01\x85R.", False), _Color.RED)
        # A state of (None, dict) makes pickle set each entry as an attribute.
        command, value = b"}X\x07\x00\x00\x00commandX\x02\x00\x00\x00rms", b"}X\x07\x00\x00\x00_value_K\x02s"
        for attack in (job + b"N" + command + b"\x86b.", color + b"K\x01\x85R" + value + b"b."):
            with self.assertRaises(MusterError):
                _pickles.loads(attack, False)
        bases, other = b"}X\x09\x00\x00\x00__bases__(", f"c{__name__}\n_Other\n".encode()
        with self.assertRaises(MusterError):
            _pickles.loads(job + b"N" + bases + other + b"ts\x86b.", False)
        self.assertEqual((_Job.command, _Job.__bases__, _Color.RED.value), ("make", (_Base,), 1))

    @unittest.skipIf(numpy is None, "numpy is not installed")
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

    @unittest.skipIf(numpy is None, "numpy is not installed")
    def test_raw_bytes_cannot_become_object_pointers(self) -> None:
        # An object dtype with its object flag cleared. Reading such an array follows a pointer chosen by the sender.
        kind = _Reduce(numpy.dtype, ("O8", False, True), (3, "|", None, None, None, -1, -1, 0))
        for payload in (
            _Reduce(numpy.zeros(0).__reduce__()[0], (numpy.ndarray, (0,), b"b"), (1, (1,), kind, False, b"A" * 8)),
            _Reduce(_worker.make_array, (kind, (1,), False, bytearray(8))),
            _Reduce(_worker.make_array, ([("a", "|O")], (1,), False, bytearray(8))),
            _Reduce(_worker.make_array, ("|O", (1,), False, bytearray(8))),
            _Reduce(_worker.make_array, ("<i8", (2,), False, bytearray(8))),
        ):
            with self.subTest(payload._reduced), self.assertRaises((MusterError, ValueError, TypeError)):
                _pickles.loads(pickle.dumps(payload), False)

    @unittest.skipIf(numpy is None, "numpy is not installed")
    def test_arrays_do_not_share_memory_with_other_values(self) -> None:
        content = bytearray(8)
        result = (_Reduce(_worker.make_array, ("<i8", (1,), False, content)), content)
        array, buffer = _pickles.loads(pickle.dumps(result, 5), False)
        buffer[0] = 1
        self.assertEqual(array.tolist(), [0])


if __name__ == "__main__":
    unittest.main()
