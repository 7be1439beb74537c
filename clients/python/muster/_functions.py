"""Remote function calls. Workers are ordinary tasks. Calls go directly to a worker's port and are not stored."""

from __future__ import annotations

import abc
import atexit
import os
import secrets
import struct
import sys
import threading
import time
import warnings
import weakref
from collections import deque
from contextlib import closing, suppress
from functools import partial
from itertools import islice
from typing import Any, Callable, Generator, Iterable, Iterator, NamedTuple, Optional, Sequence, Union

from . import _modules, _packages, _worker
from ._api import UNREACHABLE_SECONDS, Api, MusterError, printable, segment
from ._package_hints import Origin, add_hint
from ._pickles import Function, PickledCalls
from ._stream import DirectStream, ReadTimeout, Stream, connect_directly
from ._tasks import ENDED

_LENGTH = struct.Struct(">Q")
#: Target duration of a batch of calls. The batch size adapts to it.
_BATCH_SECONDS = 0.1
_BATCH_CALLS_MAX = 50_000
_BATCH_GROWTH_MAX = 16.0
#: If the input iterator is slow, a partial batch is sent after this time.
_GATHER_SECONDS = 0.05
#: Limits on buffered out-of-order results.
_BUFFERED_BYTES_MAX = 64 << 20
_BUFFERED_BATCHES_MAX = 1000
#: After this long without a response, the client checks whether the worker's task is still running.
_LIVENESS_CHECK_SECONDS = 5.0
#: A call fails after its worker has died this many times while running only that call.
_CRASHES_MAX = 3
#: Limit on consecutive workers that exit before the client can connect.
_START_FAILURES_MAX = 3
#: Limits on the end of a failed worker's log that an error quotes.
_LOG_BYTES_MAX = 4096
_LOG_LINES_MAX = 15
#: A setup command that takes longer than this is reported on stderr.
_SETUP_NOTICE_SECONDS = 5.0
#: Time allowed for a worker to stop. Abandoned calls notice their cancellation within a second.
_SHUTDOWN_SECONDS = 3.0
#: While a worker is idle, the client checks at this interval whether tasks are queued.
_QUEUE_CHECK_SECONDS = 0.5
#: How long the client relies on a node's trust before it checks again.
_TRUST_CHECK_SECONDS = 1.0

_AnyStream = Union[Stream, DirectStream]


class RemoteError(Exception):
    """A crash, a remote exception that cannot be rebuilt locally, or the traceback at the end of a chain of causes."""


class _WorkerExited(Exception):
    """The worker's task has finished."""

    def __init__(self, task: dict[str, Any]) -> None:
        cause = task.get("signal") or f"exit code {task.get('exit_code')}"
        super().__init__(task.get("reason") or f"{task['state']}, {cause}")
        self.is_fault = task["state"] != "completed"


class _AttemptLost(Exception):
    """The worker's node was lost, and its task restarts as a new attempt."""


class _Stopped(Exception):
    """The caller has stopped consuming results."""


