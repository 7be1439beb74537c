"""The option ``packages``, which becomes inputs and the spec's field of that name, and the command of workers."""

from __future__ import annotations

import copy
import io
import os
import shlex
import sys
from pathlib import Path
from typing import Any, Mapping

from . import _inputs, _options
from ._api import Api, MusterError
from ._files import escape, upload_blob
from ._indexes import INDEX_VARIABLE, Indexes, indexes_for
from ._requirements import ROOT, DependencyFiles, names_in, remote_path

_VERSION = "{}.{}".format(*sys.version_info[:2])
#: The directory of the inputs that an installation sees in ``ROOT``.
_INPUTS = ".muster-packages"
#: Shell assignments that only the worker sees. A setup command does not depend on variables with this prefix.
_EXPORTS = "MUSTER_WORKER_EXPORTS"


class WorkerSpec(dict):  # type: ignore[type-arg]
    """A task specification without its command. Error messages refer to the option from which it was made."""

    packages: Any = None


def worker_command(spec: Mapping[str, Any]) -> list[str]:
    """Starts the interpreter of the setup command or of the packages, or else the node's, preferably of this version."""
    start = '-c "$MUSTER_WORKER"'
    steps = [f'eval "${_EXPORTS}"; unset {_EXPORTS}']
    if "setup" in spec:
        built = f'[ -x "$bin/python" ] && PATH="$bin:$PATH" exec "$bin/python" {start}'
        steps.append(f'for bin in "$PWD/.venv/bin" "$PWD/env/bin"; do {built}; done')
    if "packages" not in spec:
        steps.append(f"command -v python{_VERSION} >/dev/null && exec python{_VERSION} {start}")
    return ["sh", "-c", "; ".join([*steps, f"exec python3 {start}"])]


def with_worker_variables(spec: dict[str, Any], variables: Mapping[str, str]) -> dict[str, Any]:
    """Adds variables without rebuilding the environment. Those that were added earlier take precedence."""
    env = spec.get("env", {})
    exports = "".join(f"export {name}={shlex.quote(value)}\n" for name, value in variables.items())
    changed = copy.copy(spec)
    if variables:
        changed["env"] = {**env, _EXPORTS: exports + env.get(_EXPORTS, "")}
    return changed


def worker_spec_of(api: Api, options: Mapping[str, Any]) -> dict[str, Any]:
    """Like ``spec_of``, for a task that needs Python whichever packages it has."""
    packages = options.get("packages")
    if packages is None:
        return spec_of(api, options)
    packages = packages if isinstance(packages, (str, os.PathLike)) else list(packages)
    spec = WorkerSpec(spec_of(api, {**options, "packages": packages}))
    spec.packages = packages
    field = spec["packages"]
    if "names" in field or field["files"][0].endswith((".yml", ".yaml")):
        field["names"] = [*field.get("names", []), "conda:python"]
    return spec


def spec_of(api: Api, options: Mapping[str, Any]) -> dict[str, Any]:
    """Returns a task specification without its command, after uploading the inputs and the dependency files."""
    packages = options.get("packages")
    spec = _options.spec_of(api, {**options, "packages": None})
    if packages is None:
        return spec
    files, conda = DependencyFiles(), []
    if isinstance(packages, (str, os.PathLike)):
        paths = [_add_file(packages, files)]
        indexes = _indexes(spec, files.names) if files.uses_index else Indexes({}, [])
    else:
        listed = [os.fspath(each) for each in packages]
        conda = [each for each in listed if each.startswith("conda:")]
        pip = [each.removeprefix("pip:") for each in listed if each not in conda]
        indexes = _indexes(spec, names_in(pip)) if pip else Indexes({}, [])
        paths = [files.add_list(pip)] if pip or not conda else []
    links = [*filter(None, map(files.add_wheelhouse, indexes.wheelhouses))]
    links += filter(None, [indexes.variables.get("UV_FIND_LINKS")])
    spec["env"] = {**indexes.variables, **({"UV_FIND_LINKS": ",".join(links)} if links else {}), **spec.get("env", {})}
    field = {"names": conda, "files": [escape(_relative(path)) for path in [*paths, *(files.manifests or ())]]}
    spec["packages"] = {**{name: value for name, value in field.items() if value}, "python": _VERSION}
    return _with_files(api, spec, files)


def _indexes(spec: Mapping[str, Any], names: set[str]) -> Indexes:
    given = [*spec.get("env", {}), *spec.get("secrets", {}).values()]
    return Indexes({}, []) if any(map(INDEX_VARIABLE.fullmatch, given)) else indexes_for(names)


def _relative(path: str) -> str:
    return path.removeprefix(f"{ROOT}/")


def _with_files(api: Api, spec: dict[str, Any], files: DependencyFiles) -> dict[str, Any]:
    copies = {f"{_INPUTS}/{_relative(path)}": local for path, local in files.copies.items() if path not in files.texts}
    inputs, directories = _inputs.upload(api, copies)
    for path, text in files.texts.items():
        inputs.append({"path": escape(f"{_INPUTS}/{_relative(path)}"), **upload_blob(api, io.BytesIO(text.encode()))})
    added = {"inputs": inputs, "input_directories": directories}
    return {**spec, **{field: [*spec.get(field, []), *entries] for field, entries in added.items() if entries}}


def _add_file(given: Any, files: DependencyFiles) -> str:
    """Adds a dependency file and what it needs to ``files``. Returns its path on the node."""
    path = Path(os.path.abspath(given))
    if path.name == "uv.lock":
        files.add_lock(path)
    elif path.suffix in (".yml", ".yaml"):
        files.add_conda_environment(path)
    elif path.suffix in (".txt", ".in"):
        files.add_requirements(path)
    else:
        message = f"packages={os.fspath(given)!r} is not a uv.lock, requirements.txt or environment.yml"
        suggestion = "export it as a requirements.txt" if path.is_file() else f"use packages={[os.fspath(given)]!r}"
        raise MusterError("INVALID_ARGUMENT", message, None, suggestion)
    return remote_path(path)
