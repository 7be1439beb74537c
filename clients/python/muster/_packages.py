"""The environment of function workers. ``packages`` becomes inputs and a setup command that runs uv or micromamba."""

from __future__ import annotations

import configparser
import copy
import io
import os
import re
import shlex
import sys
from pathlib import Path
from typing import Any, Mapping
from urllib.parse import urlsplit

from . import _inputs
from ._api import Api, MusterError
from ._credentials import xdg_directory
from ._files import escape, upload_blob
from ._options import spec_of
from ._requirements import DIRECTORY, ROOT, DependencyFiles, remote_path

_VERSION = "{}.{}".format(*sys.version_info[:2])
_ENVIRONMENT = f"{ROOT}/env"
#: Shell assignments that only the worker sees. A setup command does not depend on variables with this prefix.
_EXPORTS = "MUSTER_WORKER_EXPORTS"
#: The variables that stay in the task's ``env``, because installers or the node itself read them.
_TASK_VARIABLE = re.compile(
    r"(UV|PIP|CONDA|MAMBA|SSL_CERT|GIT|MUSTER)_.*|.*_(PROXY|CA_BUNDLE|VISIBLE_DEVICES)|PATH|\d.*|.*\W.*", re.I | re.A
)
#: For each setting of pip, the variables that hold it, in order of precedence.
_INDEX_VARIABLES = {
    "index-url": ("UV_DEFAULT_INDEX", "UV_INDEX_URL", "PIP_INDEX_URL"),
    "extra-index-url": ("UV_EXTRA_INDEX_URL", "PIP_EXTRA_INDEX_URL"),
}

#: Makes uv and pip use the same indexes.
_PREAMBLE = """set -e
index=${UV_DEFAULT_INDEX:-${UV_INDEX_URL:-$PIP_INDEX_URL}}
: "${index:=$(python3 -m pip config get global.index-url 2>/dev/null || true)}"
[ -z "$index" ] || export UV_DEFAULT_INDEX="$index" PIP_INDEX_URL="$index"
extra=${UV_EXTRA_INDEX_URL:-$PIP_EXTRA_INDEX_URL}
[ -z "$extra" ] || export UV_EXTRA_INDEX_URL="$extra" PIP_EXTRA_INDEX_URL="$extra"
# Unlike uv, pip ignores an index without TLS unless its host is also named.
for url in $index $extra $(cat index.txt); do
  case $url in http://*) host=${url#http://}; host=${host%%/*}; export PIP_TRUSTED_HOST="$PIP_TRUSTED_HOST ${host##*@}" ;; esac
done
[ -z "$PIP_FIND_LINKS" ] || export UV_FIND_LINKS="${UV_FIND_LINKS:-$(printf %s "$PIP_FIND_LINKS" | tr ' ' ,)}"
"""

#: Gets uv from the project's index or the default one, unless the node has it. Nodes do not keep ``.cache/pip``.
_WITH_UV = f"""
if ! command -v uv >/dev/null; then
  tools=/work/.cache/pip/tools python=python3
  python3 -m pip --version >/dev/null 2>&1 || {{ python3 -m venv $tools/venv >/dev/null 2>&1 && python=$tools/venv/bin/python; }} || {{
    echo 'this node has neither uv nor pip; run `sudo muster setup` on it, or install uv in /usr/local/bin'
    exit 127
  }}
  get_uv() {{ $python -m pip install --quiet --disable-pip-version-check --retries 2 --only-binary uv --target $tools/uv "$@" uv; }}
  {{ [ -s index.txt ] && get_uv -r index.txt; }} || get_uv || {{
    echo 'this node cannot get uv from the package index; to choose another index, pass env={{"UV_DEFAULT_INDEX": url}}'
    exit 1
  }}
  PATH=$tools/uv/bin:$PATH
fi
export UV_PYTHON_INSTALL_DIR={ROOT}/python UV_PROJECT_ENVIRONMENT={_ENVIRONMENT} UV_COMPILE_BYTECODE=1
"""

_WITH_MICROMAMBA = """
command -v micromamba >/dev/null || {
  echo 'a conda environment requires micromamba; install it in /usr/local/bin on this node'
  exit 127
}
"""


class WorkerSpec(dict):  # type: ignore[type-arg]
    """A task specification without its command. Error messages refer to the option from which it was made."""

    packages: Any = None


def worker_command(spec: Mapping[str, Any]) -> list[str]:
    """Starts the interpreter that the setup command has built, or else the node's, preferably of this version."""
    start = '-c "$MUSTER_WORKER"'
    steps = [f'eval "${_EXPORTS}"; unset {_EXPORTS}']
    if "setup" in spec:
        built = f'[ -x "$bin/python" ] && PATH="$bin:$PATH" exec "$bin/python" {start}'
        steps.append(f'for bin in {_ENVIRONMENT}/bin "$PWD/.venv/bin" "$PWD/env/bin"; do {built}; done')
    steps += [f"command -v python{_VERSION} >/dev/null && exec python{_VERSION} {start}", f"exec python3 {start}"]
    return ["sh", "-c", "; ".join(steps)]


def with_worker_variables(spec: dict[str, Any], variables: Mapping[str, str]) -> dict[str, Any]:
    """Adds variables without rebuilding the environment. Those that were added earlier take precedence."""
    env = spec.get("env", {})
    exports = "".join(f"export {name}={shlex.quote(value)}\n" for name, value in variables.items())
    changed = copy.copy(spec)
    if variables:
        changed["env"] = {**env, _EXPORTS: exports + env.get(_EXPORTS, "")}
    return changed


