"""A ``concurrent.futures.Executor`` whose calls run on the cluster."""

from __future__ import annotations

import concurrent.futures
import threading
from concurrent.futures import Future
from concurrent.futures.process import BrokenProcessPool
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import Any, Callable, Iterable, Iterator, Optional, TypeVar

from ._api import MusterError
from ._dispatch import Batch, Dispatcher, RemoteError, Slot, decode
from ._functions import Functions, Response, Worker
from ._pickles import Function, Scope
from ._program import function_name, program
from ._worker import call_each

_Result = TypeVar("_Result")


class WorkerCrashed(RemoteError, BrokenProcessPool):
    """A call has killed its worker. Unlike a process pool, the executor remains usable."""


class _Submissions(Dispatcher):
    """Sends each submitted call as a batch of its own, and starts a worker for it if all others are busy.

    Every call is settled: a thread that ends requeues its call, and the last thread fails those that remain.
    """

    def __init__(
        self, pool: Functions, spec: dict[str, Any], scope: Scope, workers_max: int, crash_class: type[RemoteError]
    ) -> None:
        super().__init__(pool, spec, crash_class)
        self._scope = scope
        self._workers_max = workers_max
        self._count = 0
        self._is_shut_down = False
        #: The unfinished calls, by number.
        self._calls: dict[int, tuple[Future[Any], Callable[[], Any]]] = {}
        #: The pickles of the calls that have started.
        self._functions: dict[int, Function] = {}
        #: The threads that are running the callbacks of a future.
        self._settling: set[int] = set()
        pool.add_executor(self)

    def submit(self, call: Callable[[], Any]) -> Future[Any]:
        future: Future[Any] = Future()
        self._scope.start()
        with self._changed:
            if self._is_shut_down or self._stopped.is_set():
                raise self._cancellation or RuntimeError("cannot schedule new futures after shutdown")
            future.add_done_callback(partial(self._forget_if_cancelled, self._count))
            self._calls[self._count] = (future, call)
            self._waiting.append(Batch(self._count, [()]))
            self._count += 1
            program.start(self, function_name(call), len(self._calls))
            self._changed.notify_all()
            if len(self._slots) < min(self._workers_max, len(self._calls)):
                self._start_threads(1)
        return future

    def shutdown(self, cancels_waiting: bool) -> None:
        """Releases the workers after the last call."""
        with self._changed:
            self._is_shut_down = True
            futures = [future for future, _ in self._calls.values()]
        for future in futures if cancels_waiting else ():
            future.cancel()
        self._stop_if_done()

    def wait(self) -> None:
        """Waits for all calls and their callbacks. A callback itself cannot wait, because it occupies a thread."""
        with self._changed:
            if threading.get_ident() not in self._settling:
                self._changed.wait_for(lambda: not self._settling and not self._calls)

    def _forget_if_cancelled(self, number: int, future: Future[Any]) -> None:
        with self._changed:
            if future.cancelled() and not self._start(number):
                self._stop_if_done()

    def _start(self, number: int) -> bool:
        """Marks a call as running. Returns False, and forgets the call, if it was cancelled."""
        with self._changed:
            future, _ = self._calls.get(number, (None, None))
            if future is not None and (future.running() or future.set_running_or_notify_cancel()):
                return True
            self._calls.pop(number, None)
            program.count(self, remaining=len(self._calls))
            return False

    def _stop_if_done(self) -> None:
        with self._changed:
            if not self._calls:
                self._changed.notify_all()
                if self._is_shut_down:
                    self.stop()

    def _call(self, slot: Slot, worker: Worker, batch: Batch) -> None:
        if not self._start(batch.start):
            return
        if batch.start not in self._functions:
            _, call = self._calls[batch.start]
            try:
                # Pickling this late keeps a long queue small.
                self._functions[batch.start] = Function(call, self._scope.allows_untrusted, scope=self._scope)
            except BaseException as error:
                return self._finish(batch.start, error=error)
        self._send(worker, self._functions[batch.start], batch)

    def _store(self, start: int, response: Response) -> None:
        try:
            (value,), failed = decode(self._functions[start], response)
        except BaseException as error:
            # This includes SystemExit, which a module can raise when a worker imports it.
            value, failed = error, [0]
        self._finish(start, None if failed else value, value if failed else None)

    def _finish(self, number: int, result: Any = None, error: Optional[BaseException] = None) -> None:
        with self._changed:
            future, _ = self._calls.pop(number)
            self._functions.pop(number, None)
            program.count(self, int(not self._stopped.is_set()), len(self._calls))
            self._settling.add(threading.get_ident())
        # A future logs the ordinary exceptions of its callbacks. The others must not end this thread.
        with suppress(BaseException):
            if error is not None:
                future.set_exception(error)
            else:
                future.set_result(result)
        with self._changed:
            self._settling.discard(threading.get_ident())
            self._stop_if_done()

    def _on_thread_exit(self) -> None:
        with self._changed:
            if self._slots:
                return
            waiting = [batch.start for batch in self._waiting]
            self._waiting.clear()
            error, self._error = self._error, None
        for number in filter(self._start, waiting):
            self._finish(number, error=error or MusterError("CANCELLED", "the executor or the client was stopped"))


def _flatten(chunks: Iterable[list[_Result]]) -> Iterator[_Result]:
    """Keeps no reference to a result that it has yielded, so that the caller can free it."""
    for chunk in chunks:
        chunk.reverse()
        while chunk:
            yield chunk.pop()


class Executor(concurrent.futures.Executor):
    """Runs calls on the cluster. Create one with ``Client.executor``."""

    def __init__(
        self,
        pool: Functions,
        spec: dict[str, Any],
        scope: Scope,
        max_workers: int,
        crash_class: type[RemoteError] = WorkerCrashed,
    ) -> None:
        if max_workers <= 0:
            raise ValueError("max_workers must be greater than 0")
        # Libraries such as Dask read this attribute of the standard executors.
        self._max_workers = max_workers
        self._submissions = _Submissions(pool, spec, scope, max_workers, crash_class)

    def submit(self, fn: Callable[..., _Result], /, *args: Any, **kwargs: Any) -> Future[_Result]:
        """Schedules ``fn(*args, **kwargs)``. As with a process pool, it is pickled when the call starts."""
        return self._submissions.submit(partial(fn, *args, **kwargs))

    def map(
        self,
        fn: Callable[..., _Result],
        *iterables: Iterable[Any],
        timeout: Optional[float] = None,
        chunksize: int = 1,
        **options: Any,
    ) -> Iterator[_Result]:
        """Like ``ProcessPoolExecutor.map``, with ``buffersize`` from Python 3.14. ``Client.map`` is faster."""
        if chunksize < 1:
            raise ValueError("chunksize must be >= 1")
        calls = ((fn, arguments, {}) for arguments in zip(*iterables))
        # With `buffersize`, the input may be infinite.
        chunks = iter(lambda: list(islice(calls, chunksize)), [])
        return _flatten(super().map(call_each, chunks, timeout=timeout, **options))

    def abort(self) -> None:
        """Shuts down without waiting, and also stops the running calls. Their futures fail with MusterError."""
        self.shutdown(wait=False, cancel_futures=True)
        self._submissions.stop()

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        self._submissions.shutdown(cancel_futures)
        if wait:
            self._submissions.wait()
