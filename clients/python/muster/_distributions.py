"""Queries about the distributions that are installed in this process. Names are normalised as in PEP 503."""

from __future__ import annotations

import json
import re
from typing import Iterable, Optional

#: The name and the extras at the start of a requirement (PEP 508).
NAME = re.compile(r"([A-Za-z0-9][\w.-]*)\s*(\[[^\]]*\])?")


def normalised(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()


def version_of(name: str) -> Optional[str]:
    """Omits a local version such as ``+cpu``, which a public index does not have."""
    # Importing this module takes as long as importing the rest of the client.
    from importlib import metadata

    try:
        return metadata.version(name).partition("+")[0]
    except metadata.PackageNotFoundError:
        return None


def origin_of(name: str) -> Optional[str]:
    """Returns the URL of an installed distribution that did not come from an index (PEP 610)."""
    from importlib import metadata

    distribution = metadata.distribution(name)
    record = json.loads(distribution.read_text("direct_url.json") or "{}")
    # The record of a conda package names a directory of the machine that built it.
    if "url" not in record or (distribution.read_text("INSTALLER") or "").strip() == "conda":
        return None
    vcs = record.get("vcs_info")
    url = f"{vcs['vcs']}+{record['url']}@{vcs['commit_id']}" if vcs else str(record["url"])
    return url + (f"#subdirectory={record['subdirectory']}" if "subdirectory" in record else "")


def dependencies_of(requirements: Iterable[str]) -> set[str]:
    """Returns the installed dependencies at any level. If a requirement has an extra, those of all its extras count."""
    from importlib import metadata

    pending, seen, found = list(requirements), set(), set()
    while pending:
        match = NAME.match(pending.pop())
        if match is None or match[0] in seen:
            continue
        seen.add(match[0])
        try:
            needed = metadata.requires(match[1]) or []
        except metadata.PackageNotFoundError:
            continue
        for each in needed:
            if (name := NAME.match(each)) and (match[2] or not re.search(r"\bextra\s*==", each)):
                pending.append(each)
                found.add(normalised(name[1]))
    return {name for name in found if version_of(name) is not None}


def providers_of(modules: Iterable[str]) -> list[str]:
    """Returns the distributions that contain the modules. Several distributions can share a namespace package."""
    from importlib import metadata

    paths = {tuple(module.split(".")) for module in modules if module}
    #: For each module, the length of the longest prefix that a distribution has, and the name of that distribution.
    best: dict[tuple[str, ...], tuple[int, str]] = {}
    for distribution in metadata.distributions() if paths else ():
        files = (distribution.read_text("RECORD") or distribution.read_text("top_level.txt") or "").splitlines()
        owned = {tuple(re.split("[.,]", line, maxsplit=1)[0].split("/")) for line in files}
        prefixes = {each[:length] for each in owned for length in (1, 2, 3)}
        for path in paths:
            length = max((length for length in (1, 2, 3) if path[:length] in prefixes), default=0)
            if length > best.get(path, (0,))[0] and (name := distribution.metadata["Name"]):
                best[path] = (length, normalised(name))
    return sorted({name for _, name in best.values()})
