"""The option ``packages``, which becomes inputs and the spec's field of that name, and the command of workers."""

from __future__ import annotations

import base64
import copy
import io
import os
import shlex
import sys
from pathlib import Path
from typing import Any, Mapping

from . import _inputs, _options, _package_plan
from ._api import Api, MusterError
from ._files import upload_blob
from ._requirements import pinned

_VERSION = "{}.{}".format(*sys.version_info[:2])
#: The directory of the inputs that only the installation sees.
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
    spec = WorkerSpec(spec_of(api, {**options, "packages": packages}, is_worker=True))
    spec.packages = packages
    field = spec["packages"]
    if "names" in field or field["files"][0].endswith((".yml", ".yaml")):
        field["names"] = [*field.get("names", []), "conda:python"]
    return spec


def spec_of(api: Api, options: Mapping[str, Any], is_worker: bool = False) -> dict[str, Any]:
    """Returns a task specification without its command, after uploading the inputs and the dependency files."""
    packages = options.get("packages")
    spec = _options.spec_of(api, {**options, "packages": None})
    if packages is None:
        return spec
    conda, paths, texts = _sources_of(packages)
    sync = options.get("sync")
    request = {
        "paths": paths,
        "given": [*spec.get("env", {}), *spec.get("secrets", {}).values()],
        "sends_modules": is_worker,
    }
    if sync and not isinstance(sync, Mapping):
        request["sync_root"] = os.path.abspath("." if sync is True else sync)
    plan = _package_plan.plan_of(api, request, texts)
    spec["env"] = {**plan["env"], **spec.get("env", {})}
    # A pickled function needs the version of this process.
    field = {"names": conda, "files": plan["files"], "python": _VERSION if is_worker else plan.get("python")}
    spec["packages"] = {name: value for name, value in field.items() if value}
    return _with_files(api, spec, plan)


def _sources_of(packages: Any) -> tuple[list[str], list[str], dict[str, str]]:
    """Returns the conda packages, the paths of the dependency files, and the text of those that exist only here."""
    if isinstance(packages, (str, os.PathLike)):
        path = Path(os.path.abspath(packages))
        if path.name in ("uv.lock", "pyproject.toml") or path.suffix in (".yml", ".yaml", ".txt", ".in"):
            return [], [str(path)], {}
        given = os.fspath(packages)
        message = f"packages={given!r} is not a uv.lock, pyproject.toml, requirements.txt or environment.yml"
        suggestion = "export it as a requirements.txt" if path.is_file() else f"use packages={[given]!r}"
        raise MusterError("INVALID_ARGUMENT", message, None, suggestion)
    listed = [os.fspath(each) for each in packages]
    conda = [each for each in listed if each.startswith("conda:")]
    if conda and conda == listed:
        return conda, [], {}
    lines, constraints = pinned(each.removeprefix("pip:") for each in listed if each not in conda)
    main, included = map(os.path.abspath, (".muster-requirements.txt", ".muster-constraints.txt"))
    return conda, [main], {main: "\n".join([*lines, "-c .muster-constraints.txt"]), included: "\n".join(constraints)}


def _with_files(api: Api, spec: dict[str, Any], plan: Mapping[str, Any]) -> dict[str, Any]:
    copies = {f"{_INPUTS}/{path}": local for path, local in _package_plan.copies_of(plan).items()}
    inputs, directories = _inputs.upload(api, copies)
    for file in plan["contents"]:
        blob = upload_blob(api, io.BytesIO(base64.b64decode(file["content_base64"])))
        inputs.append({"path": f"{_INPUTS}/{file['path']}", **blob})
    added = {"inputs": inputs, "input_directories": directories}
    return {**spec, **{field: [*spec.get(field, []), *entries] for field, entries in added.items() if entries}}
