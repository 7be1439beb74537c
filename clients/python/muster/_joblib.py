"""A joblib backend, with which scikit-learn's ``n_jobs`` runs on the cluster. Supports joblib 1.2 and later."""

from __future__ import annotations

import concurrent.futures
import multiprocessing
from concurrent.futures import Future
from functools import partial
from typing import Any, Callable, Iterable, Optional

from joblib.externals.loky.process_executor import TerminatedWorkerError
from joblib.parallel import AutoBatchingMixin, ParallelBackendBase, SequentialBackend

from ._api import MusterError
from ._dispatch import RemoteError
from ._executor import Executor
from ._functions import Functions
from ._packages import with_worker_variables
from ._pickles import Scope
from ._worker import call_joblib_batch

#: The options of ``Parallel`` that concern only local processes, or that joblib itself applies.
_IGNORED_OPTIONS = frozenset(
    "context idle_worker_timeout max_nbytes mmap_mode prefer require temp_folder verbose".split()
)
_THREAD_VARIABLES = [f"{library}_NUM_THREADS" for library in ("OMP", "OPENBLAS", "MKL", "BLIS", "NUMBA", "NUMEXPR")]


def with_thread_limits(spec: dict[str, Any]) -> dict[str, Any]:
    """Limits the threads of numerical libraries to a worker's CPUs, as loky does."""
    threads = str(max(1, int(spec.get("resources", {}).get("cpus", 1))))
    return with_worker_variables(spec, {name: threads for name in _THREAD_VARIABLES if name not in spec.get("env", {})})


class WorkerTerminated(RemoteError, TerminatedWorkerError):  # type: ignore[misc]
    """A call has killed its worker."""


def _result_of(future: Future[Any], timeout: Optional[float] = None) -> Any:
    if not concurrent.futures.wait([future], timeout).done:
        raise multiprocessing.TimeoutError
    return future.result()


class Backend(AutoBatchingMixin, ParallelBackendBase):  # type: ignore[misc]
    supports_timeout = True
    supports_retrieve_callback = True
    uses_threads = False
    supports_sharedmem = False

    def __init__(self, pool: Functions, spec: dict[str, Any], workers_max: int) -> None:
        super().__init__()
        self._create_executor = partial(Executor, pool, spec, crash_class=WorkerTerminated)
        self._create_scope = partial(Scope, bool(spec.get("allow_untrusted")), inherits=False)
        #: All loops without an initializer share this scope, so that workers import each module once.
        self._scope = self._shared_scope = self._create_scope()
        self._workers_max = workers_max
        self._executor: Optional[Executor] = None

    def effective_n_jobs(self, n_jobs: Optional[int]) -> int:
        if n_jobs == 0:
            raise ValueError("n_jobs == 0 in Parallel has no meaning")
        if n_jobs is None:
            return 1
        # joblib runs a single job in this process, but -1 requests the cluster, even if it has one CPU.
        return n_jobs if n_jobs > 0 else max(2, self._workers_max + 1 + n_jobs)

    def configure(
        self,
        n_jobs: int = 1,
        parallel: Any = None,
        initializer: Optional[Callable[..., Any]] = None,
        initargs: Iterable[Any] = (),
        **options: Any,
    ) -> int:
        for name in sorted(options.keys() - _IGNORED_OPTIONS):
            if options[name] is not None:
                message = f"the cluster's joblib backend does not support the option {name}"
                raise MusterError("INVALID_ARGUMENT", message, None, "remove it, or run this loop outside the block")
        self.parallel = parallel
        self._scope = self._shared_scope
        if initializer is not None:
            self._scope = self._create_scope(initializer=partial(initializer, *initargs))
        return self._start(n_jobs)

    def _start(self, n_jobs: int) -> int:
        count = self.effective_n_jobs(n_jobs)
        self._executor = self._create_executor(self._scope, count)
        return count

    def submit(self, func: Any, callback: Optional[Callable[[Any], Any]] = None) -> Future[Any]:
        assert self._executor is not None
        # The batch and its backend are not sent as objects, which would need the same joblib on the workers.
        nested, _ = self.get_nested_backend()
        name = "sequential" if isinstance(nested, SequentialBackend) else "threading"
        future = self._executor.submit(call_joblib_batch, func.items, name, nested.nesting_level)
        # joblib 1.2 calls `get`.
        setattr(future, "get", partial(_result_of, future))
        if callback is not None:
            future.add_done_callback(callback)
        return future

    #: The name before joblib 1.5.
    apply_async = submit

    def retrieve_result_callback(self, future: Future[Any]) -> Any:
        return future.result()

    def terminate(self) -> None:
        if self._executor is not None:
            self._executor.shutdown(wait=False, cancel_futures=True)
        self.reset_batch_stats()

    def abort_everything(self, ensure_ready: bool = True) -> None:
        if self._executor is not None:
            self._executor.abort()
        if ensure_ready:
            self._start(self.parallel.n_jobs)