class Worker:
    """A task that executes function calls. Not thread-safe."""

    def __init__(self, api: Api, spec: dict[str, Any]) -> None:
        self._api = api
        self._token = secrets.token_hex(_worker.TOKEN_BYTES // 2)
        self._attempt = 0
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
            "MUSTER_WORKER_TOKEN": self._token,
            "MUSTER_WORKER_MEMORY": str(spec.get("resources", {}).get("memory_bytes", 0)),
        }
        defaults = {"name": "functions", "ports": {"calls": {}}, "replace_after_ms": 5000}
        body = {**defaults, **spec, "env": env, "command": _packages.worker_command(spec)}
        #: The worker's task, as of the last check.
        self.task: dict[str, Any] = api.submit(body)
        self.path = "/tasks/" + segment(self.task["id"])

    def connect(self, stopped: threading.Event, attempt: int = 0, on_poll: Callable[[], None] = lambda: None) -> None:
        """Waits until the task is running, then connects. It calls ``on_poll`` after each update of ``task``.

        Raises _WorkerExited, _Stopped, _AttemptLost if ``attempt`` is no longer the running attempt, and
        MusterError if the node stays unreachable.
        """
        pause, last_response = 0.02, time.monotonic()
        while self._stream is None:
            try:
                task = self.task = self._api.json("GET", self.path)
                last_response = time.monotonic()
                if task["state"] in ENDED:
                    raise _WorkerExited(task)
                if attempt > 0 and (task["state"] != "running" or task["attempt"] != attempt):
                    raise _AttemptLost
                on_poll()
                if task["state"] == "running":
                    self._open_stream(task["attempt"])
                    return
            except (MusterError, OSError, ReadTimeout) as error:
                if isinstance(error, MusterError) and error.code == "NOT_FOUND":
                    raise _WorkerExited({"state": "deleted"}) from error
                if time.monotonic() - last_response > UNREACHABLE_SECONDS:
                    raise
            if stopped.wait(pause):
                raise _Stopped
            pause = min(1.0, pause * 1.5)

    def start_error(self, exited: _WorkerExited) -> MusterError:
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

    def call(self, function: Function, calls: PickledCalls, stopped: threading.Event) -> Response:
        """Sends a batch of calls and returns the response. Raises the same exceptions as ``connect``."""
        while True:
            attempt, stream = self._attempt, self._stream
            try:
                if stream is None:
                    raise ConnectionError
                if calls.has_code or function.has_code:
                    _check_version(self._version)
                if self._function is None:
                    _send(stream, b"p", _modules.pickled_packages())
                if self._function is not function:
                    self._send_function(stream, function)
                was_trusted = self._is_trusted
                _send(stream, b"c" if was_trusted else b"d", calls.content, buffers=calls.buffers)
                response = self._receive_response(stream, was_trusted, stopped)
                if time.monotonic() - self._trust_checked_at > _TRUST_CHECK_SECONDS:
                    self._check_trust()
                if was_trusted and not self._is_trusted:
                    # Trust was withdrawn during the calls, so the pickle must not be loaded.
                    continue
                return response
            except OSError:
                self.disconnect()
            self.connect(stopped, attempt)

    def _send_function(self, stream: _AnyStream, function: Function) -> None:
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

    def _receive_response(self, stream: _AnyStream, is_trusted: bool, stopped: threading.Event) -> Response:
        message, head = self._receive(stream, stopped), _worker.RESPONSE_HEAD
        call_count, buffer_count = head.unpack_from(message)
        if buffer_count > 0 and not is_trusted:
            raise _malformed()
        buffers = [self._receive(stream, stopped) for _ in range(buffer_count)]
        return Response(call_count, memoryview(message)[head.size :], is_trusted, buffers, origin=self.origin)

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
                    raise _Stopped from None
            if time.monotonic() - last_response > _LIVENESS_CHECK_SECONDS:
                # A node that loses power does not close its connections.
                task = self._api.json("GET", self.path)
                last_response = time.monotonic()
                if task["state"] != "running" or task["attempt"] != self._attempt:
                    raise ConnectionError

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


def _malformed() -> MusterError:
    return MusterError("INTERNAL", "malformed response from a worker")


def _send(stream: _AnyStream, kind: bytes, *parts: Any, buffers: Sequence[Any] = ()) -> None:
    for buffer in buffers:
        _send(stream, b"b", buffer)
    size = sum(map(len, parts))
    head = _LENGTH.pack(size + 1) + kind
    if size < _worker.LARGE_BYTES:
        stream.send(b"".join((head, *parts)))
    else:
        stream.send(head, *parts)


def _check_version(version: tuple[int, int]) -> None:
    local = sys.version_info[:2]
    if version != local:
        raise MusterError(
            "FAILED_PRECONDITION",
            f"the function requires Python {local[0]}.{local[1]}, but a worker runs {version[0]}.{version[1]}",
            suggestion="pass packages=[...] to install this version, or move the function to a module, which is sent as source",
        )


class Response(NamedTuple):
    call_count: int
    content: Any = b""
    is_trusted: bool = False
    buffers: Sequence[bytearray] = ()
    #: Set instead of the content for a single call that failed outside the function.
    error: Optional[BaseException] = None
    origin: Origin = Origin()

    @property
    def size(self) -> int:
        return len(self.content) + sum(map(len, self.buffers))


class Batch(NamedTuple):
    #: Index of the first call.
    start: int
    calls: list[Any]
    #: Number of times that a worker has died while running exactly this batch.
    crashes: int = 0


