"""Tests how a map divides its calls among unequal nodes. They need no cluster."""

import json
import unittest
from pathlib import Path
from types import SimpleNamespace
from typing import Any, Optional

from muster._dispatch import Batch, Calls, Slot
from muster._pace import Links, Pace, items_finished_sooner, speeds_of

_CASES = Path(__file__).parents[3] / "src/core/scheduler/fixtures/hold-back.json"
_SPEEDS = {"desktop": 1.0, "pi": 0.125}


class Estimates(unittest.TestCase):
    def test_the_rule_is_that_of_the_controller(self) -> None:
        for case in json.loads(_CASES.read_text()):
            with self.subTest(case["name"]):
                self.assertEqual(items_finished_sooner(case["slowness"], case["busy_slots"]), case["finished_sooner"])

    def test_a_transfer_moves_only_to_a_clearly_faster_link_with_a_similar_cpu(self) -> None:
        links = Links(lambda: {**_SPEEDS, "laptop": 1.0, "tablet": 1.0})
        for node, seconds in (("desktop", 0.1), ("pi", 0.1), ("tablet", 3.0)):
            links.faster_nodes(node, 10 << 20, seconds)
        self.assertEqual(links.faster_nodes("laptop", 2 << 20, 1.0), set())
        self.assertEqual(links.faster_nodes("laptop", 10 << 20, 5.0), {"desktop"})

    def test_measurements_replace_the_benchmark_and_ignore_one_large_item(self) -> None:
        pace = Pace(_SPEEDS)
        for seconds in (100, 2):
            pace.record("desktop", seconds)
        self.assertEqual((pace.seconds_on("desktop"), pace.seconds_on("pi")), (2, 16))
        for seconds in (3, 3):
            pace.record("pi", seconds)
        self.assertEqual(pace.seconds_on("pi"), 3)

    def test_an_untrusted_node_is_not_faster_than_typical(self) -> None:
        nodes = [{"name": "own", "trusted": True, "speed": 2}, {"name": "lent", "trusted": False, "speed": 9}]
        self.assertEqual(speeds_of({**node, "state": "online"} for node in nodes), {"own": 2, "lent": 2})


def _slot(node: Optional[str], is_connected: bool = True) -> Slot:
    slot = Slot()
    worker: Any = SimpleNamespace(node=node, is_connected=is_connected)
    slot.worker, slot.last_node = worker, node if is_connected else None
    return slot


def _calls(items: Any, count: Optional[int], *slots: Slot) -> Calls:
    pool: Any = SimpleNamespace(api=None, node_speeds=dict)
    calls = Calls(pool, abs, items, {}, workers=len(slots), count=count)
    calls._slots, calls._pace = list(slots), Pace(_SPEEDS)
    calls._feed()
    return calls


class LastItems(unittest.TestCase):
    def test_a_slow_worker_takes_a_call_only_if_that_ends_the_map_sooner(self) -> None:
        for size, count, proceeds in ((7, 7, False), (8, 8, True), (7, None, True), (3, None, False)):
            fast, slow = _slot("desktop"), _slot("pi")
            calls = _calls(iter(range(size)), count, fast, slow)
            self.assertEqual((calls._can_proceed(fast), calls._can_proceed(slow)), (True, proceeds), (size, count))

    def test_the_wait_for_a_faster_worker_is_bounded(self) -> None:
        for fast, seconds in ((_slot(None, False), 3), (_slot("desktop", False), 6), (_slot("desktop"), 1801)):
            slow = _slot("pi")
            calls = _calls([1], 1, fast, slow)
            self.assertFalse(calls._can_proceed(slow))
            slow.held_since = (slow.held_since or 0) - seconds
            self.assertTrue(calls._can_proceed(slow))

    def test_each_worker_has_its_own_batch_size(self) -> None:
        fast, slow = _slot("desktop"), _slot("pi")
        fast.batch_calls = 4
        calls = _calls(range(100), 100, fast, slow)
        with calls._changed:
            batches = [calls._take(slot) for slot in (fast, slow, fast)]
        self.assertEqual(batches, [Batch(0, [0, 1, 2, 3]), Batch(4, [4]), Batch(5, [5, 6, 7])])


if __name__ == "__main__":
    unittest.main()
