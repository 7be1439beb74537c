"""A joblib backend, with which scikit-learn's ``n_jobs`` runs on the cluster. Supports joblib 1.2 and later."""

from __future__ import annotations

from concurrent.futures import Future
from typing import Any, Callable, Optional

from joblib.parallel import AutoBatchingMixin, ParallelBackendBase

from ._executor import Executor
from ._worker import call_each

_THREAD_VARIABLES = [f"{library}_NUM_THREADS" for library in ("OMP", "OPENBLAS", "MKL", "BLIS", "NUMBA", "NUMEXPR")]


def with_thread_limits(spec: dict[str, Any]) -> dict[str, Any]:
    """Limits the threads of numerical libraries to a worker's CPUs, as loky does."""
    threads = str(max(1, int(spec.get("resources", {}).get("cpus", 1))))
    return {**spec, "env": {**dict.fromkeys(_THREAD_VARIABLES, threads), **spec.get("env", {})}}


class Backend(AutoBatchingMixin, ParallelBackendBase):  # type: ignore[misc]
    supports_timeout = True
    supports_retrieve_callback = True
    uses_threads = False
    supports_sharedmem = False

    def __init__(self, create_executor: Callable[[int], Executor], workers_max: int) -> None:
        super().__init__()
        self._create_executor = create_executor
        self._workers_max = workers_max
        self._executor: Optional[Executor] = None

    def effective_n_jobs(self, n_jobs: Optional[int]) -> int:
        if n_jobs == 0:
            raise ValueError("n_jobs == 0 in Parallel has no meaning")
        if n_jobs is None:
            return 1
        # joblib runs a single job in this process, but -1 requests the cluster, even if it has one CPU.
        return n_jobs if n_jobs > 0 else max(2, self._workers_max + 1 + n_jobs)

    def configure(self, n_jobs: int = 1, parallel: Any = None, **_: Any) -> int:
        self.parallel = parallel
        count = self.effective_n_jobs(n_jobs)
        self._executor = self._create_executor(count)
        return count

    def submit(self, func: Any, callback: Optional[Callable[[Any], Any]] = None) -> Future[Any]:
        assert self._executor is not None
        # The batch object itself would need joblib on the workers.
        future = self._executor.submit(call_each, func.items)
        # joblib 1.2 calls `get`.
        setattr(future, "get", future.result)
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
            self.configure(self.parallel.n_jobs, self.parallel)