class Functions:
    """A client's worker pool. Idle workers stay warm for later calls, unless other work is waiting."""

    def __init__(self, api: Api) -> None:
        self.api = api
        self._lock = threading.Lock()
        self._idle: list[tuple[str, Worker]] = []
        #: The API paths of the tasks of all workers.
        self._started: list[str] = []
        #: Each thread with the event that stops it.
        self._threads: list[tuple[threading.Thread, threading.Event]] = []
        self._released_at = 0.0
        self._pid = os.getpid()
        self._is_watching = False
        self._queue_lock = threading.Lock()
        self._queue_checked_at = float("-inf")
        self._is_work_waiting = False
        #: The executors, whose calls finish before the client closes.
        self._executors: weakref.WeakSet[Any] = weakref.WeakSet()

    def is_work_waiting(self) -> bool:
        """Returns whether any task is queued in the cluster. If that is unknown, idle workers are not kept."""
        with self._queue_lock:
            if time.monotonic() - self._queue_checked_at >= _QUEUE_CHECK_SECONDS:
                self._queue_checked_at = time.monotonic()
                try:
                    self._is_work_waiting = self.api.json("GET", "/status")["tasks"]["queued"] > 0
                except MusterError:
                    self._is_work_waiting = True
            return self._is_work_waiting

    def _watch_queue(self, closed: threading.Event) -> None:
        """Thread body: stops the idle workers when other work is waiting. Ends when no worker is idle."""
        while True:
            is_closed = closed.wait(_QUEUE_CHECK_SECONDS)
            with self._lock:
                if is_closed or not self._idle:
                    self._is_watching = False
                    return
            if time.monotonic() - self._released_at > _worker.IDLE_SECONDS or self.is_work_waiting():
                self._stop_idle()

    def _stop_idle(self) -> None:
        with self._lock:
            idle, self._idle = self._idle, []
        for _, worker in idle:
            worker.stop()

    def acquire(self, spec: dict[str, Any]) -> Worker:
        found = self._find(spec)
        if found is not None:
            return found
        for thread, stopped in list(self._threads):
            # This thread's calls have just finished, so its worker is about to be released or stopped.
            if stopped.is_set() and thread is not threading.current_thread():
                thread.join(_SHUTDOWN_SECONDS)
        found = self._find(spec)
        if found is not None:
            return found
        # Stop idle workers with other specs, because the new worker may need their resources.
        self._stop_idle()
        worker = Worker(self.api, spec)
        self._started.append(worker.path)
        return worker

    def _find(self, spec: dict[str, Any]) -> Optional[Worker]:
        with self._lock:
            if self._pid != os.getpid():
                # After a fork, the child must not use the connections that it inherited.
                self._idle, self._started, self._is_watching, self._pid = [], [], False, os.getpid()
            for index, (known, worker) in enumerate(self._idle):
                if known == repr(spec):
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
        self._stop_idle()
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
        examples = task.get("undeclared_files", {}).get("examples")
        if not examples:
            return None
        return (
            f"files that remote calls wrote, such as {examples[0]!r}, stay on the node for up to a day; "
            f"download them with: muster fetch {task['id']} --all"
        )


