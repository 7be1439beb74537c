"""Turns a list of packages into requirements for the versions that this process has."""

from __future__ import annotations

import os
from typing import Iterable, Optional
from urllib.parse import unquote, urlsplit

from ._api import MusterError
from ._distributions import NAME, dependencies_of, normalised, origin_of, version_of


def _pin(name: str, version: Optional[str]) -> str:
    """Returns what follows the name of an installed package in a requirement for the same package."""
    url = origin_of(name)
    if url is None or normalised(name) == "muster-client":
        return f"=={version}"
    if url.startswith("file:") and not os.path.exists(unquote(urlsplit(url).path)):
        message = f"the package {name} was installed from {unquote(urlsplit(url).path)}, which no longer exists"
        details = "an index could have an unrelated package of that name"
        raise MusterError("FAILED_PRECONDITION", message, details, "list the path or URL of its wheel in packages")
    return f" @ {url}"


def pinned(requirements: Iterable[str]) -> tuple[list[str], list[str]]:
    """Pins each bare name and its dependencies to the installed versions. Returns requirements and constraints.

    A package that was not installed from an index comes from the same file or URL, because an index could have an
    unrelated package of that name. Raises MusterError if its file no longer exists.
    """
    lines, bare, explicit = [], [], set()
    for line in requirements:
        match = NAME.match(line := line.strip())
        if match and match[0] == line and normalised(match[1]) != "muster-client" and (version := version_of(match[1])):
            bare.append(line)
            line += _pin(match[1], version)
        elif match:
            explicit.add(normalised(match[1]))
        lines.append(line)
    needed = {name: _pin(name, version_of(name)) for name in sorted(dependencies_of(bare) - explicit)}
    lines += [name + pin for name, pin in needed.items() if not pin.startswith("==")]
    return lines, [name + pin for name, pin in needed.items() if pin.startswith("==")]
