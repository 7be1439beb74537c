"""The nodes and events of a cluster."""

from __future__ import annotations

import json
from dataclasses import dataclass, field, fields
from datetime import datetime
from typing import Any, Iterator, Literal, Optional

from ._api import Api, segment

EventKind = Literal["node", "task", "alert", "cluster"]


@dataclass(frozen=True)
class Node:
    id: str
    name: str
    #: For example ``online``. See docs/reference/states.md.
    state: str
    draining: bool
    trusted: bool
    #: The resources that the node offers to tasks.
    cpus: float
    memory_bytes: int
    gpu_count: int
    labels: dict[str, str]
    #: All fields that the API returns for the node.
    info: dict[str, Any] = field(repr=False, compare=False)


def _node_of(info: dict[str, Any]) -> Node:
    return Node(**{each.name: info[each.name] for each in fields(Node) if each.name != "info"}, info=info)


class Nodes:
    """The type of ``Client.nodes``."""

    def __init__(self, api: Api) -> None:
        self._api = api

    def get(self, name: str) -> Node:
        """Finds a node by its name or id."""
        return _node_of(self._api.json("GET", "/nodes/" + segment(name)))

    def drain(self, name: str, enabled: bool = True) -> Node:
        """Stops or resumes placing work on a node. Requires the admin role."""
        return _node_of(self._api.json("POST", f"/nodes/{segment(name)}/drain", {"enabled": enabled}))

    def list(self) -> Iterator[Node]:
        return map(_node_of, self._api.pages("/nodes"))


@dataclass(frozen=True)
class Event:
    id: str
    at: datetime
    #: For example ``task.completed``. The type ``gap`` means that some events are no longer available.
    type: str
    node: Optional[str] = None
    task_id: Optional[str] = None
    task_name: Optional[str] = None
    cause: Optional[str] = None


def _event_of(info: dict[str, Any]) -> Event:
    at = datetime.fromisoformat(info["at"].replace("Z", "+00:00"))
    return Event(**{**{each.name: info[each.name] for each in fields(Event)}, "at": at})


class Events:
    """The type of ``Client.events``."""

    def __init__(self, api: Api) -> None:
        self._api = api

    def list(self, *, kind: Optional[EventKind] = None, limit: int = 100) -> Iterator[Event]:
        """Yields the most recent events, oldest first."""
        return map(_event_of, self._api.json("GET", "/events", query={"kind": kind, "limit": limit}))

    def follow(self, *, kind: Optional[EventKind] = None, after: Optional[str] = None) -> Iterator[Event]:
        """Yields every event that occurs after this call, or after the event with the id ``after``. Never ends.

        The stream resumes after a lost connection. Raises MusterError after ten minutes without a connection.
        """
        if after is None:
            # The iterator connects only at its first use, so record the current position now.
            after = next(self._api.events("/stream/events", {"kind": kind}, None, prefix=""))["id"]
        return self._follow(kind, after)

    def _follow(self, kind: Optional[str], after: str) -> Iterator[Event]:
        for message in self._api.follow("/stream/events", {"kind": kind}, after, prefix=""):
            after = message.get("id", after)
            if message.get("event") == "event":
                yield _event_of(json.loads(message["data"]))
            elif message.get("event") == "gap":
                yield Event(after, datetime.now().astimezone(), "gap")
