"""Limits the local files that a dependency file can have uploaded, because its author may be hostile.

The checks apply to real paths, so that a symbolic link cannot disguise a file. Each raises MusterError.
A test compares them with ``src/cli/tasks/packages/sendable-files.ts``.
"""

from __future__ import annotations

import os
import re
from pathlib import Path
from typing import Iterable

from ._api import MusterError
from ._scan import has_secret_name

ARCHIVES = (".whl", ".tar.gz", ".zip")
#: Outside the project, only these names are taken for packages and for lists of them.
_DISTRIBUTION_NAME = re.compile(r"(\.whl|-\d+\.\d[^/]*\.(tar\.gz|zip))$")
_REQUIREMENTS_NAME = re.compile(r"(requirements|constraints)[^/]*(/[^/]+)?\.(txt|in)$")


def check_archive(path: Path) -> None:
    """Accepts a package archive."""
    real = path.resolve()
    is_own = real.name.endswith(ARCHIVES) and _is_in_project(real, Path.cwd().resolve())
    problem = "it is not a package archive (.whl, .tar.gz or .zip) that is in the project or has a version in its name"
    _check(path, real.is_file() and (is_own or bool(_DISTRIBUTION_NAME.search(real.as_posix()))), problem)


def check_project(path: Path) -> None:
    """Accepts the source directory of a Python package."""
    is_project = any((path / name).exists() for name in ("pyproject.toml", "setup.py"))
    _check(path, is_project, "it is a directory without a pyproject.toml or setup.py")


def check_included_file(path: Path, named: Iterable[str]) -> None:
    """Accepts a dependency file that another one includes, or to which a symbolic link leads.

    ``named`` are the dependency files that the user named.
    """
    real = path.resolve()
    directories = [it.resolve() for it in (Path.cwd(), *(Path(each).parent for each in named))]
    is_accepted = bool(_REQUIREMENTS_NAME.search(real.as_posix())) or any(_is_in_project(real, it) for it in directories)
    problem = "it is neither a file of the project nor named like requirements.txt or constraints.txt"
    _check(path, real.is_file() and is_accepted, problem)


def _is_in_project(real: Path, directory: Path) -> bool:
    """The project is the Git root above the directory, or else the directory. A home directory is never a project."""
    home = Path(os.path.expanduser("~")).resolve()
    candidates = [it for it in (directory, *directory.parents) if not home.is_relative_to(it)]
    project = next((it for it in candidates if (it / ".git").exists()), directory)
    return project in candidates and real.is_relative_to(project) and ".git" not in real.parts


def _check(path: Path, is_accepted: bool, problem: str) -> None:
    real = path.resolve()
    is_secret = has_secret_name(real.as_posix())
    if is_secret or not is_accepted:
        message = f"packages does not upload {real}: {'it may contain secrets' if is_secret else problem}"
        details = None if real == path else f"{path} leads to it through a symbolic link"
        suggestion = "remove or correct the reference to it in the project's dependency files"
        raise MusterError("INVALID_ARGUMENT", message, details, suggestion)
