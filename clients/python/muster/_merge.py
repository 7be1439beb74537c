"""Decides what the changes of a task do to the local directory, as ``src/client/delivery/merge.ts`` does."""

from __future__ import annotations

import base64
import contextlib
import hashlib
import json
import os
import zlib
from typing import Any, Literal, Mapping, NamedTuple, Sequence

from ._directory import LocalDirectory, unescape

Verdict = Literal["write", "remove", "skip", "set-aside", "conflict"]

_UNPACKED_BYTES_MAX = 32 << 20


def merge(
    original: str | None,
    result: str | None,
    local: str | None,
    *,
    is_own_result: bool,
    is_named: bool,
    is_ignored: bool,
    may_remove: bool,
) -> Verdict:
    """The three versions are fingerprints, or None where there is no entry."""
    is_replaceable = local == original or is_own_result
    if result is None:
        if local is None or not may_remove:
            return "skip"
        return "remove" if is_replaceable else "conflict"
    if local is None or local == result or is_replaceable:
        return "write"
    if original is not None:
        return "conflict"
    if is_named:
        return "write"
    return "set-aside" if is_ignored else "conflict"


class Original(NamedTuple):
    """An input that the task has changed or removed, as it was sent."""

    fingerprint: str
    mode: int
    fate: str


class Decision(NamedTuple):
    verdict: Verdict
    reason: str
    #: The local file is an earlier result, of which only the last version is worth keeping.
    is_superseded: bool


def _key_of(words: Sequence[str]) -> str:
    return hashlib.sha256("\0".join(words).encode()).hexdigest()[:16]


class TaskChanges:
    """Collects what ``merge`` needs to know. Call ``save`` at the end."""

    def __init__(self, local: LocalDirectory, task: Mapping[str, Any]) -> None:
        self._local, self._task = local, task
        self._metadata: Mapping[str, Any] = task.get("output_metadata", {})
        #: Whether the task has received files from this directory, and its node has reported on them.
        self._is_origin = local.is_current and "originals" in self._metadata
        packed = base64.b64decode(self._metadata.get("originals", ""))
        listed = json.loads(zlib.decompressobj().decompress(packed, _UNPACKED_BYTES_MAX)) if packed else []
        self.originals = {unescape(it["path"]): Original(it["fingerprint"], it["mode"], it["fate"]) for it in listed}
        self.source = f"{task['array']}.{task['index']}" if task.get("array") else str(task["id"])
        self._is_partial = task["state"] != "completed"
        command, inputs = task["command"], task.get("spec", {}).get("inputs", [])
        self._keys = [_key_of(command), *(_key_of([*(command[:1] or [""]), it["path"]]) for it in inputs[:1])]
        self._delivered: dict[str, Any] | None = None
        self._lines: list[str] = []

    def decide(self, path: str, result: str | None, *, is_named: bool) -> Decision:
        original = self.originals[path].fingerprint if self._is_origin and path in self.originals else None
        local = self._local.fingerprint(path, follows_link=not (result or original or "").startswith(">"))
        earlier = self._earlier_result(path, local) if local not in (None, result) else None
        verdict = merge(
            original,
            result,
            local,
            is_own_result=earlier is not None,
            is_named=is_named or not self._is_origin,
            is_ignored=bool(self._metadata.get("omits_ignored")) or self._local.is_in_cache(path),
            may_remove=self._is_origin and not self._is_partial and not self._task.get("is_untrusted"),
        )
        reason = "the local file has changed since it was sent" if original else "the task did not receive the local file"
        return Decision(verdict, reason, earlier is not None and (not self._is_partial or "is_partial" in earlier))

    def restricts(self, path: str, mode: int) -> bool:
        """Whether the task has taken access away from a local directory, and that may take effect."""
        original = self.originals.get(path)
        may_change = self._is_origin and not self._is_partial and not self._task.get("is_untrusted")
        was_open = original is not None and original.fingerprint == "/" and original.mode & 0o055 == 0o055
        return may_change and was_open and mode & 0o055 != 0o055

    def remember(self, escaped_path: str, fingerprint: str) -> None:
        """Notes that a result of this task is at a path. ``delivered-files.ts`` describes the format."""
        entry = {"path": escaped_path, "fingerprint": fingerprint, "source": self.source, "keys": self._keys}
        partial = {"is_partial": True} if self._is_partial else {}
        self._lines.append(json.dumps({**entry, "ended_at": self._task.get("ended_at") or "", **partial}))

    def save(self) -> None:
        if self._lines and self._local.is_current:
            # The results themselves are in place.
            with contextlib.suppress(OSError):
                flags = os.O_WRONLY | os.O_CREAT | os.O_APPEND | getattr(os, "O_NOFOLLOW", 0)
                with open(os.open(self._local.create_own() / "delivered", flags, 0o600), "w") as file:
                    file.write("\n".join(["", *self._lines, ""]))

    def _earlier_result(self, path: str, local: str | None) -> Mapping[str, Any] | None:
        """Returns the entry of a local file that this work, or an earlier run of it, has delivered."""
        if self._delivered is None:
            self._delivered = {}
            with contextlib.suppress(OSError), open(self._local.own / "delivered", "rb") as file:
                for line in file:
                    with contextlib.suppress(ValueError, KeyError, TypeError):
                        parsed = json.loads(line)
                        self._delivered[unescape(parsed["path"])] = parsed
        entry: Mapping[str, Any] = self._delivered.get(path, {})
        if entry.get("fingerprint") != local:
            return None
        if entry["source"] == self.source:
            return entry
        # The result of concurrent work is as new as this one.
        if entry["ended_at"] > self._task["created_at"] or entry["source"].startswith(f"{self._task.get('array')}."):
            return None
        is_sent = path in self.originals and self.originals[path].fingerprint == local
        is_related = self._metadata.get("omits_ignored") or is_sent or set(entry["keys"]) & set(self._keys)
        return entry if is_related else None
