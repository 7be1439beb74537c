"""Tasks: submitting, finding and waiting for them, and reading their output."""

from __future__ import annotations

import base64
import json
import signal
import struct
from pathlib import Path
from subprocess import CompletedProcess
from typing import Any, Iterator, Literal, Optional, Sequence

from . import _files
from ._api import Api, MusterError, segment
from ._options import LocalPath, NamedTaskOptions, Unpack, command_of, list_of
from ._packages import spec_of
from ._stream import ReadTimeout

TaskState = Literal["pending", "queued", "assigned", "running", "completed", "failed", "cancelled", "timeout"]
ENDED = frozenset({"completed", "failed", "cancelled", "timeout"})
#: The exit code of ``muster run`` for a task that has timed out.
_TIMED_OUT = 8


class Task:
    """A task. It keeps running after this program exits, until it finishes or is cancelled.

    The properties describe the task as of the last call of ``poll`` or ``wait``.
    """

    def __init__(self, api: Api, info: dict[str, Any]) -> None:
        self._api = api
        self.id: str = info["id"]
        #: All fields that the API returns for the task.
        self.info = info

    def __repr__(self) -> str:
        return f"<muster.Task {self.id} {self.state}>"

    @property
    def state(self) -> TaskState:
        return self.info["state"]

    @property
    def node(self) -> Optional[str]:
        """The node that the task runs on, or last ran on."""
        return self.info["node"]

    @property
    def reason(self) -> Optional[str]:
        """Why the task could not start or was stopped."""
        return self.info["reason"]

    @property
    def index(self) -> Optional[int]:
        """The task's index in its job array."""
        return self.info["index"]

    @property
    def exit_code(self) -> Optional[int]:
        """The exit code, or the negated signal number if a signal killed the task. None if it has neither.

        It is 0 only for a completed task. If the command of any other task exited with 0, it is 8 after a timeout and
        1 otherwise, as with ``muster run``. ``info["exit_code"]`` always holds the command's own code.
        """
        if self.state not in ENDED:
            return None
        if self.info["exit_code"] == 0 and self.state != "completed":
            return _TIMED_OUT if self.state == "timeout" else 1
        if self.info["exit_code"] is not None:
            return int(self.info["exit_code"])
        if self.info["signal"]:
            return -int(getattr(signal, self.info["signal"], 0)) or None
        return _TIMED_OUT if self.state == "timeout" else None

    def poll(self) -> Optional[int]:
        """Updates the properties and returns ``exit_code``."""
        self.info = self._api.json("GET", self._path())
        return self.exit_code

    def wait(self, timeout: Optional[float] = None) -> int:
        """Waits for the task to end and returns ``exit_code``.

        Raises TimeoutError after ``timeout`` seconds. Raises MusterError if the task has neither an exit code nor a
        signal, because it was cancelled before it started or its node was lost.
        """
        if self.state not in ENDED:
            for self.info in self._api.long_poll(self._path("wait"), dict, timeout, f"task {self.id}"):
                if self.state in ENDED:
                    break
        if self.exit_code is None:
            raise MusterError("FAILED", f"task {self.id} has no exit code; its state is {self.state}", self.reason)
        return self.exit_code

    def why(self) -> str:
        """Explains in one sentence why the task is waiting."""
        return str(self._api.json("GET", self._path("why"))["summary"])

    def stdout(self) -> bytes:
        """Returns everything written to standard output so far. If that is all of it, it counts as fetched."""
        content = self._log("stdout")
        _files.confirm_stdout(self._api, self.id, len(content))
        return content

    def stderr(self) -> bytes:
        """Returns everything written to standard error so far."""
        return self._log("stderr")

    def logs(self, stream: Literal["stdout", "stderr", "both"] = "both") -> Iterator[bytes]:
        """Yields the output as it is written, until the task has ended. It resumes after a lost connection."""
        stdout_bytes: dict[int, int] = {}
        for message in self._api.follow(self._path("logs"), {"follow": True, "stream": stream}, None):
            kind, data = message.get("event"), json.loads(message.get("data") or "{}")
            if kind == "log":
                chunk = base64.b64decode(data["base64"]) if "base64" in data else data["text"].encode()
                yield chunk
                if data["stream"] == "stdout":
                    stdout_bytes[data["attempt"]] = stdout_bytes.get(data["attempt"], 0) + len(chunk)
            elif kind == "failure":
                raise MusterError.from_json(data)
            elif kind == "end":
                self.info = data
                _files.confirm_stdout(self._api, self.id, stdout_bytes.get(data["attempt"], 0))
                return

    def exec(
        self, command: Sequence[LocalPath], *, input: bytes = b"", timeout: Optional[float] = None
    ) -> CompletedProcess[bytes]:
        """Runs a command in the running task, like ``subprocess.run`` with ``capture_output``.

        After ``timeout`` seconds, it terminates the command and raises TimeoutError.
        """
        words = command_of(command)
        stream = self._api.stream("/attach", {"task": self.id, "pipes": "true", "command": json.dumps(words)})
        try:
            frames, last = stream.converse(input, b'{"type":"eof"}', timeout)
        except ReadTimeout:
            raise TimeoutError(f"the command has not ended after {timeout} s") from None
        except OSError as error:
            raise MusterError("UNAVAILABLE", "the connection to the command was lost", str(error)) from error
        finally:
            stream.close()
        end = json.loads(last)
        if end["type"] != "exit":
            raise MusterError.from_json(end)
        # The output has the multiplexed format of Docker's attach API.
        output = {1: bytearray(), 2: bytearray()}
        while frames:
            descriptor, size = struct.unpack_from(">B3xI", frames)
            output[descriptor] += frames[8 : 8 + size]
            del frames[: 8 + size]
        code = -int(getattr(signal, end["signal"] or "", 1)) if end["exit_code"] is None else end["exit_code"]
        return CompletedProcess(words, code, bytes(output[1]), bytes(output[2]))

    def read_output(self, path: str) -> bytes:
        """Waits for the task to end, and returns the content of one output file, which then counts as fetched."""
        return _files.read(self._api, self._ended(), path)

    def download(
        self, directory: LocalPath = ".", patterns: Optional[Sequence[str]] = None, *, all_files: bool = False
    ) -> list[Path]:
        """Waits for the task to end, saves its output files in ``directory``, and returns their paths.

        ``patterns`` selects among the outputs, and ``all_files`` adds the results that only the task's node has. A file
        that is replaced is kept in ``.muster/replaced``. Raises MusterError if the task succeeded without producing a
        requested output, after saving the others.
        """
        task = self._ended()
        declared = [*task["spec"].get("outputs", []), *(["."] if task["spec"].get("output_changes") else [])]
        wanted = declared if patterns is None else list_of("patterns", patterns)
        saved = _files.download(self._api, task, wanted, Path(directory), all_files)
        if task["outputs_missing"] and patterns is None and not all_files:
            # The reason includes the command that fetches the files from the node.
            raise MusterError("NOT_FOUND", f"outputs of task {self.id} are missing", self.reason)
        return saved

    def cancel(self, signal: str = "SIGTERM") -> None:
        """Removes a waiting task from the queue. A running task gets ``signal``, and SIGKILL if it does not exit."""
        self._api.json("POST", self._path("cancel"), {"signal": signal})

    #: The name in Ether's API.
    kill = cancel

    def _ended(self) -> dict[str, Any]:
        if self.state not in ENDED:
            self.wait()
        if "spec" not in self.info:
            self.poll()
        return self.info

    def _log(self, stream: str) -> bytes:
        accept = {"accept": "application/octet-stream"}
        return self._api.call("GET", self._path("logs"), query={"stream": stream}, headers=accept)

    def _path(self, *more: str) -> str:
        return "/".join(("/tasks", segment(self.id), *more))


