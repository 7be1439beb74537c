"""Finds the package indexes of this machine's pip and uv.

Nodes must use the same ones, or they could install an unrelated package that has the name of a private one.
"""

from __future__ import annotations

import configparser
import os
import re
import sys
from pathlib import Path
from typing import Iterator, NamedTuple
from urllib.parse import SplitResult, unquote, urlsplit

from ._api import MusterError
from ._credentials import xdg_directory
from ._distributions import normalised

#: A task that sets one of these names its indexes itself.
INDEX_VARIABLE = re.compile(r"(UV|PIP)_(\w+_)?INDEX(_URL)?")
#: For each setting of pip, the variables that hold it, in order of precedence. The first is the one for nodes.
_VARIABLES = {
    "index-url": ("UV_DEFAULT_INDEX", "UV_INDEX_URL", "PIP_INDEX_URL"),
    "extra-index-url": ("UV_INDEX", "UV_EXTRA_INDEX_URL", "PIP_EXTRA_INDEX_URL"),
    "find-links": ("UV_FIND_LINKS", "PIP_FIND_LINKS"),
}


class Indexes(NamedTuple):
    #: For the installation.
    variables: dict[str, str]
    #: The local directories of archives that the installers search.
    wheelhouses: list[Path]


def indexes_for(names: set[str]) -> Indexes:
    """``names`` are the packages that will be installed. Raises MusterError if an index needs a login."""
    found = [*_from_variables(), *_from_uv(names), *_from_pip()]
    variables, wheelhouses = {}, []
    for setting, (variable, *_) in _VARIABLES.items():
        values = list(dict.fromkeys(it for each, it in found if each == setting))[: 1 if setting == "index-url" else None]
        # uv lets a name precede the URL.
        places = {value: urlsplit(re.sub(r"^[\w.-]+=", "", value)) for value in values}
        remote = [value for value, url in places.items() if url.scheme in ("http", "https")]
        for value in remote:
            _check_no_login(places[value], variable)
        if remote:
            variables[variable] = ("," if setting == "find-links" else " ").join(remote)
        for directory in (Path(unquote(url.path)).absolute() for value, url in places.items() if value not in remote):
            # An index has a directory for each package.
            wheelhouses += [directory] if setting == "find-links" else [directory / name for name in sorted(names)]
            if setting == "index-url":
                variables["PIP_NO_INDEX"] = "1"
    return Indexes(variables, [it for it in wheelhouses if os.path.isdir(it)])


def _check_no_login(url: SplitResult, variable: str) -> None:
    if url.username or url.password:
        message = f"the URL of the package index {url.hostname} contains a login, which is not sent to nodes"
        suggestion = f'store the URL with `muster secrets set index`, and pass secrets={{"index": "{variable}"}}'
        raise MusterError("FAILED_PRECONDITION", message, None, suggestion)


def _from_variables() -> Iterator[tuple[str, str]]:
    for setting, names in _VARIABLES.items():
        for name in names:
            yield from ((setting, value) for value in os.environ.get(name, "").replace(",", " ").split())


def _from_pip() -> Iterator[tuple[str, str]]:
    config = configparser.RawConfigParser(strict=False)
    user = [os.path.expanduser("~/.pip/pip.conf"), xdg_directory("CONFIG", "~/.config") + "/pip/pip.conf"]
    config.read(["/etc/pip.conf", *user, f"{sys.prefix}/pip.conf", os.environ.get("PIP_CONFIG_FILE", "")])
    for setting in _VARIABLES:
        for section in ("install", "global"):
            yield from ((setting, value) for value in config.get(section, setting, fallback="").split())


def _from_uv(names: set[str]) -> Iterator[tuple[str, str]]:
    """Reads the files with regular expressions, because Python has a TOML parser only since 3.11."""
    project = [each / name for each in (Path.cwd(), *Path.cwd().parents) for name in ("uv.toml", "pyproject.toml")]
    user = xdg_directory("CONFIG", "~/.config") + "/uv/uv.toml"
    for path in map(Path, (os.environ.get("UV_CONFIG_FILE", ""), *project, user, "/etc/uv/uv.toml")):
        if not (os.path.isfile(path) and os.access(path, os.R_OK)):
            continue
        text = re.sub(r"(^|\s)#.*", "", path.read_text("utf-8", "replace"), flags=re.M)
        parts = re.split(r"^[ \t]*\[+([\w.-]+)\]+[ \t]*$", text, flags=re.M)
        tables = [("", parts[0]), *zip(parts[1::2], parts[2::2])]
        if path.name == "pyproject.toml":
            tables = [(name[len("tool.uv.") :], body) for name, body in tables if f"{name}.".startswith("tool.uv.")]
        sources = "".join(body for name, body in tables if name == "sources")
        is_assigned = bool(names.intersection(map(normalised, re.findall(r"^\W*([\w.-]+)\W*=", sources, re.M))))
        for name, body in tables:
            yield from _from_uv_table(name, body, path.parent, is_assigned)


def _from_uv_table(name: str, body: str, base: Path, is_assigned: bool) -> Iterator[tuple[str, str]]:
    """``is_assigned`` is whether the project assigns a source to one of the packages."""
    inline = re.findall(r"\{(.*?)\}", body, re.S) if name == "" and re.search(r"^index\s*=", body, re.M) else []
    for index in [body] if name == "index" else inline:
        url = re.search(r"""\burl\s*=\s*["']([^"']+)""", index)
        # An explicit index serves only the packages that are assigned to it.
        if url and (is_assigned or not re.search(r"\bexplicit\s*=\s*true", index)):
            yield "index-url" if re.search(r"\bdefault\s*=\s*true", index) else "extra-index-url", url[1]
    for setting in _VARIABLES if name in ("", "pip") else ():
        value = re.search(rf"^{setting}\s*=\s*(\[.*?\]|[^\n]*)", body, re.M | re.S)
        for text in re.findall(r"""["']([^"']+)["']""", value[1] if value else ""):
            yield setting, text if "://" in text else str(base / text)
