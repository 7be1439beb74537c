"""The public interface: ``connect`` and ``Client``."""

from __future__ import annotations

from functools import partial
from types import TracebackType
from typing import (
    Any,
    Callable,
    ContextManager,
    Iterable,
    Iterator,
    Mapping,
    Optional,
    Sequence,
    Sized,
    Type,
    TypeVar,
    Union,
)

from ._api import Api, MusterError
from ._arrays import JobArrays
from ._cluster import Events, Nodes
from ._credentials import find_api
from ._dispatch import Calls
from ._executor import Executor
from ._functions import Functions
from ._memory import Memory, MemoryNode, Region
from ._options import LocalPath, NamedTaskOptions, Unpack
from ._packages import worker_spec_of
from ._pickles import Scope, UnpicklableError
from ._services import Services
from ._tasks import Task, Tasks

_Result = TypeVar("_Result")
#: Limit on the default number of function workers.
_WORKERS_MAX = 64
_RIGHTS = {"": 0, "r": 1, "w": 2, "rw": 3}


def connect(
    server: Optional[str] = None,
    api_key: Optional[str] = None,
    *,
    cluster: Optional[str] = None,
    home: Optional[str] = None,
    timeout: float = 60.0,
) -> "Client":
    """Creates a client. Without arguments, it uses the same cluster and credentials as the ``muster`` command.

    ``cluster`` names a cluster that ``muster login`` has saved. ``home`` overrides the local node's data directory.
    ``timeout`` is the response timeout in seconds. Raises MusterError.
    """
    return Client(find_api(server, api_key, home, cluster, timeout), timeout)


