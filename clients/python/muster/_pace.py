"""Estimates how long a call and its transfer take on each node, so that a map can keep its last items off slow ones."""

from __future__ import annotations

import math
from collections import deque
from typing import Any, Callable, Iterable, Mapping, Optional

#: Absorbs the rounding error of a quotient that should be a whole number.
_TOLERANCE = 1e-9
#: A node's time is the median of its recent batches, so that one large item does not mark it as slow.
_SAMPLES_MIN = 2
_SAMPLES_MAX = 9
#: A smaller transfer fits into the socket's buffer, so its time says nothing about the link.
_TRANSFER_BYTES_MIN = 1 << 20
#: A transfer is given up after this long, plus the other node's time multiplied by the factor. These are the
#: values of ``src/core/scheduler/recalls.ts``.
_TRANSFER_SECONDS_MIN = 2.0
_MARGIN_FACTOR = 1.5
#: The length of a call is unknown, so it never moves to a node with less than this part of its node's speed.
_SPEED_RATIO_MIN = 0.8


def items_finished_sooner(slowness: float, busy_slots: Iterable[float]) -> int:
    """Counts the waiting items that slots with these slownesses will finish before this slot could finish one.

    This is a copy of ``src/core/scheduler/hold-back.ts``, and is tested against the same table.
    """
    return sum(max(0, math.floor(slowness / other + _TOLERANCE) - 1) for other in busy_slots)


def _median(values: Iterable[float]) -> float:
    ordered = sorted(values) or [1.0]
    return ordered[(len(ordered) - 1) // 2]


def speeds_of(nodes: Iterable[Mapping[str, Any]]) -> dict[str, float]:
    """Returns the benchmark result of each online node that has one. An untrusted node is at most typical."""
    known = [node for node in nodes if node["state"] == "online" and node.get("speed")]
    typical = _median(node["speed"] for node in known if node["trusted"])
    return {node["name"]: node["speed"] if node["trusted"] else min(node["speed"], typical) for node in known}


class Pace:
    """Uses the nodes' benchmark results until it has measured them. Not thread-safe."""

    def __init__(self, speeds: Mapping[str, float]) -> None:
        self._speeds = speeds
        self._typical_speed = _median(speeds.values())
        self._best_speed = max(speeds.values(), default=1.0)
        self._samples: dict[str, deque[float]] = {}
        self._measured: dict[str, float] = {}
        #: The seconds of a call at a speed of 1. Before the first measurement, only the ratios of times are valid.
        self._unit = 1.0

    @property
    def is_measured(self) -> bool:
        return bool(self._measured)

    def record(self, node: str, seconds_per_call: float) -> None:
        samples = self._samples.setdefault(node, deque(maxlen=_SAMPLES_MAX))
        samples.append(seconds_per_call)
        if len(samples) >= _SAMPLES_MIN:
            self._measured[node] = _median(samples)
            self._unit = _median(seconds * self._speed_of(name) for name, seconds in self._measured.items())

    def seconds_on(self, node: Optional[str]) -> float:
        """Returns the time of one call. None stands for the node with the best benchmark result."""
        if node is None:
            return self._unit / self._best_speed
        return self._measured.get(node, self._unit / self._speed_of(node))

    def _speed_of(self, node: str) -> float:
        return self._speeds.get(node, self._typical_speed)


class Links:
    """The rates at which the nodes have received batches."""

    def __init__(self, node_speeds: Callable[[], Mapping[str, float]]) -> None:
        self._node_speeds = node_speeds
        self._seconds_per_byte: dict[str, float] = {}

    def faster_nodes(self, node: str, sent_bytes: int, seconds: float) -> set[str]:
        """Records an unfinished transfer, and returns the nodes that would start its calls clearly sooner."""
        if sent_bytes >= _TRANSFER_BYTES_MIN:
            self._seconds_per_byte[node] = seconds / sent_bytes
        if seconds < _TRANSFER_SECONDS_MIN:
            return set()
        speeds = self._node_speeds()
        return {
            other
            for other, seconds_per_byte in list(self._seconds_per_byte.items())
            if other != node
            and _TRANSFER_SECONDS_MIN + _MARGIN_FACTOR * seconds_per_byte * sent_bytes <= seconds
            and speeds.get(other, math.inf) >= _SPEED_RATIO_MIN * speeds.get(node, 0.0)
        }
