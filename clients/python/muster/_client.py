from __future__ import annotations

import os
import uuid
from functools import partial
from types import TracebackType
from typing import Any, Callable, Iterable, Iterator, Mapping, Optional, Sequence, Type, Union

from ._api import Api, MusterError, segment
from ._functions import Calls, Functions
from ._jobs import Job
from ._memory import Memory, Region

_RIGHTS = {"": 0, "r": 1, "w": 2, "rw": 3}


def connect(
    server: Optional[str] = None,
    api_key: Optional[str] = None,
    *,
    home: Optional[str] = None,
    timeout: float = 60.0,
) -> "Client":
    """A client of the node on this machine; or of ``server``, or MUSTER_SERVER, with a key (or MUSTER_API_KEY).

    ``home`` is the folder of the node here, where it is another than usual; ``timeout`` are seconds that an answer
    may take. Raises MusterError.
    """
    server = server or (None if home else os.environ.get("MUSTER_SERVER"))
    return Client(Api(server, api_key or os.environ.get("MUSTER_API_KEY"), home, timeout), timeout)


class Client:
    """Memory and processes of a cluster. Threads may share one; all methods raise MusterError."""

    def __init__(self, api: Api, timeout: float) -> None:
        self._api = api
        self._memory = Memory(api, timeout)
        self._functions = Functions(api)

    def __enter__(self) -> "Client":
        return self

    def __exit__(
        self, kind: Optional[Type[BaseException]], error: Optional[BaseException], trace: Optional[TracebackType]
    ) -> None:
        self.close()

    def close(self) -> None:
        """Regions that were allocated without a lease end with it, and so do the workers of functions."""
        self._functions.close()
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
    ) -> int:
        """Allocates ``size`` bytes of zeros where most is free, or on ``node``; returns the handle.

        The region ends with this client, or after ``seconds``; with ``keep`` it stays until it is freed. With
        ``persist``, which needs one of these, it survives a reboot of its machine; with ``replicas=2``, which does
        too, the loss of a machine. ``gpu`` takes memory of an NVIDIA card.
        """
        return self._memory.allocate(size, seconds, keep, persist, gpu, replicas, label, node)

    def rrealloc(
        self, handle: int, size: int, *, seconds: Optional[float] = None, keep: Optional[bool] = None
    ) -> None:
        """Changes the size, and the lease where one is given. What is added is zero; the handle stays."""
        self._memory.resize(handle, size, seconds, keep)

    def rfree(self, handle: int) -> None:
        """Ends a region, and wipes it."""
        self._memory.free(handle)

    def rwrite(self, handle: int, data: Union[bytes, bytearray, memoryview], offset: int = 0) -> None:
        """Writes ``data`` at ``offset``: all of it, or nothing where it would reach past the end."""
        self._memory.write(handle, data, offset)

    def rread(self, handle: int, length: Optional[int] = None, offset: int = 0) -> bytes:
        """``length`` bytes from ``offset``; without a length, all up to the end."""
        if length is None:
            length = self._memory.region(handle).size - offset
        return self._memory.read(handle, length, offset)

    def rcas(self, handle: int, offset: int, expected: int, new: int) -> int:
        """Replaces the 8 bytes there by ``new`` if they are ``expected``; returns what was there."""
        return self._memory.swap(handle, offset, expected, new)

    def radd(self, handle: int, offset: int, number: int = 1) -> int:
        """Adds to the 8 bytes there, which are a big-endian number; returns the sum."""
        return self._memory.add(handle, offset, number)

    def rgrant(self, handle: int, grantee: str, rights: str = "r") -> None:
        """Lets somebody else (``key:ci``, ``user:ann``) read (``r``), write (``w``) or both; ``""`` ends that."""
        if rights not in _RIGHTS:
            raise MusterError("INVALID_ARGUMENT", 'rights are "r", "w", "rw" or ""', repr(rights))
        self._memory.grant(handle, grantee, _RIGHTS[rights])

    def rstat(self, handle: int) -> Region:
        """Size, lease, rights and label of a region, and whether it survives a reboot."""
        return self._memory.region(handle)

    def rspawn(
        self,
        command: Sequence[str],
        *,
        memory_mb: Optional[int] = None,
        cpus: Optional[float] = None,
        gpu_count: Optional[int] = None,
        gpu_memory_mb: Optional[int] = None,
        env: Optional[Mapping[str, str]] = None,
        node: Optional[str] = None,
        **spec: Any,
    ) -> Job:
        """Starts a process on a machine with room for it. ``spec`` are other fields of a task: see docs/guides/tasks.md."""
        if isinstance(command, str):
            suggestion = 'name program and arguments one by one: ["uname", "-a"], or ["sh", "-c", "…"]'
            raise MusterError("INVALID_ARGUMENT", "a command is a list", repr(command), suggestion)
        body = _spec(memory_mb, cpus, gpu_count, gpu_memory_mb, env, node, spec)
        once = {"idempotency-key": str(uuid.uuid4())}
        return Job(self._api, self._api.json("POST", "/tasks", {**body, "command": list(command)}, headers=once))

    def map(
        self,
        function: Callable[..., Any],
        *items: Iterable[Any],
        workers: Optional[int] = None,
        return_exceptions: bool = False,
        progress: Optional[Callable[[int], Any]] = None,
        trust: bool = False,
        memory_mb: Optional[int] = None,
        cpus: Optional[float] = None,
        gpu_count: Optional[int] = None,
        gpu_memory_mb: Optional[int] = None,
        env: Optional[Mapping[str, str]] = None,
        node: Optional[str] = None,
        **spec: Any,
    ) -> Iterator[Any]:
        """``map`` on the machines of the cluster: every answer once, in order, also when machines are lost.

        ``workers`` are as many as the cluster has CPUs, or fewer; ``progress`` is told how many calls are done. An
        exception of the function is raised in its turn, or is the answer with ``return_exceptions``. With ``trust``
        answers may be objects of any class, which lets a machine that lies run what it wants here. The rest says
        what each worker needs, as for ``rspawn``. Leaving the loop ends what is under way.
        """
        needs = _spec(memory_mb, cpus, gpu_count, gpu_memory_mb, env, node, spec)
        if workers is None:
            workers = min(64, int(self._api.json("GET", "/status")["resources"]["cpus_total"]))
            workers = min([workers, *(len(each) for each in items if hasattr(each, "__len__"))])
        calls = Calls(
            self._functions,
            function,
            zip(*items),
            needs,
            workers=max(1, workers),
            is_trusted=trust,
            returns_exceptions=return_exceptions,
            progress=progress,
        )
        return calls.answers()

    def run(self, function: Callable[..., Any], *arguments: Any, **named: Any) -> Any:
        """Calls a function on a machine of the cluster, and returns what it does. For more, see ``map``."""
        call = partial(function, *arguments, **named)
        (answer,) = Calls(self._functions, call, [()], {}, workers=1).answers()
        return answer

    def job(self, id: str) -> Job:
        """A job that was started earlier, by its id or name."""
        return Job(self._api, self._api.json("GET", "/tasks/" + segment(id)))


def _some(**fields: Any) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value is not None and value != {}}


def _spec(
    memory_mb: Optional[int],
    cpus: Optional[float],
    gpu_count: Optional[int],
    gpu_memory_mb: Optional[int],
    env: Optional[Mapping[str, str]],
    node: Optional[str],
    others: dict[str, Any],
) -> dict[str, Any]:
    """Of a task, but its command."""
    resources = {
        "cpus": cpus,
        "memory_bytes": memory_mb and memory_mb << 20,
        "gpus": gpu_count,
        "gpu_memory_bytes": gpu_memory_mb and gpu_memory_mb << 20,
    }
    spec = {**others, **_some(env=env and dict(env), resources=_some(**resources))}
    if node is not None:
        spec["requirements"] = {**spec.get("requirements", {}), "node": node}
    return spec
