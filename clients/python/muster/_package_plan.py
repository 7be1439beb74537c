"""Has the controller interpret a project's dependency files, so that this client follows the same rules as the CLI.

The controller requests the facts that it needs about local paths. This module decides which it may have.
"""

from __future__ import annotations

import base64
import os
import re
import sys
from pathlib import Path
from typing import Any, Mapping, Sequence

from ._api import Api, MusterError
from ._scan import TEXT_FILE_BYTES_MAX, scan
from ._sendable import check_archive, check_included_file, check_project

_VARIABLE = re.compile(
    r"(PIP|UV)_(\w*INDEX(_URL|_STRATEGY)?|FIND_LINKS|CONFIG_FILE)|XDG_CONFIG_(HOME|DIRS)|HOME|USERPROFILE|APPDATA|PROGRAMDATA"
)
_PROJECT_NAMES = ("pyproject.toml", "uv.toml")
_SETTINGS_NAMES = (*_PROJECT_NAMES, "pip.conf", "pip.ini", "pyvenv.cfg", ".python-version")


def plan_of(api: Api, request: Mapping[str, Any], texts: Mapping[str, str]) -> dict[str, Any]:
    """Returns the plan of ``POST /packages/plan``. ``texts`` are files that exist only in memory, by path."""
    env = {name: os.fsdecode(_without_logins(os.fsencode(it))) for name, it in os.environ.items() if _VARIABLE.fullmatch(name)}
    caller = {
        "directory": os.getcwd(),
        "is_windows": os.name == "nt",
        "env": env,
        "python": "{}.{}".format(*sys.version_info[:2]),
        "prefix": sys.prefix,
    }
    facts: list[dict[str, Any]] = []
    while True:
        response = api.json("POST", "/packages/plan", {**request, "caller": caller, "facts": facts})
        if "plan" in response:
            return dict(response["plan"])
        facts += [{**it, **_fact(it["path"], it["need"], request["paths"], texts)} for it in response["queries"]]


def copies_of(plan: Mapping[str, Any]) -> dict[str, Path]:
    """Returns the local files to upload, by their paths in the plan. Raises MusterError if one must not be sent."""
    copies = {}
    for project in plan["projects"]:
        check_project(Path(project["local"]))
        root = Path(project["local"]).resolve()
        files = {it for it in scan(root) if it.is_file()}
        # A symbolic link becomes a copy of its target, so the target must be a file that is sent anyway.
        sent = sorted(it for it in files if it.resolve() in files)
        copies.update({Path(project["path"], it.relative_to(root)).as_posix(): it for it in sent})
    for archive in plan["archives"]:
        check_archive(Path(archive["local"]))
        copies[archive["path"]] = Path(archive["local"])
    replaced = {it["path"] for it in plan["contents"]}
    return {path: local for path, local in copies.items() if path not in replaced}


def _fact(path: str, need: str, named: Sequence[str], texts: Mapping[str, str]) -> dict[str, Any]:
    if path not in texts and not os.path.exists(path):
        return {}
    if need == "kind":
        return {"kind": "directory" if os.path.isdir(path) else "file"}
    if need == "names":
        return {"names": os.listdir(path) if os.path.isdir(path) else []}
    content = texts[path].encode() if path in texts else _read(path, need, named)
    return {"content_base64": base64.b64encode(content).decode()}


def _read(path: str, need: str, named: Sequence[str]) -> bytes:
    name = os.path.basename(path)
    configured = [os.path.abspath(os.environ[it]) for it in ("PIP_CONFIG_FILE", "UV_CONFIG_FILE") if it in os.environ]
    is_settings = need == "settings" and (name in _SETTINGS_NAMES or path in configured)
    is_named = need == "named" and (name in _PROJECT_NAMES or path in named) and not os.path.islink(path)
    if not (is_settings or is_named):
        check_included_file(Path(path), named)
    with open(path, "rb") as file:
        content = file.read(TEXT_FILE_BYTES_MAX + 1)
    if len(content) > TEXT_FILE_BYTES_MAX:
        raise MusterError("INVALID_ARGUMENT", f"{path} is too large", f"the limit is {TEXT_FILE_BYTES_MAX >> 20} MiB")
    return _without_logins(content) if is_settings else content


def _without_logins(content: bytes) -> bytes:
    """The controller only needs to know that a URL has a login."""
    return re.sub(rb"://[^/\s\"']*@", b"://login@", content)
