"""Explains the errors that arise because a node has other packages or files than this process."""

from __future__ import annotations

import functools
import json
import os
import re
import sys
from pathlib import Path
from typing import Any, Iterable, Iterator, NamedTuple, Optional

from . import _modules, _worker
from ._distributions import NAME, dependencies_of, normalised, providers_of

_DEPENDENCY_FILES = ("uv.lock", "requirements.txt", "environment.yml")
_DIFFERENCES_MAX = 10
_MESSAGE_LENGTH_MAX = 1000
_NOT_FOUND = re.compile(r"no such file|not found|does not exist", re.I)


class Origin(NamedTuple):
    """The worker that has sent a response."""

    node: str = ""
    #: The result of ``installed_versions`` there, as it was received.
    versions: bytes = b""
    #: The ``packages`` option.
    packages: Any = None


def add_hint(error: BaseException, origin: Origin, modules: Iterable[str], is_unpickling: bool) -> None:
    """Adds the remedy to an error that a local call would not have raised. ``modules`` are those of the function."""
    missing = error.name if isinstance(error, ModuleNotFoundError) and isinstance(error.name, str) else ""
    top = missing.partition(".")[0]
    is_installed_here = top.isidentifier() and _modules.is_installed_package(top)
    if is_unpickling or is_installed_here:
        packages = origin.packages
        hashable = origin._replace(packages=tuple(packages) if isinstance(packages, list) else packages)
        local = frozenset(_worker.installed_versions().items())
        if hint := _hint(missing if is_installed_here else "", hashable, frozenset(modules), local):
            _append(error, hint)
    elif path := _unsent_path(error):
        inputs = json.dumps([path], ensure_ascii=False)
        _append(error, f"the node did not receive this local path; pass inputs={inputs}, or sync=True for the directory")


def _unsent_path(error: BaseException) -> Optional[str]:
    """Returns the local file or directory that an error reports as missing on the node."""
    if isinstance(error, FileNotFoundError) and isinstance(error.filename, (str, os.PathLike)):
        candidates = [os.fspath(error.filename)]
    else:
        # Libraries such as NumPy and Arrow have the path only in their message.
        text = " ".join(it[:_MESSAGE_LENGTH_MAX] for it in error.args if type(it) is str)
        words = re.findall(r"[\w./-]*\w[./]\w+", text)
        candidates = words if isinstance(error, FileNotFoundError) or _NOT_FOUND.search(text) else []
    inner = (os.path.normpath(it) for it in candidates if isinstance(it, str) and not os.path.isabs(it))
    return next((it for it in inner if not it.startswith("..") and it != "." and os.path.exists(it)), None)


# Many calls can fail in the same way, and this function reads the metadata of all distributions.
@functools.lru_cache(maxsize=64)
def _hint(missing: str, origin: Origin, modules: frozenset[str], installed: frozenset[tuple[str, str]]) -> Optional[str]:
    needed = {*providers_of(_modules.installed_imports([*modules, missing]))} - {"cloudpickle", "muster-client"}
    remote = dict(re.findall(r"^([a-z0-9-]+) ([\w.!+]+)$", origin.versions.decode("ascii", "replace"), re.M))
    local, relevant = dict(installed), needed | dependencies_of(needed)
    differing = [name for name in sorted(relevant & remote.keys() & local.keys()) if remote[name] != local[name]]
    providers = providers_of([missing]) or [missing.partition(".")[0]]
    absent = [name for name in providers if name and name not in remote]
    if absent:
        problem = f'node "{origin.node}" lacks this package'
    elif differing:
        versions = (f"{name} {remote[name]} instead of {local[name]}" for name in differing[:_DIFFERENCES_MAX])
        problem = f'node "{origin.node}" has {", ".join(versions)}'
    else:
        return None
    return f"{problem}; {_remedy(absent or differing, needed, origin.packages)}"


def _append(error: BaseException, text: str) -> None:
    if isinstance(error, ImportError):
        error.msg = f"{error.msg}: {text}"
        error.args = (error.msg,)
    elif isinstance(error, OSError) and isinstance(error.strerror, str):
        error.strerror = f"{error.strerror} ({text})"
    elif len(error.args) == 1 and type(error.args[0]) is str:
        error.args = (f"{error.args[0]}: {text}",)
    else:
        # Python prints notes since 3.11. The class of an exception can be a frozen dataclass.
        object.__setattr__(error, "__notes__", [*getattr(error, "__notes__", ()), text])


def _remedy(names: list[str], needed: set[str], packages: Any) -> str:
    if isinstance(packages, (str, os.PathLike)):
        return f"make sure that {os.fspath(packages)} lists this program's version of {', '.join(names)}"
    if packages is None and (file := _dependency_file(names[0])):
        return f"pass packages={json.dumps(file)}, or install it with setup="
    # The environment has no other packages, so the list must cover the whole function.
    by_name = {normalised(name[1]) if (name := NAME.match(it.removeprefix("pip:"))) else it: it for it in map(os.fspath, packages or ())}
    wanted = needed.union(names)
    kept = [line for name, line in by_name.items() if name not in names]
    added = wanted - dependencies_of(wanted) or wanted
    listed = kept + sorted(name for name in added if name in names or name not in by_name)
    return f"pass packages={json.dumps(listed)}" + (", or install it with setup=" if packages is None else "")


def _dependency_file(name: str) -> Optional[str]:
    """Returns the project's dependency file if it names the distribution."""
    for path in (directory / file for directory in _project_directories() for file in _DEPENDENCY_FILES):
        if os.path.isfile(path) and os.access(path, os.R_OK):
            if name in map(normalised, re.findall(r"[\w.-]+", path.read_text(errors="replace"))):
                return os.path.relpath(path)
    return None


def _project_directories() -> Iterator[Path]:
    script = getattr(sys.modules["__main__"], "__file__", None)
    for start in (Path.cwd(), *([Path(script).absolute().parent] if script else [])):
        for directory in (start, *start.parents):
            yield directory
            if os.path.exists(directory / ".git") or directory == Path.home():
                break
