"""Distributes function calls among workers, in batches, and decodes their results."""

from __future__ import annotations

import abc
import sys
import threading
import time
from collections import deque
from contextlib import closing
from functools import partial
from itertools import islice
from typing import Any, Callable, Generator, Iterable, Iterator, NamedTuple, Optional

from ._api import MusterError
from ._functions import QUEUE_CHECK_SECONDS, AttemptLost, Functions, Response, Stopped, Worker, WorkerExited, malformed
from ._package_hints import add_hint
from ._pickles import Function

#: Target duration of a batch of calls. The batch size adapts to it.
_BATCH_SECONDS = 0.1
_BATCH_CALLS_MAX = 50_000
_BATCH_GROWTH_MAX = 16.0
#: If the input iterator is slow, a partial batch is sent after this time.
_GATHER_SECONDS = 0.05
#: Limits on buffered out-of-order results.
_BUFFERED_BYTES_MAX = 64 << 20
_BUFFERED_BATCHES_MAX = 1000
#: A call fails after its worker has died this many times while running only that call.
_CRASHES_MAX = 3
#: Limit on consecutive workers that exit before the client can connect.
_START_FAILURES_MAX = 3
#: A setup command that takes longer than this is reported on stderr.
_SETUP_NOTICE_SECONDS = 5.0


class RemoteError(Exception):
    """A crash, a remote exception that cannot be rebuilt locally, or the traceback at the end of a chain of causes."""


class Batch(NamedTuple):
    #: Index of the first call.
    start: int
    calls: list[Any]
    #: Number of times that a worker has died while running exactly this batch.
    crashes: int = 0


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
                            while not self._changed.wait_for(self._has_batch_or_stopped, QUEUE_CHECK_SECONDS):
                                pass
                        if self._stopped.is_set():
                            return
                except AttemptLost:
                    continue
                except WorkerExited as exited:
                    failed, worker = worker, None
                    start_failures += exited.is_fault
                    if start_failures == _START_FAILURES_MAX or failed.task.get("reason_code") == "setup_failed":
                        raise failed.start_error(exited) from None
        except Stopped:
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
            self._changed.wait_for(self._has_batch_or_stopped, QUEUE_CHECK_SECONDS)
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
                raise malformed()
        except WorkerExited as exited:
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

    def _handle_crash(self, batch: Batch, exited: WorkerExited) -> None:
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
        raise malformed()
    for index, error in errors.items():
        if type(index) is not int or not 0 <= index < len(values):
            raise malformed()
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
