"""What workers answer arrives as it was, and does nothing here."""

import enum
import pickle
import unittest
from typing import Any

from muster import MusterError, _pickles, _worker

try:
    import numpy
except ImportError:
    numpy = None  # type: ignore[assignment]


class _Usual:
    pass


class _Other:
    pass


class _Job(_Usual):
    command = "make"


class _Color(enum.Enum):
    RED = 1


class _Made:
    """Whatever a pickle can say: a call, and what is told to its result."""

    def __init__(self, *how: Any) -> None:
        self._how = how

    def __reduce__(self) -> Any:
        return self._how


def _arrived(value: Any) -> Any:
    return _pickles.loads(_worker._dumps(value), False)


class Answers(unittest.TestCase):
    def test_functions_are_not_taken(self) -> None:
        for made in (_Made(eval, ("1",)), _Made(_worker.make_function, (b"", "", "", None))):
            with self.assertRaises(MusterError):
                _pickles.loads(pickle.dumps(made), False)

    def test_classes_stay_as_they_are(self) -> None:
        job, color = f"c{__name__}\n_Job\n".encode(), f"c{__name__}\n_Color\n".encode()
        self.assertIs(type(_pickles.loads(job + b")\x81.", False)), _Job)
        self.assertIs(_pickles.loads(color + b"K\x01\x85R.", False), _Color.RED)
        # None and a dictionary: attributes, to be set one by one.
        command, value = b"}X\x07\x00\x00\x00commandX\x02\x00\x00\x00rms", b"}X\x07\x00\x00\x00_value_K\x02s"
        for told in (job + b"N" + command + b"\x86b.", color + b"K\x01\x85R" + value + b"b."):
            with self.assertRaises(MusterError):
                _pickles.loads(told, False)
        bases, other = b"}X\x09\x00\x00\x00__bases__(", f"c{__name__}\n_Other\n".encode()
        with self.assertRaises(MusterError):
            _pickles.loads(job + b"N" + bases + other + b"ts\x86b.", False)
        self.assertEqual((_Job.command, _Job.__bases__, _Color.RED.value), ("make", (_Usual,), 1))

    @unittest.skipIf(numpy is None, "numpy is not installed")
    def test_arrays_arrive_as_they_were(self) -> None:
        table = numpy.array([(1, 2.5)], dtype=[("a", "i4"), ("b", ">f8")])
        plain = [numpy.arange(6).reshape(2, 3).T, numpy.zeros((0, 2)), numpy.array(7), numpy.array(["ä", "bc"])]
        times = numpy.array(["2026-01-02"], dtype="M8[D]")
        for array in [*plain, table, times, times.astype(">M8[ms]"), numpy.array([[1, "a"], [None, {}]], object)]:
            there = _arrived(array)
            self.assertIs(type(there), numpy.ndarray)
            self.assertEqual((there.dtype, there.shape, there.tolist()), (array.dtype, array.shape, array.tolist()))
            self.assertTrue(there.flags.writeable)
        for single in (numpy.float64(0.1), numpy.bool_(True), times[0], table[0]):
            self.assertEqual((type(_arrived(single)), _arrived(single)), (type(single), single))

    @unittest.skipIf(numpy is None, "numpy is not installed")
    def test_no_bytes_are_taken_for_references(self) -> None:
        # Objects that are said to be none: to look at such an array is to follow an address of the sender's choice.
        kind = _Made(numpy.dtype, ("O8", False, True), (3, "|", None, None, None, -1, -1, 0))
        for made in (
            _Made(numpy.zeros(0).__reduce__()[0], (numpy.ndarray, (0,), b"b"), (1, (1,), kind, False, b"A" * 8)),
            _Made(_worker.make_array, (kind, (1,), False, bytearray(8))),
            _Made(_worker.make_array, ([("a", "|O")], (1,), False, bytearray(8))),
            _Made(_worker.make_array, ("|O", (1,), False, bytearray(8))),
            _Made(_worker.make_array, ("<i8", (2,), False, bytearray(8))),
        ):
            with self.subTest(made._how), self.assertRaises((MusterError, ValueError, TypeError)):
                _pickles.loads(pickle.dumps(made), False)

    @unittest.skipIf(numpy is None, "numpy is not installed")
    def test_arrays_do_not_share_memory_with_other_values(self) -> None:
        content = bytearray(8)
        result = (_Made(_worker.make_array, ("<i8", (1,), False, content)), content)
        array, buffer = _pickles.loads(pickle.dumps(result, 5), False)
        buffer[0] = 1
        self.assertEqual(array.tolist(), [0])


if __name__ == "__main__":
    unittest.main()
