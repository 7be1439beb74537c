"""The keyword arguments that describe a task, and their conversion to the API's task specification."""

from __future__ import annotations

import os
import re
from typing import TYPE_CHECKING, Any, Callable, Iterable, Literal, Mapping, Optional, Sequence, TypedDict, Union

from . import _inputs, _sync
from ._api import Api, MusterError

if TYPE_CHECKING:
    from typing_extensions import Unpack as Unpack
else:
    # Only type checkers use it, and Python has it only since 3.11.
    Unpack = Optional

LocalPath = Union[str, "os.PathLike[str]"]


class TaskOptions(TypedDict, total=False):
    """The options of a task, of each element of a job array, of each replica, or of each function worker."""

    #: CPUs to reserve. Fractions are allowed.
    cpus: float
    #: A size as on the command line, such as ``"512m"``.
    memory: str
    disk: str
    gpus: int
    #: Reserves this much memory on each GPU, and shares the GPU with other tasks.
    gpu_memory: str
    #: A node name, or a selector such as ``"vram>8g"``. ``node`` is the same option.
    on: str
    node: str
    #: Sends a directory, or the current one if True. It honours ``.gitignore`` and ``.musterignore``.
    sync: Union[bool, LocalPath]
    #: The names of directories in ``~/.cache`` that the node keeps between tasks.
    cache: Sequence[str]
    env: Mapping[str, str]
    #: Maps the name of a secret to the environment variable that receives it.
    secrets: Mapping[str, str]
    #: Maps the name of a volume to its mount point.
    volumes: Mapping[str, str]
    #: Maps a shared directory of the node to its read-only mount point.
    mounts: Mapping[str, str]
    #: Local files and directories to upload, or a mapping from a path in the working directory to a local path.
    inputs: Union[Iterable[LocalPath], Mapping[str, LocalPath]]
    #: Outputs of other tasks, for which this one waits: ``{"task": ID, "source": PATH, "path": DESTINATION}``.
    task_inputs: Sequence[Mapping[str, str]]
    #: Files, directories or globs in the working directory to keep when the task ends.
    outputs: Sequence[str]
    image: str
    isolation: Literal["none", "limits", "sandbox", "container", "microvm"]
    network: bool
    priority: Literal["low", "normal", "high", "urgent"]
    #: The limit on the run time of each attempt, in seconds or as on the command line: ``"1h30m"``.
    timeout: Union[float, str]
    #: How many times a failed attempt is repeated.
    retries: int
    #: The time between SIGTERM and SIGKILL.
    grace: Union[float, str]
    #: A directory in the working directory that is saved regularly and restored for the next attempt.
    checkpoint: str
    #: Lets services and urgent tasks stop the task, which is then queued again.
    preemptible: bool
    #: Hides the command, logs and outputs from other submitters.
    private: bool
    #: The packages that each node installs: the path of a ``uv.lock``, ``requirements.txt`` or ``environment.yml``, or a
    #: list. In a list, a bare name means this program's version of a Python package, and ``conda:NAME`` is from conda-forge.
    packages: Union[LocalPath, Iterable[str]]
    #: A shell command that builds an environment, which each node caches.
    setup: str
    allow_untrusted: bool
    #: Tasks and job arrays that must complete first, as objects or ids. A mapping gives the required outcome of each.
    after: Union[Iterable[Any], Mapping[Any, Literal["ok", "any", "failed"]]]
    #: Further fields of the API's task specification. See ``TaskSpec`` at ``https://NODE:7443/docs/api/``.
    spec: Mapping[str, Any]
    # The names in Ether's API.
    gpu_count: int
    memory_mb: int
    gpu_memory_mb: int
    timeout_seconds: float
    grace_seconds: float


class NamedTaskOptions(TaskOptions, total=False):
    name: str


def _bytes_of(size: str) -> int:
    match = re.fullmatch(r"(\d+(?:\.\d+)?)([kmgtp])(i?b)?", str(size).lower())
    if match is None:
        raise MusterError("INVALID_ARGUMENT", f"invalid size {size!r}", None, 'give a number and a unit, as in "512m"')
    return round(float(match[1]) * (1000 if match[3] == "b" else 1024) ** ("kmgtp".index(match[2]) + 1))


