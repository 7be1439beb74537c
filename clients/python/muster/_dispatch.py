"""Distributes function calls among workers, in batches, and decodes their results."""

from __future__ import annotations

import abc
import sys
import threading
import time
from collections import deque
from contextlib import closing, suppress
from functools import partial
from itertools import islice
from typing import Any, Callable, Generator, Iterable, Iterator, NamedTuple, Optional

from ._api import MusterError, printable
from ._avoided_nodes import AvoidedNodes
from ._functions import QUEUE_CHECK_SECONDS, AttemptLost, Functions, Response, Stopped, Worker, WorkerExited, malformed
from ._pace import Links, Pace, items_finished_sooner
from ._package_hints import add_hint
from ._pickles import Function
from ._program import function_name, program
from ._progress import REDRAW_SECONDS, ProgressBar
from ._sockets import UNREACHABLE_SECONDS
from ._worker import ABSENCE_SECONDS_MIN

#: Target duration of a batch of calls. The batch size adapts to it.
_BATCH_SECONDS = 0.1
_BATCH_CALLS_MAX = 50_000
_BATCH_GROWTH_MAX = 16.0
#: If the input iterator is slow, a partial batch is sent after this time.
_GATHER_SECONDS = 0.05
#: How long a slow worker counts on faster ones that have no node yet, and on those that are still starting.
_PLACEMENT_SECONDS = 2.0
_STARTUP_SECONDS = 5.0
#: Bounds on how long a slow worker stays idle for faster ones. The upper one applies until calls have been measured.
_HOLD_SECONDS_MIN = 60.0
_HOLD_SECONDS_MAX = 1800.0
#: Limits on buffered out-of-order results.
_BUFFERED_BYTES_MAX = 64 << 20
_BUFFERED_BATCHES_MAX = 1000
#: A call fails after its worker has died this many times while running only that call.
_CRASHES_MAX = 3
#: A call fails after it has been interrupted for lack of memory this often, as a task does (`shortageRerunsMax`).
_SHORTAGES_MAX = 10
#: Limit on consecutive workers that exit before the client can connect.
_START_FAILURES_MAX = 3
#: The causes of a failed start that another worker on the same node would meet again.
_LASTING_FAILURES = ("packages_failed", "setup_failed")
#: How long a call that has failed to load waits for room on another node, before it fails.
_ALTERNATIVE_SECONDS = 30.0
#: An installation or a setup command that takes longer than this is reported on stderr.
_SETUP_NOTICE_SECONDS = 5.0
#: If no worker has a node after this time, the reason is reported on stderr.
_WAIT_NOTICE_SECONDS = 2.0


class RemoteError(Exception):
    """A crash, a remote exception that cannot be rebuilt locally, or the traceback at the end of a chain of causes."""


class Batch(NamedTuple):
    #: Index of the first call.
    start: int
    calls: list[Any]
    #: Number of times that a worker has died while running exactly this batch.
    crashes: int = 0
    #: Number of times that its node has run out of memory.
    shortages: int = 0
    #: Whether the batch has been taken back from a slow link. That happens at most once.
    was_recalled: bool = False


class Slot:
    """The state of one dispatcher thread."""

    def __init__(self) -> None:
        self.worker: Optional[Worker] = None
        #: The node of the last connected worker, which may have stopped since.
        self.last_node: Optional[str] = None
        self.batch_calls = 1
        #: Whether the slot has a connected worker, and is waiting for a batch.
        self.is_idle = False
        #: A batch that a slot with a slower link has handed over.
        self.recalled: Optional[Batch] = None
        #: Since when the slot has left the waiting calls to faster ones.
        self.held_since: Optional[float] = None

    @property
    def node(self) -> Optional[str]:
        worker = self.worker
        return None if worker is None else worker.node

    def stop_worker(self) -> None:
        worker, self.worker = self.worker, None
        if worker is not None:
            worker.stop()


class _Misplaced(Exception):
    """The worker must be replaced, because the set of avoided nodes has changed."""


class _Recalled(Exception):
    """Another slot has taken over the batch that was being sent."""