class Dispatcher(abc.ABC):
    """Sends batches of calls to workers, with one thread for each worker. Subclasses supply and receive the batches."""

    def __init__(self, pool: Functions, spec: dict[str, Any], crash_class: type[RemoteError] = RemoteError) -> None:
        self._crash_class = crash_class
        self._pool = pool
        self._spec = spec
        self._changed = threading.Condition()
        self._stopped = threading.Event()
        self._waiting: deque[Batch] = deque()
        self._live_threads = 0
        #: The last error that ended a thread.
        self._error: Optional[BaseException] = None
        #: The nodes whose slow setup command has been reported.
        self._reported_nodes: set[str] = set()

    def stop(self) -> None:
        """Returns the idle workers to the pool, and stops those that are running calls."""
        self._stopped.set()
        with self._changed:
            self._changed.notify_all()

    @abc.abstractmethod
    def _call(self, worker: Worker, batch: Batch) -> None:
        """Runs a batch, by calling ``_send``."""

    @abc.abstractmethod
    def _store(self, start: int, response: Response) -> None:
        """Receives the results of the calls from index ``start`` on."""

    def _on_thread_exit(self) -> None:
        pass

    def _start_threads(self, count: int) -> None:
        with self._changed:
            self._live_threads += count
        self._pool.start(self._work, count, self._stopped)

    def _work(self) -> None:
        """Thread body: sends batches to one worker, and replaces the worker when it exits."""
        worker: Optional[Worker] = None
        start_failures = 0
        try:
            while True:
                worker = worker or self._pool.acquire(self._spec)
                try:
                    worker.connect(self._stopped, on_poll=partial(self._report_slow_setup, worker, time.monotonic()))
                    start_failures = 0
                    batch = self._next_batch()
                    if batch is not None:
                        self._call(worker, batch)
                    elif self._stopped.is_set():
                        self._pool.release(self._spec, worker)
                        return
                    elif self._pool.is_work_waiting():
                        worker.stop()
                        worker = None
                        with self._changed:
                            # `Functions.close` stops the calls without a notification.
                            while not self._changed.wait_for(self._has_batch_or_stopped, _QUEUE_CHECK_SECONDS):
                                pass
                        if self._stopped.is_set():
                            return
                except _AttemptLost:
                    continue
                except _WorkerExited as exited:
                    failed, worker = worker, None
                    start_failures += exited.is_fault
                    if start_failures == _START_FAILURES_MAX or failed.task.get("reason_code") == "setup_failed":
                        raise failed.start_error(exited) from None
        except _Stopped:
            if worker is not None:
                worker.stop()
        except BaseException as error:
            with self._changed:
                self._error = error
            if worker is not None:
                # Otherwise the worker would hold its resources until its one-minute idle timeout.
                worker.stop()
        finally:
            with self._changed:
                self._live_threads -= 1
                self._changed.notify_all()
            self._on_thread_exit()

    def _report_slow_setup(self, worker: Worker, since: float) -> None:
        node = worker.task["node"]
        if "setup" not in self._spec or worker.task["state"] != "running" or node in self._reported_nodes:
            return
        if time.monotonic() - since > _SETUP_NOTICE_SECONDS:
            self._reported_nodes.add(node)
            command = f"muster logs --follow {worker.task['id']}"
            print(f'muster: waiting for the environment on node "{node}"; to watch its build, run: {command}', file=sys.stderr)

    def _has_batch_or_stopped(self) -> bool:
        return bool(self._waiting) or self._stopped.is_set()

    def _next_batch(self) -> Optional[Batch]:
        """Returns None if the calls have stopped, or if no batch arrives before the next check of the queue."""
        with self._changed:
            self._changed.wait_for(self._has_batch_or_stopped, _QUEUE_CHECK_SECONDS)
            return self._waiting.popleft() if self._waiting and not self._stopped.is_set() else None

    def _send(self, worker: Worker, function: Function, batch: Batch) -> int:
        """Returns the number of calls that the worker has finished."""
        start, items, _ = batch
        try:
            calls = function.dump_calls(items)
        except BaseException as error:
            self._handle_failure(batch, error)
            return 0
        try:
            response = worker.call(function, calls, self._stopped)
            done = response.call_count or len(items)
            if done > len(items):
                raise _malformed()
        except _WorkerExited as exited:
            self._handle_crash(batch, exited)
            raise
        except BaseException:
            self._requeue([batch])
            raise
        if done < len(items):
            # The batch ran longer than expected. Requeue the rest so that other workers can take it.
            self._requeue([Batch(start + done, items[done:])])
        self._store(start, response._replace(call_count=done))
        return done

    def _requeue(self, batches: list[Batch]) -> None:
        with self._changed:
            self._waiting.extendleft(reversed(batches))
            self._changed.notify_all()

    def _handle_crash(self, batch: Batch, exited: _WorkerExited) -> None:
        crashes = batch.crashes + exited.is_fault
        if len(batch.calls) == 1 and crashes < _CRASHES_MAX:
            self._requeue([batch._replace(crashes=crashes)])
        else:
            text = f"call {batch.start} crashed its worker {_CRASHES_MAX} times: {exited}"
            self._handle_failure(batch, self._crash_class(text))

    def _handle_failure(self, batch: Batch, error: BaseException) -> None:
        """Splits a failed batch and retries the parts to isolate the cause. A single call records the error."""
        start, calls, _ = batch
        if len(calls) > 1:
            size = -(-len(calls) // 8)
            self._requeue([Batch(start + at, calls[at : at + size]) for at in range(0, len(calls), size)])
            return
        self._store(start, Response(1, error=error))


class Calls(Dispatcher):
    """Many calls of one function. The thread that consumes the results also reads the input items."""

    def __init__(
        self,
        pool: Functions,
        function: Callable[..., Any],
        calls: Iterable[Any],
        spec: dict[str, Any],
        *,
        workers: int,
        is_unary: bool = False,
        returns_exceptions: bool = False,
        progress: Optional[Callable[[int], Any]] = None,
    ) -> None:
        super().__init__(pool, spec)
        self._function = Function(function, bool(spec.get("allow_untrusted")), is_unary)
        self._source = iter(calls)
        #: Reading from these types cannot block, so it needs no deadline.
        self._is_in_memory = type(calls) in (list, tuple, range)
        self._workers = workers
        self._returns_exceptions = returns_exceptions
        self._progress = progress
        #: Undecoded responses, keyed by the index of the batch's first call.
        self._responses: dict[int, Response] = {}
        self._buffered_bytes = 0
        self._batch_calls = 1
        self._input_count = 0
        self._input_exhausted = False
        self._finished = 0

    def results(self) -> Iterator[Any]:
        with closing(self._batches()) as batches:
            for values, failed in batches:
                if failed and not self._returns_exceptions:
                    yield from values[: failed[0]]
                    raise values[failed[0]]
                yield from values

    def result(self) -> Any:
        """Returns the result of the only call. Unlike a generator, this method can raise StopIteration."""
        (((value,), failed),) = self._batches()
        if failed:
            raise value
        return value

    def _batches(self) -> Generator[tuple[list[Any], list[int]], None, None]:
        """Yields batches in order, as ``decode`` returns them."""
        self._start_threads(self._workers)
        next_index, reported = 0, 0
        try:
            while True:
                self._feed()
                with self._changed:
                    while next_index not in self._responses and not self._needs_input:
                        if self._live_threads == 0:
                            raise self._error or MusterError("CANCELLED", "the client was closed")
                        if self._input_exhausted and next_index == self._input_count:
                            return
                        self._changed.wait()
                    response = self._responses.pop(next_index, Response(0))
                    self._buffered_bytes -= response.size
                    finished = self._finished
                if self._progress is not None and finished != reported:
                    reported = finished
                    self._progress(finished)
                next_index += response.call_count
                if response.call_count > 0:
                    yield decode(self._function, response)
        finally:
            self.stop()

    @property
    def _needs_input(self) -> bool:
        is_full = self._buffered_bytes > _BUFFERED_BYTES_MAX or len(self._responses) > _BUFFERED_BATCHES_MAX
        return not self._input_exhausted and not is_full and len(self._waiting) < 2 * self._workers

    def _feed(self) -> None:
        while self._needs_input:
            deadline = time.monotonic() + _GATHER_SECONDS
            # Worker threads change the batch size at any time.
            size = self._batch_calls
            calls = list(islice(self._source, size)) if self._is_in_memory else []
            for call in islice(self._source, size - len(calls)):
                calls.append(call)
                if time.monotonic() > deadline:
                    break
            else:
                self._input_exhausted = len(calls) < size
            with self._changed:
                if calls:
                    self._waiting.append(Batch(self._input_count, calls))
                self._input_count += len(calls)
                self._changed.notify_all()

    def _call(self, worker: Worker, batch: Batch) -> None:
        started = time.monotonic()
        done = self._send(worker, self._function, batch)
        if done > 0 and (done >= self._batch_calls or done < len(batch.calls)):
            target = int(done * min(_BATCH_GROWTH_MAX, _BATCH_SECONDS / max(time.monotonic() - started, 1e-6)))
            self._batch_calls = max(1, min(_BATCH_CALLS_MAX, target))

    def _store(self, start: int, response: Response) -> None:
        with self._changed:
            self._responses[start] = response
            self._buffered_bytes += response.size
            self._finished += response.call_count
            self._changed.notify_all()


def decode(function: Function, response: Response) -> tuple[list[Any], list[int]]:
    """Returns the result or exception of each call, and the sorted indexes of the calls that failed."""
    if response.error is not None:
        return [response.error], [0]
    try:
        outcome, batch_error = function.load(response.content, response.is_trusted, response.buffers)
    except Exception as error:
        add_hint(error, response.origin, list(function.modules), is_unpickling=True)
        raise
    if batch_error is not None:
        raise _exception(function, batch_error, response, is_unpickling=True)
    values, errors = outcome
    if type(values) is not list or type(errors) is not dict or len(values) != response.call_count:
        raise _malformed()
    for index, error in errors.items():
        if type(index) is not int or not 0 <= index < len(values):
            raise _malformed()
        values[index] = _exception(function, error, response, is_unpickling=False)
    return values, sorted(errors)


def _exception(
    function: Function, encoded: tuple[list[bytes], str, str], response: Response, is_unpickling: bool
) -> BaseException:
    """Rebuilds an exception and its causes. The last cause carries the node's name and the remote traceback."""
    parts, text, stack = encoded
    stack = f'raised on node "{response.origin.node}":\n{stack}'
    chain: list[BaseException] = []
    for part in parts:
        try:
            error = function.load(part, response.is_trusted)
        except Exception:
            break
        if not isinstance(error, BaseException):
            break
        chain.append(error)
    if not chain:
        return RemoteError(f"{text}\n{stack}".rstrip())
    for error, cause in zip(chain, [*chain[1:], RemoteError(stack)]):
        # The class of an exception can be a frozen dataclass.
        object.__setattr__(error, "__cause__", cause)
    add_hint(chain[0], response.origin, list(function.modules), is_unpickling)
    return chain[0]
