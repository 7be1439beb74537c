"""Remote function calls. Workers are ordinary tasks. Calls go directly to a worker's port and are not stored."""

from __future__ import annotations

import atexit
import os
import secrets
import struct
import sys
import threading
import time
import uuid
import warnings
import weakref
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import Any, Callable, NamedTuple, Optional, Sequence, Union

from . import _modules, _packages, _worker
from ._api import Api, MusterError, printable, segment
from ._avoided_nodes import excluding
from ._package_hints import Origin
from ._pace import speeds_of
from ._pickles import Function, PickledCalls
from ._program import program, program_name
from ._sockets import UNREACHABLE_SECONDS
from ._stream import DirectStream, ReadTimeout, Stream, connect_directly
from ._tasks import ENDED

_LENGTH = struct.Struct(">Q")
#: After this long without a response, the client checks whether the worker's task is still running.
_LIVENESS_CHECK_SECONDS = 5.0
#: Limits on the end of a failed worker's log that an error quotes.
_LOG_BYTES_MAX = 4096
_LOG_LINES_MAX = 15
#: Time allowed for a worker to stop. Abandoned calls notice their cancellation within a second.
_SHUTDOWN_SECONDS = 3.0
#: While other calls are ending, the client looks for a released worker at this interval.
_RELEASE_CHECK_SECONDS = 0.05
#: The client stops a worker that has been idle for this long.
_IDLE_SECONDS = 60.0
#: While a worker is idle, the client checks at this interval whether tasks are queued.
QUEUE_CHECK_SECONDS = 0.5
#: How long the client remembers the speeds of the nodes, and of how many. Further nodes count as typical.
_SPEEDS_SECONDS = 60.0
_SPEEDS_MAX = 200
#: How long a worker's submission waits for the first report of its program.
_ANNOUNCE_SECONDS = 1.0
#: How long the client relies on a node's trust before it checks again.
_TRUST_CHECK_SECONDS = 1.0
#: The progress of sending a batch is reported after this many bytes.
_PROGRESS_BYTES = 256 << 10

_AnyStream = Union[Stream, DirectStream]
_Submit = Callable[[dict[str, Any]], Any]
#: Receives the bytes of a batch that have been sent so far, and the seconds that they took.
_OnProgress = Callable[[int, float], None]


class WorkerExited(Exception):
    """The worker's task has finished."""

    def __init__(self, task: dict[str, Any]) -> None:
        cause = task.get("signal") or f"exit code {task.get('exit_code')}"
        super().__init__(task.get("reason") or f"{task['state']}, {cause}")
        self.is_fault = task["state"] not in ("completed", "cancelled")
        #: Whether a user has cancelled the worker, and with it the program.
        self.is_stopped = task["state"] == "cancelled" and not task.get("program", {}).get("was_disconnected")


class AttemptLost(Exception):
    """The worker's node was lost or has run out of memory, and its task restarts as a new attempt."""

    def __init__(self, task: dict[str, Any], attempt: int) -> None:
        ended = next((each for each in task.get("attempts", ()) if each["attempt"] == attempt), {})
        self.is_out_of_memory = ended.get("reason_code") in ("out_of_memory", "out_of_gpu_memory")


class Stopped(Exception):
    """The caller has stopped consuming results."""


class _MeteredStream:
    """Reports the progress of large messages. The last byte always follows the last report."""

    def __init__(self, stream: _AnyStream, on_progress: _OnProgress) -> None:
        self._stream, self._on_progress = stream, on_progress
        self._started_at = time.monotonic()
        self._sent_bytes = self._reported_bytes = 0

    def send(self, *parts: Any) -> None:
        for view in map(memoryview, parts):
            for start in range(0, len(view), _PROGRESS_BYTES):
                if self._sent_bytes - self._reported_bytes >= _PROGRESS_BYTES:
                    self._reported_bytes = self._sent_bytes
                    self._on_progress(self._sent_bytes, time.monotonic() - self._started_at)
                chunk = view[start : start + _PROGRESS_BYTES]
                self._stream.send(chunk)
                self._sent_bytes += len(chunk)