class Tasks:
    """The type of ``Client.tasks``."""

    def __init__(self, api: Api) -> None:
        self._api = api

    def submit(self, command: Sequence[LocalPath], **options: Unpack[NamedTaskOptions]) -> Task:
        """Uploads the inputs and submits a task. Returns when the task is stored. The command runs without a shell."""
        words = command_of(command)
        return Task(self._api, self._api.submit({**spec_of(self._api, options), "command": words}))

    def get(self, id: str) -> Task:
        """Finds a task by its id, a unique prefix of its id, or its name."""
        return Task(self._api, self._api.json("GET", "/tasks/" + segment(id)))

    def list(
        self,
        *,
        state: Optional[TaskState] = None,
        name: Optional[str] = None,
        node: Optional[str] = None,
        owner: Optional[str] = None,
    ) -> Iterator[Task]:
        """Yields the matching tasks, newest first. Further pages are fetched as the loop needs them."""
        return find_tasks(self._api, {"state": state, "name": name, "node": node, "owner": owner})


def find_tasks(api: Api, query: dict[str, Any]) -> Iterator[Task]:
    # The list changes constantly, so pages continue after an id instead of at a position.
    after = None
    while page := api.json("GET", "/tasks", query={**query, "after": after}):
        yield from (Task(api, info) for info in page)
        after = page[-1]["id"]