class Client:
    """A thread-safe client for a cluster. All methods raise MusterError on failure."""

    def __init__(self, api: Api, timeout: float) -> None:
        self._api = api
        self._memory = Memory(api, timeout)
        self._functions = Functions(api)
        self.tasks = Tasks(api)
        self.arrays = JobArrays(api)
        self.services = Services(api)
        self.nodes = Nodes(api)
        self.events = Events(api)

    def __reduce__(self) -> Any:
        suggestion = 'call muster.connect() inside the function; see "Large results" in the README of the client'
        raise UnpicklableError("INVALID_ARGUMENT", "a client cannot be sent to another process", None, suggestion)

    def __enter__(self) -> "Client":
        return self

    def __exit__(
        self, kind: Optional[Type[BaseException]], error: Optional[BaseException], trace: Optional[TracebackType]
    ) -> None:
        self._close(waits=kind is None)

    def close(self) -> None:
        """Waits for the calls of executors, stops function workers, and frees regions allocated without a lease."""
        self._close(waits=True)

    def _close(self, waits: bool) -> None:
        try:
            self._functions.close(waits)
        finally:
            self._memory.close()
            self._api.close()

    def rmalloc(
        self,
        size: int,
        *,
        seconds: Optional[float] = None,
        keep: bool = False,
        persist: bool = False,
        gpu: bool = False,
        replicas: int = 1,
        label: str = "",
        node: Optional[str] = None,
        allow_untrusted: bool = False,
    ) -> int:
        """Allocates a zero-filled region of ``size`` bytes and returns its handle.

        The region is placed on the node with the most free memory among those that match ``node``, which is a name
        or a selector such as ``"cpus>=4"``. ``gpu`` allocates it on an NVIDIA GPU. ``allow_untrusted`` also uses
        untrusted nodes, unless the region is replicated.

        By default the region is freed when this client closes. With ``seconds`` it is freed after that time, and
        with ``keep`` only by ``rfree``. ``persist`` makes it survive a reboot of its node, and ``replicas=2`` the
        loss of a node; both require ``seconds`` or ``keep``.
        """
        return self._memory.allocate(size, seconds, keep, persist, gpu, replicas, label, node, allow_untrusted)

    def rrealloc(
        self, handle: int, size: int, *, seconds: Optional[float] = None, keep: Optional[bool] = None
    ) -> None:
        """Resizes a region, and changes its lease if one is given. Added bytes are zero. The handle stays valid."""
        self._memory.resize(handle, size, seconds, keep)

    def rfree(self, handle: int) -> None:
        """Frees a region and wipes its contents."""
        self._memory.free(handle)

    def rwrite(self, handle: int, data: Union[bytes, bytearray, memoryview], offset: int = 0) -> None:
        """Writes ``data`` at ``offset``, in chunks of up to 16 MiB. A chunk that extends past the end is rejected."""
        self._memory.write(handle, data, offset)

    def rread(self, handle: int, length: Optional[int] = None, offset: int = 0) -> bytes:
        """Reads ``length`` bytes at ``offset``. Without ``length``, reads to the end of the region."""
        if length is None:
            length = self._memory.region(handle).size - offset
        return self._memory.read(handle, length, offset)

    def rcas(self, handle: int, offset: int, expected: int, new: int) -> int:
        """Atomic compare-and-swap on the big-endian 64-bit integer at ``offset``. Returns the previous value."""
        return self._memory.swap(handle, offset, expected, new)

    def radd(self, handle: int, offset: int, number: int = 1) -> int:
        """Atomically adds to the big-endian 64-bit integer at ``offset`` and returns the new value."""
        return self._memory.add(handle, offset, number)

    def rbatch(self, handle: int, operations: Iterable[Sequence[Any]]) -> list[Union[bytes, int, None]]:
        """Runs operations on one region in order, in one round trip and without interleaving other clients.

        Each operation is ``("read", offset, length)``, ``("write", offset, data)``, ``("add", offset, number)`` or
        ``("cas", offset, expected, new)``. Returns what ``rread``, ``rwrite``, ``radd`` and ``rcas`` would return.
        A failed operation does not stop or undo the others, and the first error is raised.
        """
        return self._memory.batch(handle, operations)

    def memory_nodes(self) -> list[MemoryNode]:
        """Lists the online nodes that lend memory, with their free memory."""
        return self._memory.nodes()

    def rgrant(self, handle: int, grantee: str, rights: str = "r") -> None:
        """Gives ``grantee`` (``key:ci``, ``user:ann``) ``r``, ``w`` or ``rw`` access. ``""`` revokes access."""
        if rights not in _RIGHTS:
            raise MusterError("INVALID_ARGUMENT", 'rights must be "r", "w", "rw" or ""', repr(rights))
        self._memory.grant(handle, grantee, _RIGHTS[rights])

    def rstat(self, handle: int) -> Region:
        """Returns a region's size, lease, rights, label, persistence and replication state."""
        return self._memory.region(handle)

    def rspawn(self, command: Sequence[LocalPath], **options: Unpack[NamedTaskOptions]) -> Task:
        """The name of ``tasks.submit`` in Ether's API."""
        return self.tasks.submit(command, **options)

    def job(self, id: str) -> Task:
        """Finds a task that ``rspawn`` has started, as ``tasks.get`` does."""
        return self.tasks.get(id)

    def request(
        self, method: str, path: str, body: Any = None, query: Optional[Mapping[str, Any]] = None
    ) -> Any:
        """Calls any JSON endpoint, such as ``request("GET", "/volumes")``, and returns the ``data`` of its response."""
        return self._api.json(method, path, body, query)

    def map(
        self,
        function: Callable[..., _Result],
        *items: Iterable[Any],
        workers: Optional[int] = None,
        return_exceptions: bool = False,
        progress: Optional[Callable[[int], Any]] = None,
        **options: Unpack[NamedTaskOptions],
    ) -> Iterator[_Result]:
        """Like the built-in ``map``, but runs the calls on the cluster.

        Yields each result exactly once and in order, even if nodes fail. Leaving the loop cancels the remaining
        calls.

        ``workers`` defaults to the cluster's CPU count, limited to 64 and to the number of items. ``progress``
        receives the number of finished calls, and replaces the progress bar of a terminal or notebook.
        An exception from ``function`` is raised when iteration reaches
        that call, or is yielded as its result with ``return_exceptions``. The options apply to each worker. With
        ``allow_untrusted=True``, results from untrusted nodes must be plain data.
        """
        sizes = [len(each) for each in items if isinstance(each, Sized)]
        if workers is None:
            workers = min([self._default_workers(), *sizes])
        calls = Calls(
            self._functions,
            function,
            items[0] if len(items) == 1 else zip(*items),
            worker_spec_of(self._api, options),
            workers=max(1, workers),
            count=min(sizes) if sizes and len(sizes) == len(items) else None,
            is_unary=len(items) == 1,
            returns_exceptions=return_exceptions,
            progress=progress,
        )
        return calls.results()

    def run(self, function: Callable[..., _Result], /, *arguments: Any, **named: Any) -> _Result:
        """Calls a function on a cluster node and returns its result. Use ``remote`` for options."""
        call = partial(function, *arguments, **named)
        return Calls(self._functions, call, [()], {}, workers=1, count=1).result()

    def remote(self, function: Callable[..., _Result], /, **options: Unpack[NamedTaskOptions]) -> Callable[..., _Result]:
        """Returns a function that is like ``run``, with options: ``cluster.remote(train, gpus=1)(epochs=3)``."""

        def call(*arguments: Any, **named: Any) -> _Result:
            bound = partial(function, *arguments, **named)
            return Calls(self._functions, bound, [()], worker_spec_of(self._api, options), workers=1, count=1).result()

        return call

    def executor(
        self,
        max_workers: Optional[int] = None,
        *,
        initializer: Optional[Callable[..., Any]] = None,
        initargs: Iterable[Any] = (),
        **options: Unpack[NamedTaskOptions],
    ) -> Executor:
        """Returns a ``concurrent.futures.Executor``. It starts workers as it needs them, each with the options.

        Each worker runs ``initializer(*initargs)`` before its first call. If that fails, so do its calls.
        """
        count = self._default_workers() if max_workers is None else max_workers
        spec = worker_spec_of(self._api, options)
        initialize = None if initializer is None else partial(initializer, *initargs)
        scope = Scope(bool(spec.get("allow_untrusted")), inherits=True, initializer=initialize)
        return Executor(self._functions, spec, scope, count)

    def joblib_backend(self, **options: Unpack[NamedTaskOptions]) -> ContextManager[Any]:
        """Returns a context manager in which joblib, and therefore scikit-learn's ``n_jobs``, uses the cluster.

        ``n_jobs`` is the number of workers, each with the options. Its default becomes -1, the cluster's CPU count.
        """
        import joblib

        from ._joblib import Backend, with_thread_limits

        spec = with_thread_limits(worker_spec_of(self._api, options))
        return joblib.parallel_backend(Backend(self._functions, spec, self._default_workers()))

    def _default_workers(self) -> int:
        return max(1, min(_WORKERS_MAX, int(self._api.json("GET", "/status")["resources"]["cpus_total"])))