class Worker:
    """A task that executes function calls. Not thread-safe."""

    def __init__(self, api: Api, spec: dict[str, Any], excluded: frozenset[str], submit: _Submit) -> None:
        self._api = api
        #: The nodes on which the task may not run.
        self.excluded = excluded
        self._token = secrets.token_hex(_worker.TOKEN_BYTES // 2)
        self._attempt = 0
        self._batch_count = 0
        self._stream: Optional[_AnyStream] = None
        self._function: Any = None
        self._scope_message = b""
        self._version = (0, 0)
        self.origin = Origin(packages=getattr(spec, "packages", None))
        self._allows_untrusted = bool(spec.get("allow_untrusted"))
        self._is_trusted = False
        self._trust_checked_at = 0.0
        env = {
            **spec.get("env", {}),
            "MUSTER_WORKER": _worker_source() + "\nmain()\n",
            "MUSTER_PROGRAM": program.id,
            "MUSTER_WORKER_FUNCTION": program.function,
            "MUSTER_WORKER_TOKEN": self._token,
            "MUSTER_WORKER_MEMORY": str(spec.get("resources", {}).get("memory_bytes", 0)),
        }
        defaults: dict[str, Any] = {"name": program_name(), "ports": {"calls": {}}, "replace_after_ms": 5000}
        defaults["output_changes"] = not spec.get("outputs")
        body = {**defaults, **spec, **excluding(spec, excluded), "env": env, "command": _packages.worker_command(spec)}
        #: The worker's task, as of the last check.
        self.task: dict[str, Any] = submit(body)
        self.path = "/tasks/" + segment(self.task["id"])

    @property
    def node(self) -> Optional[str]:
        """The node on which the task is starting or running."""
        return self.task["node"] if self.task["state"] in ("assigned", "running") else None

    @property
    def is_connected(self) -> bool:
        return self._stream is not None

    def connect(self, stopped: threading.Event, attempt: int = 0, on_poll: Callable[[], None] = lambda: None) -> None:
        """Waits until the task is running, then connects. It calls ``on_poll`` after each update of ``task``.

        Raises WorkerExited, Stopped, AttemptLost if ``attempt`` is no longer the running attempt, and
        MusterError if the node stays unreachable.
        """
        pause, last_response = 0.02, time.monotonic()
        while self._stream is None:
            try:
                task = self.task = self._api.json("GET", self.path)
                last_response = time.monotonic()
                if task["state"] in ENDED:
                    raise WorkerExited(task)
                if attempt > 0 and (task["state"] != "running" or task["attempt"] != attempt):
                    raise AttemptLost(task, attempt)
                on_poll()
                if task["state"] == "running":
                    self._open_stream(task["attempt"])
                    return
            except (MusterError, OSError, ReadTimeout) as error:
                if isinstance(error, MusterError) and error.code == "NOT_FOUND":
                    raise WorkerExited({"state": "deleted"}) from error
                if time.monotonic() - last_response > UNREACHABLE_SECONDS:
                    raise
            if stopped.wait(pause):
                raise Stopped
            pause = min(1.0, pause * 1.5)

    def start_error(self, exited: WorkerExited) -> MusterError:
        """Describes a worker that has exited before the first connection, with the end of its log."""
        log = b""
        with suppress(MusterError):
            query, accept = {"stream": "stderr", "tail_bytes": _LOG_BYTES_MAX}, {"accept": "application/octet-stream"}
            log = self._api.call("GET", self.path + "/logs", query=query, headers=accept)
        lines = [printable(line) for line in log.decode(errors="replace").splitlines() if line.strip()]
        where = f' on node "{self.task["node"]}"' if self.task.get("node") else ""
        details = f"`muster logs {self.task['id']}` " + ("ends with:" if lines else "shows no error")
        quoted = "".join(f"\n    {line}" for line in lines[-_LOG_LINES_MAX:])
        return MusterError("UNAVAILABLE", f"a function worker failed to start{where}: {exited}", details + quoted)

    def _open_stream(self, attempt: int) -> None:
        """Connects through the controller, and then directly if the node is trusted and reachable."""
        relay = self._api.stream(self.path + "/connect", {"port": "calls", "direct": "true"})
        try:
            self._greet(relay)
            self._attempt, self._function = attempt, None
            self._check_trust()
            direct = connect_directly(relay, self._greet) if self._is_trusted else None
        except BaseException:
            relay.close()
            raise
        self._stream = direct or relay

    def _greet(self, stream: _AnyStream) -> None:
        stream.send(self._token.encode())
        (size,) = _LENGTH.unpack(stream.read(_LENGTH.size, 10.0))
        if not 2 <= size <= _worker.GREETING_BYTES_MAX:
            raise ConnectionError("malformed greeting from a worker")
        greeting = stream.read(size, 10.0)
        self._version = (greeting[0], greeting[1])
        self.origin = self.origin._replace(node=self.task["node"] or "", versions=bytes(greeting[2:]))

    def _check_trust(self) -> None:
        """Determines whether the connection leads to a trusted node. The controller decides this, not the worker."""
        self._trust_checked_at = time.monotonic()
        # Without the option, the controller runs the task only on trusted nodes.
        self._is_trusted = not self._allows_untrusted
        if self._is_trusted:
            return
        try:
            task = self._api.json("GET", self.path)
            if task["attempt"] == self._attempt and task["node_id"]:
                self._is_trusted = self._api.json("GET", "/nodes/" + segment(task["node_id"]))["trusted"] is True
        except MusterError:
            # A node whose trust is unknown is treated as untrusted.
            pass

    def call(
        self, function: Function, calls: PickledCalls, stopped: threading.Event, on_progress: _OnProgress
    ) -> Response:
        """Sends a batch of calls and returns the response. Raises the same exceptions as ``connect``.

        After a lost connection, the calls are sent again only if the worker has not run them.
        If ``on_progress`` raises an exception, no call has started, and the caller must disconnect.
        """
        number, was_trusted = b"", False
        while True:
            attempt, stream = self._attempt, self._stream
            try:
                if stream is None:
                    raise ConnectionError
                if (calls.has_code or function.has_code) and self._version != sys.version_info[:2]:
                    return Response(0, error=self._version_error(), origin=self.origin, is_load_failure=True)
                if number:
                    _send(stream, b"a", number)
                if not number or not (message := self._receive(stream, stopped)):
                    metered = _MeteredStream(stream, on_progress)
                    if self._function is None:
                        _send(metered, b"p", _modules.pickled_packages())
                    if self._function is not function:
                        self._send_function(metered, function)
                    self._batch_count += 1
                    number, was_trusted = _LENGTH.pack(self._batch_count), self._is_trusted
                    _send(metered, b"c" if was_trusted else b"d", number, calls.content, buffers=calls.buffers)
                    message = self._receive(stream, stopped)
                response = self._complete_response(message, stream, was_trusted, stopped)
                if time.monotonic() - self._trust_checked_at > _TRUST_CHECK_SECONDS:
                    self._check_trust()
                if was_trusted and not self._is_trusted:
                    # Trust was withdrawn during the calls, so the pickle must not be loaded.
                    number = b""
                    continue
                return response
            except OSError:
                self.disconnect()
            self.connect(stopped, attempt)

    def _version_error(self) -> MusterError:
        local, remote = ("{}.{}".format(*each) for each in (sys.version_info, self._version))
        return MusterError(
            "FAILED_PRECONDITION",
            f'the function requires Python {local}, but node "{self.origin.node}" runs {remote}',
            suggestion="pass packages=[...] to install this version, or move the function to a module",
        )

    def _send_function(self, stream: _MeteredStream, function: Function) -> None:
        previous, self._function, scope = self._function, function, function.scope
        if scope is None:
            return _send(stream, b"f", *function.pickles, buffers=function.buffers)
        continues = previous is not None and previous.scope is scope
        if not continues or self._scope_message is not scope.message:
            self._scope_message = scope.message
            _send(stream, b"s", self._scope_message)
        for buffer in function.buffers:
            held = (at for at, each in enumerate(previous.buffers if continues else ()) if each == buffer)
            if (index := next(held, None)) is None:
                _send(stream, b"b", buffer)
            else:
                _send(stream, b"r", _LENGTH.pack(index))
        _send(stream, b"g", *function.pickles)

    def _complete_response(
        self, message: bytearray, stream: _AnyStream, is_trusted: bool, stopped: threading.Event
    ) -> Response:
        """Receives the buffers that follow the first message of a response."""
        head = _worker.RESPONSE_HEAD
        call_count, buffer_count, load_seconds = head.unpack_from(message)
        if buffer_count > 0 and not is_trusted:
            raise malformed()
        buffers = [self._receive(stream, stopped) for _ in range(buffer_count)]
        response = Response(call_count, memoryview(message)[head.size :], is_trusted, buffers, origin=self.origin)
        return response._replace(is_load_failure=call_count == 0, load_seconds=load_seconds if is_trusted else 0.0)

    def _receive(self, stream: _AnyStream, stopped: threading.Event) -> bytearray:
        size: Optional[int] = None
        last_response = time.monotonic()
        while True:
            try:
                if size is None:
                    size = _LENGTH.unpack(stream.read(_LENGTH.size, 1.0))[0]
                return stream.read(size, 1.0)
            except ReadTimeout:
                if stopped.is_set():
                    raise Stopped from None
            if time.monotonic() - last_response > _LIVENESS_CHECK_SECONDS:
                if self._has_attempt_ended():
                    raise ConnectionError
                last_response = time.monotonic()

    def _has_attempt_ended(self) -> bool:
        """The relay of a node that has lost power stays open for a while. If the check fails, the call continues."""
        try:
            task = self._api.json("GET", self.path, timeout=_LIVENESS_CHECK_SECONDS)
        except MusterError as error:
            return error.code == "NOT_FOUND"
        return bool(task["state"] != "running" or task["attempt"] != self._attempt)

    def disconnect(self) -> None:
        """Disconnects until the next use."""
        stream, self._stream = self._stream, None
        if stream is not None:
            stream.close()

    def stop(self) -> None:
        """Shuts the worker down so that its task completes. Cancels it if it has not started or does not respond."""
        try:
            if self._try_shutdown():
                return
            self._api.json("POST", self.path + "/cancel", {})
        except (MusterError, OSError):
            # The worker has already exited, or will exit on its idle timeout.
            pass
        finally:
            self.disconnect()

    def _try_shutdown(self) -> bool:
        deadline = time.monotonic() + _SHUTDOWN_SECONDS
        while time.monotonic() < deadline:
            try:
                if self._stream is None:
                    task = self._api.json("GET", self.path)
                    if task["state"] not in ("assigned", "running"):
                        return task["state"] in ENDED
                    self._open_stream(task["attempt"])
                return self._send_exit()
            except (OSError, ReadTimeout, MusterError):
                # The worker may not be listening yet.
                self.disconnect()
                time.sleep(0.05)
        return False

    def _send_exit(self) -> bool:
        """Sends the exit message and waits for the connection to close. Raises ReadTimeout if it stays open."""
        if self._stream is None:
            return False
        _send(self._stream, b"e")
        try:
            while True:
                # Discard any response that is still in flight.
                self._stream.read(1, _SHUTDOWN_SECONDS)
        except OSError:
            return True


def _worker_source() -> str:
    """Returns the worker's source through its loader, because inside a worker it does not come from a file."""
    spec = _worker.__spec__
    return spec.loader.get_source(spec.name)  # type: ignore[union-attr]


def malformed() -> MusterError:
    return MusterError("INTERNAL", "malformed response from a worker")


def _send(stream: Union[_AnyStream, _MeteredStream], kind: bytes, *parts: Any, buffers: Sequence[Any] = ()) -> None:
    for buffer in buffers:
        _send(stream, b"b", buffer)
    size = sum(map(len, parts))
    head = _LENGTH.pack(size + 1) + kind
    if size < _worker.LARGE_BYTES:
        stream.send(b"".join((head, *parts)))
    else:
        stream.send(head, *parts)


class Response(NamedTuple):
    call_count: int
    content: Any = b""
    is_trusted: bool = False
    buffers: Sequence[bytearray] = ()
    #: Set instead of the content for a single call that failed outside the function.
    error: Optional[BaseException] = None
    origin: Origin = Origin()
    #: Whether the worker could not load the function or the batch, so that no call has started.
    is_load_failure: bool = False
    #: The part of the response time that later batches will not need again.
    load_seconds: float = 0.0

    @property
    def size(self) -> int:
        return len(self.content) + sum(map(len, self.buffers))


class Functions:
    """A client's worker pool. Idle workers stay warm for later calls, unless other work is waiting."""

    def __init__(self, api: Api) -> None:
        self.api = api
        # The garbage collector can run the cleanup of an abandoned joblib loop in a thread that holds the lock.
        self._lock = threading.RLock()
        self._idle: list[tuple[str, Worker]] = []
        #: The API paths of the tasks of all workers.
        self._started: list[str] = []
        #: Each thread with the event that stops it.
        self._threads: list[tuple[threading.Thread, threading.Event]] = []
        self._released_at = 0.0
        self._pid = os.getpid()
        self._is_watching = False
        #: The thread that reports this program, and the events for its first report and its end.
        self._reporter: Optional[tuple[threading.Thread, threading.Event, threading.Event]] = None
        self._queue_lock = threading.Lock()
        self._queue_checked_at = float("-inf")
        self._is_work_waiting = False
        self._speeds: tuple[float, dict[str, float]] = (float("-inf"), {})
        #: The executors, whose calls finish before the client closes.
        self._executors: weakref.WeakSet[Any] = weakref.WeakSet()

    def announce(self) -> None:
        """Call this from a thread of ``start`` before it acquires a worker, so that none can outlive the process."""
        with self._lock:
            # After a fork, the thread exists only in the parent.
            if self._reporter is None or not self._reporter[0].is_alive():
                events = threading.Event(), threading.Event()
                arguments = (self.api, self._needs_reporter, *events)
                thread = threading.Thread(target=program.report, args=arguments, daemon=True, name="muster reporter")
                self._reporter = (thread, *events)
                thread.start()
            _, opened, _ = self._reporter
        opened.wait(_ANNOUNCE_SECONDS)

    def _needs_reporter(self) -> bool:
        """Idle workers have a thread too. After False, the next ``announce`` starts another reporter."""
        with self._lock:
            if self._reporter is None or self._reporter[0] is not threading.current_thread():
                return False
            if not any(thread.is_alive() for thread, _ in self._threads):
                self._reporter = None
            return self._reporter is not None

    def is_work_waiting(self) -> bool:
        """Returns whether any task is queued in the cluster. If that is unknown, idle workers are not kept."""
        with self._queue_lock:
            if time.monotonic() - self._queue_checked_at >= QUEUE_CHECK_SECONDS:
                self._queue_checked_at = time.monotonic()
                try:
                    self._is_work_waiting = self.api.json("GET", "/status")["tasks"]["queued"] > 0
                except MusterError:
                    self._is_work_waiting = True
            return self._is_work_waiting

    def node_speeds(self) -> dict[str, float]:
        if time.monotonic() - self._speeds[0] > _SPEEDS_SECONDS:
            with suppress(MusterError):
                self._speeds = (time.monotonic(), speeds_of(islice(self.api.pages("/nodes"), _SPEEDS_MAX)))
        return self._speeds[1]

    def _watch_queue(self, closed: threading.Event) -> None:
        """Thread body: stops the idle workers when other work is waiting. Ends when no worker is idle."""
        while True:
            is_closed = closed.wait(QUEUE_CHECK_SECONDS)
            with self._lock:
                if is_closed or not self._idle:
                    self._is_watching = False
                    return
            if time.monotonic() - self._released_at > _IDLE_SECONDS or self.is_work_waiting():
                self.stop_idle()

    def stop_idle(self) -> None:
        with self._lock:
            idle, self._idle = self._idle, []
        for _, worker in idle:
            worker.stop()

    def acquire(
        self,
        spec: dict[str, Any],
        excluded: frozenset[str] = frozenset(),
        stopped: Optional[threading.Event] = None,
        retry_seconds: float = 0.0,
    ) -> Worker:
        """Returns an idle worker on a node that is not excluded, or a new one. Raises Stopped and MusterError.

        While the cluster is unreachable, it repeats the submission for ``retry_seconds``.
        """
        stopped = stopped or threading.Event()
        deadline = time.monotonic() + _SHUTDOWN_SECONDS
        while True:
            if stopped.is_set():
                raise Stopped
            # The calls of these threads have just finished, so their workers are about to be released or stopped.
            ending = [thread for thread, event in list(self._threads) if event.is_set() and thread.is_alive()]
            found = self._find(spec, excluded)
            if found is not None:
                return found
            if not ending or time.monotonic() > deadline:
                break
            ending[0].join(_RELEASE_CHECK_SECONDS)
        # Stop idle workers with other specs, because the new worker may need their resources.
        self.stop_idle()
        worker = Worker(self.api, spec, excluded, partial(self._submit, stopped, retry_seconds))
        self._started.append(worker.path)
        return worker

    def _submit(self, stopped: threading.Event, retry_seconds: float, task: dict[str, Any]) -> Any:
        key, deadline = str(uuid.uuid4()), time.monotonic() + retry_seconds
        while True:
            try:
                return self.api.submit(task, key)
            except MusterError as error:
                if not error.is_transient or time.monotonic() >= deadline:
                    raise
            if stopped.wait(1.0):
                raise Stopped

    def _find(self, spec: dict[str, Any], excluded: frozenset[str]) -> Optional[Worker]:
        with self._lock:
            if self._pid != os.getpid():
                # After a fork, the child must not use the connections that it inherited.
                self._idle, self._started, self._is_watching, self._pid = [], [], False, os.getpid()
            for index, (known, worker) in enumerate(self._idle):
                if known == repr(spec) and worker.node not in excluded:
                    del self._idle[index]
                    return worker
        return None

    def release(self, spec: dict[str, Any], worker: Worker) -> None:
        with self._lock:
            self._idle.append((repr(spec), worker))
            self._released_at = time.monotonic()
            was_watching, self._is_watching = self._is_watching, True
        if not was_watching:
            closed = threading.Event()
            self.start(lambda: self._watch_queue(closed), 1, closed)

    def start(self, work: Callable[[], None], count: int, stopped: threading.Event) -> None:
        threads = [threading.Thread(target=work, daemon=True, name="muster worker") for _ in range(count)]
        with self._lock:
            if not self._threads:
                atexit.register(self._close_at_exit)
            self._threads = [each for each in self._threads if each[0].is_alive()]
            self._threads += [(thread, stopped) for thread in threads]
            for thread in threads:
                thread.start()

    def add_executor(self, executor: Any) -> None:
        with self._lock:
            self._executors.add(executor)

    def _close_at_exit(self) -> None:
        if self._pid == os.getpid():
            # Ctrl-C also ends the processes of a local pool.
            self.close(waits=not isinstance(getattr(sys, "last_value", None), KeyboardInterrupt))

    def close(self, waits: bool = True) -> None:
        """Stops all workers. With ``waits``, the calls that were submitted to executors finish first."""
        with self._lock:
            executors = list(self._executors) if waits and self._pid == os.getpid() else []
        try:
            for executor in executors:
                executor.wait()
        finally:
            self._stop_all()

    def _stop_all(self) -> None:
        with self._lock:
            reporter = self._reporter
        # A thread that releases its worker can start the watcher, which the second pass stops.
        for _ in range(2):
            with self._lock:
                threads, self._threads = self._threads, []
            for _, stopped in threads:
                stopped.set()
            for thread, _ in threads:
                if thread is not threading.current_thread():
                    thread.join(10)
        atexit.unregister(self._close_at_exit)
        self.stop_idle()
        if reporter is not None:
            thread, _, closed = reporter
            self._reporter = None
            closed.set()
            thread.join(_ANNOUNCE_SECONDS)
        started, self._started = self._started, []
        with suppress(MusterError, OSError):
            for notice in filter(None, map(self._left_files_notice, started)):
                warnings.warn(notice, RuntimeWarning, stacklevel=3)

    def _left_files_notice(self, path: str) -> Optional[str]:
        """Describes the files that the calls of a stopped worker wrote. A process pool would write them locally."""
        try:
            task = self.api.json("GET", path + "/wait", query={"timeout_ms": int(1000 * _SHUTDOWN_SECONDS)})
        except MusterError as error:
            if error.code == "NOT_FOUND":
                return None
            raise
        examples = [it["path"] for it in task["outputs"]] or task.get("undeclared_files", {}).get("examples")
        if not examples:
            return None
        return (
            f"files that remote calls wrote, such as {examples[0]!r}, stay in the cluster; "
            f"download them with: muster fetch {task['id']} --all"
        )
