"""A ``concurrent.futures.Executor`` whose calls run on the cluster."""

from __future__ import annotations

import concurrent.futures
from concurrent.futures import Future
from functools import partial
from itertools import islice
from typing import Any, Callable, Iterable, Iterator, Optional, TypeVar

from ._api import MusterError
from ._functions import Batch, Dispatcher, Functions, Response, Worker, decode
from ._pickles import Function, Scope
from ._worker import call_each

_Result = TypeVar("_Result")


class _Submissions(Dispatcher):
    """Sends each submitted call as a batch of its own, and starts a worker for it if all others are busy."""

    def __init__(self, pool: Functions, spec: dict[str, Any], scope: Scope, workers_max: int) -> None:
        super().__init__(pool, spec)
        self._scope = scope
        self._workers_max = workers_max
        self._count = 0
        self._is_shut_down = False
        #: The unfinished calls, by number.
        self._calls: dict[int, tuple[Future[Any], Callable[[], Any]]] = {}
        #: The pickles of the calls that have started.
        self._functions: dict[int, Function] = {}

    def submit(self, call: Callable[[], Any]) -> Future[Any]:
        future: Future[Any] = Future()
        self._scope.start()
        with self._changed:
            if self._is_shut_down or self._stopped.is_set():
                raise RuntimeError("cannot schedule new futures after shutdown")
            self._calls[self._count] = (future, call)
            self._waiting.append(Batch(self._count, [()]))
            self._count += 1
            self._changed.notify_all()
            if self._live_threads < min(self._workers_max, len(self._calls)):
                self._start_threads(1)
        return future

    def shutdown(self, cancels_waiting: bool) -> list[Future[Any]]:
        """Releases the workers after the last call. Returns the unfinished futures."""
        with self._changed:
            self._is_shut_down = True
            futures = [future for future, _ in self._calls.values()]
        for future in futures if cancels_waiting else ():
            future.cancel()
        self._stop_if_done()
        return [future for future in futures if not future.cancelled()]

    def _stop_if_done(self) -> None:
        with self._changed:
            if self._is_shut_down and all(future.done() for future, _ in self._calls.values()):
                self.stop()

    def _call(self, worker: Worker, batch: Batch) -> None:
        future, call = self._calls[batch.start]
        if batch.start not in self._functions:
            if not future.set_running_or_notify_cancel():
                return self._finish(batch.start)
            try:
                # Pickling this late keeps a long queue small.
                self._functions[batch.start] = Function(call, self._scope.allows_untrusted, scope=self._scope)
            except Exception as error:
                return self._finish(batch.start, error=error)
        self._send(worker, self._functions[batch.start], batch)

    def _store(self, start: int, response: Response) -> None:
        try:
            (value,), failed = decode(self._functions[start], response)
        except Exception as error:
            value, failed = error, [0]
        self._finish(start, None if failed else value, value if failed else None)

    def _finish(self, number: int, result: Any = None, error: Optional[BaseException] = None) -> None:
        with self._changed:
            future, _ = self._calls.pop(number)
            self._functions.pop(number, None)
        if error is not None and not future.cancelled():
            future.set_exception(error)
        elif not future.cancelled():
            future.set_result(result)
        self._stop_if_done()

    def _on_thread_exit(self) -> None:
        with self._changed:
            if self._live_threads > 0:
                return
            waiting = [batch.start for batch in self._waiting]
            self._waiting.clear()
            error, self._error = self._error, None
        for number in waiting:
            future, _ = self._calls[number]
            if not future.running():
                future.set_running_or_notify_cancel()
            self._finish(number, error=error or MusterError("CANCELLED", "the executor or the client was stopped"))


def _flatten(chunks: Iterable[list[_Result]]) -> Iterator[_Result]:
    """Keeps no reference to a result that it has yielded, so that the caller can free it."""
    for chunk in chunks:
        chunk.reverse()
        while chunk:
            yield chunk.pop()


class Executor(concurrent.futures.Executor):
    """Runs calls on the cluster. Create one with ``Client.executor``."""

    def __init__(self, pool: Functions, spec: dict[str, Any], scope: Scope, max_workers: int) -> None:
        if max_workers <= 0:
            raise ValueError("max_workers must be greater than 0")
        # Libraries such as Dask read this attribute of the standard executors.
        self._max_workers = max_workers
        self._submissions = _Submissions(pool, spec, scope, max_workers)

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
        for future in self._submissions.shutdown(cancel_futures):
            if wait and not future.cancelled():
                concurrent.futures.wait([future])
