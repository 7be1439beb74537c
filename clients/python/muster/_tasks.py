"""Remote processes, which run as ordinary cluster tasks."""

from __future__ import annotations

import time
from typing import Any, Optional

from ._api import Api, MusterError, segment

#: The longest long-poll timeout that a node accepts.
_WAIT_MS_MAX = 60_000
_ENDED = frozenset({"completed", "failed", "cancelled", "timeout"})
_TIMED_OUT = 8
_TRANSIENT = ("UNAVAILABLE", "TIMEOUT")
_UNREACHABLE_SECONDS = 600.0


class Job:
    """A remote process. It keeps running after this program exits, until it finishes or is killed."""

    def __init__(self, api: Api, task: dict[str, Any]) -> None:
        self._api = api
        self.id: str = task["id"]
        self._task = task

    def __repr__(self) -> str:
        return f"<muster.Job {self.id} {self._task['state']}>"

    def poll(self) -> Optional[int]:
        """Returns the exit code, or None if the job is queued or running."""
        self._task = self._api.json("GET", self._path())
        return self._exit_code()

    def wait(self, timeout: Optional[float] = None) -> int:
        """Waits for the job and returns its exit code, or the negated signal number if a signal killed it.

        Raises TimeoutError after ``timeout`` seconds. Raises MusterError if the job has neither an exit code nor a
        signal, because it was cancelled before it started or its node was lost.
        """
        last_response = time.monotonic()
        deadline = None if timeout is None else last_response + timeout
        while self._task["state"] not in _ENDED:
            remaining_ms = _WAIT_MS_MAX
            if deadline is not None:
                remaining_ms = min(remaining_ms, max(0, int(1000 * (deadline - time.monotonic()))))
            query = {"timeout_ms": remaining_ms}
            try:
                self._task = self._api.json("GET", self._path("wait"), query=query, timeout=remaining_ms / 1000 + 30)
                last_response = time.monotonic()
            except MusterError as error:
                # The job keeps running while the node or the controller restarts.
                if error.code not in _TRANSIENT or time.monotonic() - last_response > _UNREACHABLE_SECONDS:
                    raise
                time.sleep(min(1.0, remaining_ms / 1000))
            if deadline is not None and time.monotonic() >= deadline and self._task["state"] not in _ENDED:
                raise TimeoutError(f"job {self.id} is still {self._task['state']} after {timeout} s")
        code = self._exit_code()
        if code is None:
            message = f"job {self.id} has no exit code; its state is {self._task['state']}"
            raise MusterError("FAILED", message, self._task.get("reason"))
        return code

    def stdout(self) -> bytes:
        """Returns everything written to standard output so far."""
        return self._output("stdout")

    def stderr(self) -> bytes:
        """Returns everything written to standard error so far."""
        return self._output("stderr")

    def kill(self, signal: str = "SIGTERM") -> None:
        """Sends ``signal`` to the job, followed by SIGKILL if it does not exit."""
        self._api.json("POST", self._path("cancel"), {"signal": signal})

    @property
    def node(self) -> Optional[str]:
        """The node that the job runs on, or last ran on."""
        return self._task.get("node")

    @property
    def reason(self) -> Optional[str]:
        """Why the job could not start or was stopped, as of the last ``poll`` or ``wait``."""
        return self._task.get("reason")

    def _output(self, stream: str) -> bytes:
        accept = {"accept": "application/octet-stream"}
        return self._api.call("GET", self._path("logs"), query={"stream": stream}, headers=accept)

    def _path(self, *more: str) -> str:
        return "/".join(("/tasks", segment(self.id), *more))

    def _exit_code(self) -> Optional[int]:
        if self._task["state"] not in _ENDED:
            return None
        if self._task.get("exit_code") is not None:
            return int(self._task["exit_code"])
        if self._task.get("signal"):
            import signal

            return -int(getattr(signal, self._task["signal"], 0)) or None
        return _TIMED_OUT if self._task["state"] == "timeout" else None
