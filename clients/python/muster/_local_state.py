"""The objects that stand for storage on this machine. A worker would use its own copy, so they cannot be sent."""

from __future__ import annotations

import functools
from typing import Any, Callable, Optional

from ._api import MusterError


def _writable_map(array: Any) -> Optional[str]:
    """Also finds the memory map behind a view."""
    while getattr(getattr(array, "flags", None), "writeable", False):
        if getattr(array, "mode", None) in ("r+", "w+"):
            return f"the writable memory map of {array.filename}"
        array = array.base
    return None


def _local_manager(proxy: Any) -> Optional[str]:
    """A manager that listens on a TCP port may be reachable from the nodes."""
    return "a proxy of a multiprocessing.Manager" if isinstance(proxy._token.address, (str, bytes)) else None


#: By package and class: a function that describes an instance unless it is harmless, and the remedy.
_KINDS: dict[tuple[str, str], tuple[Callable[[Any], Optional[str]], str]] = {
    ("numpy", "ndarray"): (
        _writable_map,
        'return the values instead, or open the file with mode="r" if the calls only read it',
    ),
    ("partd", "Interface"): (
        lambda _: "Dask's shuffle directory",
        'shuffle through tasks instead: dask.config.set({"dataframe.shuffle.method": "tasks"}), '
        'or groupby(..., shuffle="tasks") for a bag; '
        "to run Dask itself on the nodes, see docs/guides/distributed-computing.md",
    ),
    ("multiprocessing", "SharedMemory"): (
        lambda memory: f"the shared memory {memory.name}",
        "pass and return the values instead, or use remote memory (rmalloc)",
    ),
    ("multiprocessing", "ShareableList"): (lambda _: "a ShareableList", "pass and return a list instead"),
    ("multiprocessing", "BaseProxy"): (_local_manager, "pass and return the values instead"),
}


@functools.lru_cache(maxsize=1024)
def _kind_of(kind: type) -> Optional[tuple[Callable[[Any], Optional[str]], str]]:
    names = ((str(base.__module__).partition(".")[0], base.__name__) for base in kind.__mro__)
    return next((_KINDS[name] for name in names if name in _KINDS), None)


def reject_local_state(value: Any) -> None:
    """Raises MusterError if the value is one of these objects."""
    # A metaclass can make its classes unhashable.
    kind = _kind_of(type(value)) if type(type(value)).__hash__ else None
    if kind is not None and (subject := kind[0](value)):
        details = "it exists only on this machine, so a worker's changes would be lost"
        raise MusterError("INVALID_ARGUMENT", f"{subject} cannot be sent to a worker", details, kind[1])
