"""The nodes on which the workers of one map or executor cannot start, or cannot load a call.

A node is *suspected* at its first failure, and is avoided from then on. It is *confirmed*, with one warning, when
another node does what has failed. If no other node can, the fault is the program's: the suspects are cleared, and
all further failures are reported as errors.
"""

from __future__ import annotations

import threading
import warnings
from typing import Any, Optional

from ._api import Api, MusterError


def excluding(spec: dict[str, Any], nodes: frozenset[str]) -> dict[str, Any]:
    """Returns the fields that keep a task off these nodes."""
    requirements = spec.get("requirements", {})
    terms = [requirements.get("node", ""), *(f"-{name}" for name in sorted(nodes))]
    return {"requirements": {**requirements, "node": " ".join(terms).strip()}} if nodes else {}


class AvoidedNodes:
    """Thread-safe."""

    def __init__(self, api: Api, spec: dict[str, Any]) -> None:
        self._api = api
        self._spec = spec
        self._lock = threading.Lock()
        self._has_given_up = False
        self.names: frozenset[str] = frozenset()
        #: For each suspect, its error and the call that has failed, or None if its worker did not start.
        self.suspects: dict[str, tuple[BaseException, Optional[int]]] = {}

    def add(self, node: str, error: BaseException, call: Optional[int] = None) -> bool:
        """Avoids a node. Returns False if no other node is left to try."""
        with self._lock:
            if node in self.names or self._has_given_up:
                return node in self.names
            self.names |= {node}
            self.suspects[node] = (error, call)
        if not self._has_alternative():
            self.give_up()
        return node in self.names

    def _has_alternative(self) -> bool:
        try:
            nodes = self._api.json("GET", "/nodes", query={"where": self._spec.get("requirements", {}).get("node")})
        except MusterError:
            return False
        return any(
            node["name"] not in self.names
            and node["state"] == "online"
            and node["cpus"] > 0
            and not node["draining"]
            and (node["trusted"] or self._spec.get("allow_untrusted"))
            for node in nodes
        )

    def give_up(self) -> None:
        with self._lock:
            self.names = self.names.difference(self.suspects)
            self.suspects, self._has_given_up = {}, True

    def confirm(self, node: str, calls: range) -> None:
        """Records that a node has loaded these calls."""
        with self._lock:
            confirmed = {
                name: error
                for name, (error, call) in self.suspects.items()
                if node not in self.names and (call is None or call in calls)
            }
            self.suspects = {name: each for name, each in self.suspects.items() if name not in confirmed}
        for name, error in confirmed.items():
            text = f'node "{name}" cannot run these calls, so other nodes run them: {type(error).__name__}: {error}'
            warnings.warn(text, RuntimeWarning)
