"""The keyword arguments that describe a task, and their conversion to the API's task specification."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Any, Iterable, Literal, Mapping, Optional, Sequence, TypedDict, Union

from . import _files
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
    memory_mb: int
    gpu_count: int
    #: Reserves this much memory on each GPU, and shares the GPU with other tasks.
    gpu_memory_mb: int
    #: A node name, or a selector such as ``"vram>8g"``.
    node: str
    env: Mapping[str, str]
    #: Maps the name of a secret to the environment variable that receives it.
    secrets: Mapping[str, str]
    #: Maps the name of a volume to its mount point.
    volumes: Mapping[str, str]
    #: Maps a shared directory of the node to its read-only mount point.
    mounts: Mapping[str, str]
    #: Local files and directories to upload, or a mapping from a path in the working directory to a local path.
    inputs: Union[Iterable[LocalPath], Mapping[str, LocalPath]]
    #: Files, directories or globs in the working directory to keep when the task ends.
    outputs: Sequence[str]
    image: str
    isolation: Literal["none", "limits", "sandbox", "container", "microvm"]
    network: bool
    priority: Literal["low", "normal", "high", "urgent"]
    #: The limit on the run time of each attempt.
    timeout_seconds: float
    #: How many times a failed attempt is repeated.
    retries: int
    #: The time between SIGTERM and SIGKILL.
    grace_seconds: float
    #: A directory in the working directory that is saved regularly and restored for the next attempt.
    checkpoint: str
    #: Lets urgent tasks stop the task, which is then queued again.
    preemptible: bool
    #: A shell command that builds an environment, which each node caches.
    setup: str
    allow_untrusted: bool
    #: Tasks and job arrays that must complete first, as objects or ids. A mapping gives the required outcome of each.
    after: Union[Iterable[Any], Mapping[Any, Literal["ok", "any", "failed"]]]
    #: Further fields of the API's task specification. See ``TaskSpec`` at ``https://NODE:7443/docs/api/``.
    spec: Mapping[str, Any]


class NamedTaskOptions(TaskOptions, total=False):
    name: str


#: The options that the API has inside another field, with their scale.
_NESTED = {
    "cpus": ("resources", "cpus", None),
    "gpu_count": ("resources", "gpus", None),
    "memory_mb": ("resources", "memory_bytes", 1 << 20),
    "gpu_memory_mb": ("resources", "gpu_memory_bytes", 1 << 20),
    "node": ("requirements", "node", None),
}

#: The options whose names differ from the flags of ``muster run``.
_OPTION_FOR_FLAG = {
    "gpus": "gpu_count",
    "gpu_memory": "gpu_memory_mb",
    "grace": "grace_seconds",
    "memory": "memory_mb",
    "on": "node",
    "timeout": "timeout_seconds",
}


def spec_of(api: Api, options: Mapping[str, Any]) -> dict[str, Any]:
    """Returns a task specification without its command, after uploading the inputs.

    An option that is None is omitted. An unknown option is sent as it is, and the API rejects it unless it is a field.
    """
    spec = dict(options.get("spec") or {})
    for name, value in options.items():
        if value is None or name == "spec":
            continue
        if name in _OPTION_FOR_FLAG:
            raise MusterError("INVALID_ARGUMENT", f"unknown option {name}", None, f"use {_OPTION_FOR_FLAG[name]}")
        if name in _NESTED:
            parent, field, scale = _NESTED[name]
            spec[parent] = {**spec.get(parent, {}), field: value if scale is None else int(value * scale)}
        elif name == "inputs":
            spec[name] = _files.upload(api, value if isinstance(value, Mapping) else list_of(name, value))
        elif name == "outputs":
            spec[name] = [os.fspath(each) for each in list_of(name, value)]
        elif name == "timeout_seconds":
            spec["timeout_ms"] = round(value * 1000)
        elif name == "grace_seconds":
            spec["grace_ms"] = round(value * 1000)
        elif name == "checkpoint" and isinstance(value, (str, os.PathLike)):
            spec[name] = {**spec.get(name, {}), "path": os.fspath(value)}
        elif name == "sync" and not isinstance(value, Mapping):
            suggestion = "upload up to 1,000 files with inputs=[...], or use: muster run --sync"
            raise MusterError("INVALID_ARGUMENT", "the Python client cannot sync a directory", None, suggestion)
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