_UNIT_MS = {"d": 86_400_000, "h": 3_600_000, "m": 60_000, "s": 1000, "ms": 1}


def _ms_of(duration: Union[float, str]) -> int:
    if not isinstance(duration, str):
        return round(duration * 1000)
    match = re.fullmatch("".join(rf"(?:(\d+(?:\.\d+)?){unit})?" for unit in _UNIT_MS), duration)
    if not duration or match is None:
        raise MusterError("INVALID_ARGUMENT", f"invalid duration {duration!r}", None, 'write it as in "1h30m"')
    return round(sum(float(count or 0) * ms for count, ms in zip(match.groups(), _UNIT_MS.values())))


#: The options that the API has inside another field, with their conversion.
_NESTED: dict[str, tuple[str, str, Optional[Callable[[Any], int]]]] = {
    "cpus": ("resources", "cpus", None),
    "gpus": ("resources", "gpus", None),
    "memory": ("resources", "memory_bytes", _bytes_of),
    "disk": ("resources", "disk_bytes", _bytes_of),
    "gpu_memory": ("resources", "gpu_memory_bytes", _bytes_of),
    "on": ("requirements", "node", None),
    "node": ("requirements", "node", None),
    "gpu_count": ("resources", "gpus", None),
    "memory_mb": ("resources", "memory_bytes", lambda size: int(size * 2**20)),
    "gpu_memory_mb": ("resources", "gpu_memory_bytes", lambda size: int(size * 2**20)),
}


def spec_of(api: Api, options: Mapping[str, Any]) -> dict[str, Any]:
    """Returns a task specification without its command, after uploading the inputs.

    An option that is None is omitted. An unknown option is sent as it is, and the API rejects it unless it is a field.
    """
    spec = dict(options.get("spec") or {})
    for name, value in options.items():
        if value is None or name == "spec":
            continue
        if name == "gpu_memory" and value == "auto":
            spec["resources"] = {**spec.get("resources", {}), "gpu_memory_auto": True}
        elif name in _NESTED:
            parent, field, convert = _NESTED[name]
            spec[parent] = {**spec.get(parent, {}), field: convert(value) if convert else value}
        elif name == "inputs":
            spec[name], directories = _inputs.upload(api, value if isinstance(value, Mapping) else list_of(name, value))
            if directories:
                spec["input_directories"] = [*spec.get("input_directories", []), *directories]
        elif name == "outputs":
            spec[name] = [os.fspath(each) for each in list_of(name, value)]
        elif name in ("timeout", "grace", "timeout_seconds", "grace_seconds"):
            spec[name.removesuffix("_seconds") + "_ms"] = _ms_of(value)
        elif name == "cache":
            spec["caches"] = list_of(name, value)
        elif name == "checkpoint" and isinstance(value, (str, os.PathLike)):
            spec[name] = {**spec.get(name, {}), "path": os.fspath(value)}
        elif name == "sync" and not isinstance(value, Mapping):
            if value is not False:
                spec[name] = _sync.upload(api, "." if value is True else os.fspath(value))
        elif name == "after":
            pairs = value.items() if isinstance(value, Mapping) else [(each, "ok") for each in list_of(name, value)]
            spec[name] = {getattr(each, "id", each): outcome for each, outcome in pairs}
        elif name == "retries":
            spec["max_retries"] = value
        else:
            spec[name] = dict(value) if isinstance(value, Mapping) else value
    return spec


def list_of(name: str, values: Iterable[Any]) -> list[Any]:
    """Rejects a single string or path, which would otherwise become a list of characters."""
    if isinstance(values, (str, bytes, os.PathLike)):
        raise MusterError("INVALID_ARGUMENT", f"{name} must be a list", repr(values), f"use [{values!r}]")
    return list(values)


def command_of(command: Sequence[LocalPath]) -> list[str]:
    if isinstance(command, str):
        suggestion = 'pass the program and its arguments separately: ["uname", "-a"], or ["sh", "-c", "…"]'
        raise MusterError("INVALID_ARGUMENT", "the command must be a list", repr(command), suggestion)
    return [os.fspath(word) for word in command]