def worker_spec_of(api: Api, options: Mapping[str, Any]) -> dict[str, Any]:
    """Like ``spec_of``, with the option ``packages``."""
    packages = options.get("packages")
    if packages is None:
        return spec_of(api, {**options, "packages": None})
    packages = packages if isinstance(packages, (str, os.PathLike)) else list(packages)
    files = DependencyFiles()
    files.texts[f"{ROOT}/install.sh"] = _PREAMBLE + _install_script(packages, files) + "\n"
    files.texts[f"{ROOT}/index.txt"] = "\n".join(dict.fromkeys(files.index_options))
    spec = spec_of(api, {**options, "packages": None})
    env = spec.get("env", {})
    # The user's own setup command may read any variable.
    later = {} if "setup" in spec else {name: env[name] for name in env if not _TASK_VARIABLE.fullmatch(name)}
    spec["env"] = {**_index_variables(spec), **{name: env[name] for name in env if name not in later}}
    own = f'\nexport VIRTUAL_ENV={_ENVIRONMENT} PATH="{_ENVIRONMENT}/bin:$PATH"\n{spec["setup"]}' if "setup" in spec else ""
    spec["setup"] = f"(cd {ROOT} && sh install.sh) || exit" + own
    complete = WorkerSpec(_with_files(api, spec, files))
    complete.packages = packages
    return with_worker_variables(complete, later)


def _with_files(api: Api, spec: dict[str, Any], files: DependencyFiles) -> dict[str, Any]:
    def relative(path: str) -> str:
        return DIRECTORY + path.removeprefix(ROOT)

    copies = {relative(path): local for path, local in files.copies.items() if path not in files.texts}
    inputs, directories = _inputs.upload(api, copies)
    for path, text in files.texts.items():
        inputs.append({"path": escape(relative(path)), **upload_blob(api, io.BytesIO(text.encode()))})
    added = {"inputs": inputs, "input_directories": directories}
    return {**spec, **{field: [*spec.get(field, []), *entries] for field, entries in added.items() if entries}}


def _install_script(packages: Any, files: DependencyFiles) -> str:
    """Returns the commands that build the environment, and adds what they read to ``files``."""
    if not isinstance(packages, (str, os.PathLike)):
        return _pip_install(files.add_list(map(os.fspath, packages)), files)
    path = Path(os.path.abspath(packages))
    if not (path.name == "uv.lock" or path.suffix in (".txt", ".in", ".yml", ".yaml")):
        message = f"packages={os.fspath(packages)!r} is not a uv.lock, requirements.txt or environment.yml"
        suggestion = "export it as a requirements.txt" if path.is_file() else f"use packages={[os.fspath(packages)]!r}"
        raise MusterError("INVALID_ARGUMENT", message, None, suggestion)
    enter = f"cd {shlex.quote(remote_path(path.parent))}\n"
    if path.name == "uv.lock":
        omitted = "".join(f" --no-install-package {shlex.quote(name)}" for name in files.add_lock(path))
        return f"{_WITH_UV}{enter}uv sync --frozen --no-dev --all-packages --python {_VERSION}{omitted}"
    if path.suffix in (".yml", ".yaml"):
        files.add_conda_environment(path)
        create = f"micromamba create --yes --prefix {_ENVIRONMENT} --file {shlex.quote(path.name)} python={_VERSION}"
        return _WITH_MICROMAMBA + enter + create
    files.add_requirements(path)
    return _pip_install(remote_path(path), files)


def _pip_install(requirements: str, files: DependencyFiles) -> str:
    sources = "".join(f" -r {shlex.quote(path)}" for path in [requirements, *(files.manifests or ())])
    return (
        f"{_WITH_UV}uv venv --no-project --python {_VERSION} {_ENVIRONMENT}\n"
        f"uv pip install ${{PIP_NO_INDEX:+--no-index}} --python {_ENVIRONMENT}{sources}"
    )


def _index_variables(spec: Mapping[str, Any]) -> dict[str, str]:
    """Returns the indexes that pip or uv uses on this machine, unless the options name one."""
    given = {*spec.get("env", {}), *spec.get("secrets", {}).values()}
    if any(given.intersection(names) for names in _INDEX_VARIABLES.values()):
        return {}
    config = configparser.RawConfigParser(strict=False)
    user = [os.path.expanduser("~/.pip/pip.conf"), xdg_directory("CONFIG", "~/.config") + "/pip/pip.conf"]
    config.read(["/etc/pip.conf", *user, f"{sys.prefix}/pip.conf", os.environ.get("PIP_CONFIG_FILE", "")])
    found = {}
    for setting, names in _INDEX_VARIABLES.items():
        values = [*map(os.environ.get, names), *(config.get(it, setting, fallback="") for it in ("install", "global"))]
        urls = [url for url in next(filter(None, values), "").split() if url.startswith("http")]
        for url in map(urlsplit, urls):
            if url.username:
                message = f"the URL of the package index {url.hostname} contains a login, which is not sent to nodes"
                suggestion = f'store the URL with `muster secrets set index`, and pass secrets={{"index": "{names[0]}"}}'
                raise MusterError("FAILED_PRECONDITION", message, None, suggestion)
        if urls:
            found[names[0]] = " ".join(urls)
    return found