class Dispatcher(abc.ABC):
    """Sends batches of calls to workers, with one thread for each worker. Subclasses supply and receive the batches."""

    def __init__(self, pool: Functions, spec: dict[str, Any], crash_class: type[RemoteError] = RemoteError) -> None:
        self._crash_class = crash_class
        self._pool = pool
        self._spec = spec
        self._changed = threading.Condition()
        self._stopped = threading.Event()
        self._waiting: deque[Batch] = deque()
        #: One slot for each live thread.
        self._slots: list[Slot] = []
        self._avoided = AvoidedNodes(pool.api, spec)
        self._links = Links(pool.node_speeds)
        #: The nodes whose lack of memory has been reported.
        self._small_nodes: set[str] = set()
        #: The nodes on which no worker starts, so that other workers need not repeat a long installation.
        self._start_errors: dict[str, MusterError] = {}
        #: The last error that ended a thread.
        self._error: Optional[BaseException] = None
        #: The nodes whose slow setup command has been reported.
        self._reported_nodes: set[str] = set()
        #: Once the calls have had a worker, they wait for an unreachable cluster instead of failing at once.
        self._retry_seconds = 0.0
        #: The error for all calls after a user has stopped the program.
        self._cancellation: Optional[MusterError] = None
        #: Held by the one thread that explains a wait.
        self._wait_notice = threading.Lock()

    def stop(self) -> None:
        """Returns the idle workers to the pool, and stops those that are running calls."""
        self._stopped.set()
        with self._changed:
            self._changed.notify_all()

    @abc.abstractmethod
    def _call(self, slot: Slot, worker: Worker, batch: Batch) -> None:
        """Runs a batch, by calling ``_send``."""

    @abc.abstractmethod
    def _store(self, start: int, response: Response) -> None:
        """Receives the results of the calls from index ``start`` on."""

    def _on_thread_exit(self) -> None:
        pass

    def _start_threads(self, count: int) -> None:
        slots = [Slot() for _ in range(count)]
        with self._changed:
            self._slots += slots
        for slot in slots:
            self._pool.start(partial(self._work, slot), 1, self._stopped)

    def _work(self, slot: Slot) -> None:
        """Thread body: sends batches to one worker, and replaces the worker when it exits or its node is avoided."""
        try:
            while not self._stopped.is_set() or slot.worker is not None:
                worker = self._connect(slot)
                batch = self._next_batch(slot)
                if batch is not None:
                    try:
                        self._call(slot, worker, batch)
                    except AttemptLost:
                        continue
                    except WorkerExited as exited:
                        slot.worker = None
                        self._check_cancelled(exited)
                elif self._cancellation is not None:
                    raise Stopped
                elif self._stopped.is_set():
                    slot.worker = None
                    self._pool.release(self._spec, worker)
                elif self._pool.is_work_waiting():
                    slot.stop_worker()
                    with self._changed:
                        # `Functions.close` stops the calls without a notification.
                        while not self._changed.wait_for(partial(self._can_proceed, slot), QUEUE_CHECK_SECONDS):
                            pass
        except Stopped:
            pass
        except BaseException as error:
            with self._changed:
                self._error = error
        finally:
            # Otherwise the worker would hold its resources until its idle timeout.
            slot.stop_worker()
            with self._changed:
                self._slots.remove(slot)
                if not self._slots:
                    self._start_errors.clear()
                self._changed.notify_all()
            self._on_thread_exit()

    def _check_cancelled(self, exited: WorkerExited) -> None:
        """If a user has stopped the program, stops all calls and raises MusterError."""
        if exited.is_stopped:
            message = "the remote calls of this program were stopped"
            self._error = self._cancellation = MusterError("CANCELLED", message, printable(str(exited)))
            self.stop()
            self._pool.stop_idle()
            raise self._cancellation

    def _connect(self, slot: Slot) -> Worker:
        """Returns a connected worker on a node that is not avoided. Raises Stopped and MusterError."""
        failures = 0
        while True:
            if slot.node in self._avoided.names:
                slot.stop_worker()
            worker = slot.worker = slot.worker or self._acquire()
            try:
                worker.connect(self._stopped, on_poll=partial(self._check_start, worker, time.monotonic()))
                slot.last_node = worker.node
                return worker
            except _Misplaced:
                slot.stop_worker()
            except WorkerExited as exited:
                slot.worker = None
                self._check_cancelled(exited)
                if not exited.is_fault:
                    continue
                failures += 1
                error, node = worker.start_error(exited), worker.task.get("node")
                is_final = failures >= _START_FAILURES_MAX or worker.task.get("reason_code") in _LASTING_FAILURES
                if is_final and node and worker.task["state"] == "failed":
                    failures, self._start_errors[node] = 0, error
                    is_final = not self._avoided.add(node, error)
                if is_final:
                    raise error from None

    def _acquire(self) -> Worker:
        self._pool.announce()
        try:
            worker = self._pool.acquire(self._spec, self._avoided.names, self._stopped, self._retry_seconds)
            self._retry_seconds = UNREACHABLE_SECONDS
            return worker
        except MusterError as error:
            if error.is_transient or not self._avoided.suspects:
                raise
        # The other nodes can never run such a worker.
        self._avoided.give_up()
        return self._acquire()

    def _check_start(self, worker: Worker, since: float) -> None:
        """Raises _Misplaced or MusterError if waiting for a worker is futile."""
        avoided = self._avoided
        if worker.node is None and avoided.suspects and time.monotonic() - since > _ALTERNATIVE_SECONDS:
            if all(slot.node is None or slot.node in avoided.names for slot in list(self._slots)):
                avoided.give_up()
        if worker.node in avoided.names or (worker.node is None and not worker.excluded <= avoided.names):
            raise _Misplaced
        if worker.node in self._start_errors:
            if avoided.add(worker.node, self._start_errors[worker.node]):
                raise _Misplaced
            raise self._start_errors[worker.node]
        self._report_slow_setup(worker, since)
        self._report_wait(worker, since)

    def _report_wait(self, worker: Worker, since: float) -> None:
        """Prints once why none of the workers is running."""
        if time.monotonic() - since < _WAIT_NOTICE_SECONDS or any(slot.node for slot in list(self._slots)):
            return
        if self._wait_notice.acquire(blocking=False):
            with suppress(MusterError, OSError):
                why = self._pool.api.json("GET", worker.path + "/why")
                if why["state"] in ("queued", "pending"):
                    print(f"muster: waiting: {printable(why['summary'])}", file=sys.stderr)

    def _report_slow_setup(self, worker: Worker, since: float) -> None:
        node, state = worker.task["node"], worker.task["state"]
        # A node installs packages before the task runs, whereas a setup command is a part of the run.
        is_building = {"assigned": "packages", "running": "setup"}.get(state) in self._spec
        if is_building and node not in self._reported_nodes and time.monotonic() - since > _SETUP_NOTICE_SECONDS:
            self._reported_nodes.add(node)
            command = f"muster logs --follow {worker.task['id']}"
            notice = f'muster: waiting for the environment on node "{node}"; to watch its build, run: {command}'
            print(notice, file=sys.stderr)

    def _can_proceed(self, slot: Slot) -> bool:
        return bool(self._waiting) or self._stopped.is_set()

    def _next_batch(self, slot: Slot) -> Optional[Batch]:
        """Returns None if the calls have stopped, or if the slot gets no batch before the next check of the queue."""
        with self._changed:
            slot.is_idle = True
            can_proceed = self._changed.wait_for(lambda: slot.recalled or self._can_proceed(slot), QUEUE_CHECK_SECONDS)
            recalled, slot.recalled, slot.is_idle = slot.recalled, None, False
            if recalled is not None:
                return recalled
            if not can_proceed or self._stopped.is_set() or slot.node in self._avoided.names:
                return None
            return self._take(slot)

    def _take(self, slot: Slot) -> Batch:
        return self._waiting.popleft()

    def _send(self, worker: Worker, function: Function, batch: Batch) -> Response:
        """Returns the stored response. Its ``call_count`` is 0 if the worker has finished no call."""
        start, items = batch.start, batch.calls
        try:
            calls = function.dump_calls(items)
        except BaseException as error:
            self._handle_failure(batch, error)
            return Response(0)
        # Unlike the monotonic clock, this one advances while the machine sleeps.
        sent_at = time.time()
        try:
            response = worker.call(function, calls, self._stopped, partial(self._check_transfer, worker, batch))
            done = response.call_count or len(items)
            if done > len(items):
                raise malformed()
            if not response.is_load_failure:
                self._avoided.confirm(response.origin.node, range(start, start + done))
            elif self._avoided.add(response.origin.node, _load_error(function, response), start):
                self._requeue([batch])
                return Response(0)
        except _Recalled:
            worker.disconnect()
            return Response(0)
        except AttemptLost as lost:
            if lost.is_out_of_memory:
                self._handle_shortage(batch, worker.origin.node)
            else:
                self._requeue([batch])
            raise
        except WorkerExited as exited:
            if not (exited.is_fault or exited.is_stopped) and time.time() - sent_at > ABSENCE_SECONDS_MIN:
                notice = f'the worker on node "{worker.origin.node}" exited while it could not reach this program'
                print(f"muster: {notice}; its unfinished calls run again", file=sys.stderr)
            self._handle_crash(batch, exited)
            raise
        except BaseException:
            self._requeue([batch])
            raise
        if done < len(items):
            # The batch ran longer than expected. Requeue the rest so that other workers can take it.
            self._requeue([Batch(start + done, items[done:])])
        self._store(start, response._replace(call_count=done))
        return response

    def _check_transfer(self, worker: Worker, batch: Batch, sent_bytes: int, seconds: float) -> None:
        """Raises _Recalled after handing the batch to an idle slot with a faster link, and Stopped."""
        if self._stopped.is_set():
            worker.disconnect()
            raise Stopped
        faster = self._links.faster_nodes(worker.origin.node, sent_bytes, seconds) - self._avoided.names
        if batch.was_recalled or not faster:
            return
        with self._changed:
            idle = next((slot for slot in self._slots if slot.is_idle and slot.node in faster), None)
            if idle is not None:
                idle.is_idle, idle.recalled = False, batch._replace(was_recalled=True)
                self._changed.notify_all()
                raise _Recalled

    def _requeue(self, batches: list[Batch]) -> None:
        with self._changed:
            self._waiting.extendleft(reversed(batches))
            self._changed.notify_all()

    def _handle_shortage(self, batch: Batch, node: str) -> None:
        with self._changed:
            if node not in self._small_nodes:
                self._small_nodes.add(node)
                notice = f'node "{node}" ran out of memory; it gets fewer workers, and the interrupted calls run again'
                print(f"muster: {notice}", file=sys.stderr)
        if batch.shortages < _SHORTAGES_MAX:
            self._requeue([batch._replace(shortages=batch.shortages + 1)])
        else:
            text = f'call {batch.start} ran out of memory {batch.shortages + 1} times, last on node "{node}"'
            self._handle_failure(batch, self._crash_class(text))

    def _handle_crash(self, batch: Batch, exited: WorkerExited) -> None:
        crashes = batch.crashes + exited.is_fault
        if len(batch.calls) == 1 and crashes < _CRASHES_MAX:
            self._requeue([batch._replace(crashes=crashes)])
        else:
            text = f"call {batch.start} crashed its worker {_CRASHES_MAX} times: {exited}"
            self._handle_failure(batch, self._crash_class(text))

    def _handle_failure(self, batch: Batch, error: BaseException) -> None:
        """Splits a failed batch and retries the parts to isolate the cause. A single call records the error."""
        start, calls = batch.start, batch.calls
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
        count: Optional[int] = None,
        is_unary: bool = False,
        returns_exceptions: bool = False,
        progress: Optional[Callable[[int], Any]] = None,
    ) -> None:
        """``count`` is the number of calls, if it is known in advance."""
        super().__init__(pool, spec)
        self._count = count
        self._name = function_name(function)
        #: When the first call was sent. The time remaining is estimated without the wait for a worker.
        self._first_call_at: Optional[float] = None
        self._pace = Pace({})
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
        resources = self._spec.get("resources", {})
        # The benchmark says nothing about calls that wait for a GPU or for I/O.
        has_gpu = any(resources.get(name) for name in ("gpus", "gpu_memory_bytes", "gpu_memory_auto"))
        if self._workers > 1 and resources.get("cpus", 1) >= 1 and not has_gpu:
            self._pace = Pace(self._pool.node_speeds())
        program.start(self, self._name, self._count)
        bar = ProgressBar(self._name, self._count)
        bar.is_enabled &= self._progress is None and self._count != 1
        self._start_threads(self._workers)
        next_index, reported = 0, 0
        try:
            while True:
                self._feed()
                if self._first_call_at is not None:
                    bar.update(self._finished, self._seconds)
                with self._changed:
                    if next_index not in self._responses and not self._needs_input:
                        if not self._slots:
                            raise self._error or MusterError("CANCELLED", "the client was closed")
                        if self._input_exhausted and next_index == self._input_count:
                            return
                        self._changed.wait(REDRAW_SECONDS if bar.is_enabled else None)
                    response = self._responses.pop(next_index, Response(0))
                    self._buffered_bytes -= response.size
                    finished = self._finished
                if self._progress is not None and finished != reported:
                    reported = finished
                    self._progress(finished)
                next_index += response.call_count
                if response.call_count > 0:
                    bar.hide()
                    yield decode(self._function, response)
        finally:
            self.stop()
            program.count(self)
            if self._input_exhausted and self._finished == self._input_count:
                program.recount()
            bar.close(self._finished, self._seconds)

    @property
    def _seconds(self) -> float:
        return 0.0 if self._first_call_at is None else time.monotonic() - self._first_call_at

    @property
    def _needs_input(self) -> bool:
        is_full = self._buffered_bytes > _BUFFERED_BYTES_MAX or len(self._responses) > _BUFFERED_BATCHES_MAX
        return not self._input_exhausted and not is_full and len(self._waiting) < 2 * self._workers

    def _feed(self) -> None:
        while self._needs_input:
            deadline = time.monotonic() + _GATHER_SECONDS
            # Worker threads change their batch sizes at any time. A slower worker takes a part of a batch.
            size = max((slot.batch_calls for slot in list(self._slots)), default=1)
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

    def _can_proceed(self, slot: Slot) -> bool:
        return self._stopped.is_set() or (bool(self._waiting) and not self._holds_back(slot))

    def _holds_back(self, slot: Slot) -> bool:
        """Whether faster workers will finish all remaining calls before this slot could finish one."""
        count = self._input_count if self._input_exhausted else self._count
        if count is None or count < self._input_count or slot.last_node is None:
            return False
        now, seconds = time.monotonic(), self._pace.seconds_on(slot.last_node)
        held_seconds = 0.0 if slot.held_since is None else now - slot.held_since
        timeout = max(_HOLD_SECONDS_MIN, 2 * seconds) if self._pace.is_measured else _HOLD_SECONDS_MAX
        others = []
        for other in self._slots:
            worker, node = other.worker, other.node
            if worker is not None and worker.is_connected:
                limit = timeout
            elif node is not None:
                limit = min(_STARTUP_SECONDS, seconds) if self._pace.is_measured else _STARTUP_SECONDS
            else:
                limit = 0.0 if other.last_node or self._finished else _PLACEMENT_SECONDS
            if held_seconds < limit and node not in self._avoided.names:
                others.append(self._pace.seconds_on(node))
        sooner = items_finished_sooner(seconds, others)
        if sooner == 0 or count - self._input_count + sum(len(batch.calls) for batch in self._waiting) > sooner:
            return False
        slot.held_since = now - held_seconds
        return True

    def _take(self, slot: Slot) -> Batch:
        slot.held_since, batch, size = None, self._waiting.popleft(), slot.batch_calls
        # Splitting for a small difference in speed would only add round trips.
        if len(batch.calls) < 2 * size:
            return batch
        self._requeue([Batch(batch.start + size, batch.calls[size:])])
        return Batch(batch.start, batch.calls[:size])

    def _call(self, slot: Slot, worker: Worker, batch: Batch) -> None:
        started = time.monotonic()
        self._first_call_at = self._first_call_at or started
        response = self._send(worker, self._function, batch)
        done, seconds = response.call_count, max(time.monotonic() - started - response.load_seconds, 1e-6)
        if done == 0:
            return
        if done >= slot.batch_calls or done < len(batch.calls):
            target = int(done * min(_BATCH_GROWTH_MAX, _BATCH_SECONDS / seconds))
            slot.batch_calls = max(1, min(_BATCH_CALLS_MAX, target))
        # The time of a short batch is mostly that of the round trip.
        if seconds >= _BATCH_SECONDS / 2:
            with self._changed:
                self._pace.record(response.origin.node, seconds / done)

    def _store(self, start: int, response: Response) -> None:
        with self._changed:
            self._responses[start] = response
            self._buffered_bytes += response.size
            self._finished += response.call_count
            left = None if self._count is None else max(0, self._count - self._finished)
            program.count(self, response.call_count, 0 if self._stopped.is_set() else left)
            self._changed.notify_all()


def decode(function: Function, response: Response) -> tuple[list[Any], list[int]]:
    """Returns the result or exception of each call, and the sorted indexes of the calls that failed."""
    if response.is_load_failure:
        raise _load_error(function, response)
    if response.error is not None:
        return [response.error], [0]
    try:
        outcome, _ = function.load(response.content, response.is_trusted, response.buffers)
    except Exception as error:
        add_hint(error, response.origin, list(function.modules), is_unpickling=True)
        raise
    values, errors = outcome
    if type(values) is not list or type(errors) is not dict or len(values) != response.call_count:
        raise malformed()
    for index, error in errors.items():
        if type(index) is not int or not 0 <= index < len(values):
            raise malformed()
        values[index] = _exception(function, error, response, is_unpickling=False)
    return values, sorted(errors)


def _load_error(function: Function, response: Response) -> BaseException:
    if response.error is not None:
        return response.error
    _, encoded = function.load(response.content, response.is_trusted)
    return _exception(function, encoded, response, is_unpickling=True)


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
