"""Prepares a project's dependency files for a node: it adds the local files that they name, and omits this client.

A node gets each file at its absolute path below ``_FILES``, so that relative references stay valid.
"""

from __future__ import annotations

import os
import re
import shlex
from pathlib import Path
from typing import Iterable, Optional
from urllib.parse import quote, unquote, urlsplit

from ._api import MusterError
from ._distributions import NAME, dependencies_of, normalised, origin_of, version_of
from ._scan import scan
from ._sendable import ARCHIVES, check_archive, check_included_file, check_project

#: The directory in which an installation finds its files.
ROOT = "/opt/muster-packages/files"
_FILES = f"{ROOT}/local"

#: Workers receive this client as source, and no index has it.
_CLIENT = re.compile(r"(^|[/=])muster[-_]client(?![\w.-])|(^|/)muster_client-[^/]*\.whl", re.I)
#: The options whose value can be a path, unlike that of ``--no-binary``.
_PATH_OPTION = re.compile(r"-[rcefi]|--(requirement|constraint|editable|find-links|(extra-)?index-url)")
#: A line of a requirements file that may refer to a path: its option or package name, the path, and the remainder.
_REFERENCE = re.compile(
    r"(?P<head>(?P<option>-[rcefi]|--[a-z-]+)[\s=]*|[\w.-]+\s*(\[[^\]]*\])?\s*@\s*|)"
    r"""(?P<path>"[^"]+"|'[^']+'|[^\s;\[]+)(?P<tail>.*)"""
)


def remote_path(path: Path) -> str:
    return "/".join((_FILES, *path.parts[1:]))


def _local_path(text: str, base: Path) -> Optional[Path]:
    """Returns the existing file or directory that a path or a ``file:`` URL refers to."""
    if text.startswith("file:"):
        text = unquote(urlsplit(text).path)
    path = Path(os.path.abspath(base / text))
    return path if "://" not in text and os.path.exists(path) else None


def _checked(path: Path, base: Path) -> Path:
    """Returns the path of a dependency file, after checking where it leads if it is a symbolic link."""
    if path.is_symlink():
        check_included_file(path, base)
    return path


def names_in(requirements: Iterable[str]) -> set[str]:
    """Returns the packages that the requirements name, and their installed dependencies."""
    matches = [match for match in map(NAME.match, requirements) if match]
    return {normalised(match[1]) for match in matches} | dependencies_of(match[0] for match in matches)


def _pin(name: str, version: Optional[str]) -> str:
    """Returns what follows the name of an installed package in a requirement for the same package."""
    url = origin_of(name)
    if url is None or _CLIENT.search(name):
        return f"=={version}"
    if url.startswith("file:") and _local_path(url, Path.cwd()) is None:
        message = f"the package {name} was installed from {unquote(urlsplit(url).path)}, which no longer exists"
        details = "an index could have an unrelated package of that name"
        raise MusterError("FAILED_PRECONDITION", message, details, "list the path or URL of its wheel in packages")
    return f" @ {url}"


class DependencyFiles:
    """Collects the files that an installer needs, by their paths on the node."""

    def __init__(self) -> None:
        self.copies: dict[str, Path] = {}
        self.texts: dict[str, str] = {}
        #: Whether a package comes from a Python index that the files need not name.
        self.uses_index = False
        #: The editable projects of which only the dependencies are installed. None if the installer cannot do that.
        self.manifests: Optional[list[str]] = []

    @property
    def names(self) -> set[str]:
        """The words of the files, which include the names of their packages."""
        return {normalised(word) for text in self.texts.values() for word in re.findall(r"[\w.-]+", text)}

    def add_wheelhouse(self, directory: Path) -> Optional[str]:
        """Adds the archives that the files name. Returns the directory's path on the node, if there are any."""
        names, paths = self.names, sorted(directory.iterdir())
        archives = [it for it in paths if it.name.endswith(ARCHIVES) and not _CLIENT.search(it.name)]
        wanted = [it for it in archives if normalised(re.split(r"-\d", it.name)[0]) in names]
        for path in wanted:
            self._add(path)
        return f"file://{quote(remote_path(directory))}" if wanted else None

    def add_list(self, requirements: Iterable[str]) -> str:
        """Pins each bare name and its dependencies to the installed versions. Returns the path of the new file.

        A package that was not installed from an index comes from the same file or URL, because an index could have an
        unrelated package of that name. Raises MusterError if its file no longer exists.
        """
        lines, bare, explicit = [], [], set()
        for line in requirements:
            match = NAME.match(line := line.strip())
            if match and match[0] == line and not _CLIENT.search(line) and (version := version_of(match[1])):
                bare.append(line)
                line += _pin(match[1], version)
            elif match:
                explicit.add(normalised(match[1]))
            lines.append(self._requirement(line, Path.cwd()))
        needed = {name: _pin(name, version_of(name)) for name in sorted(dependencies_of(bare) - explicit)}
        lines += [self._requirement(name + pin, Path.cwd()) for name, pin in needed.items() if not pin.startswith("==")]
        constraints = [f"{name}{pin}\n" for name, pin in needed.items() if pin.startswith("==")]
        self.texts[f"{ROOT}/constraints.txt"] = "".join(constraints)
        self.texts[f"{ROOT}/requirements.txt"] = "\n".join([*lines, "-c constraints.txt\n"])
        return f"{ROOT}/requirements.txt"

    def add_requirements(self, path: Path, base: Optional[Path] = None) -> None:
        """``base`` is the directory in which the installer runs. By default it is that of the file."""
        if remote_path(path) in self.texts:
            return
        self.texts[remote_path(path)], self.uses_index = "", True
        content = _checked(path, base or path.parent).read_bytes()
        # PowerShell redirects the output of `pip freeze` as UTF-16.
        text = content.decode("utf-16" if content[:2] in (b"\xff\xfe", b"\xfe\xff") else "utf-8-sig")
        lines = re.sub(r"\\\r?\n", " ", text).splitlines()
        self.texts[remote_path(path)] = "".join(
            self._requirement(line, base or path.parent, path.parent) + "\n" for line in lines
        )

    def add_conda_environment(self, path: Path) -> None:
        """Channels, packages and pip's requirements are all items of lists, and can all be paths."""

        def rewrite(item: re.Match[str]) -> str:
            line = self._requirement(item[3], path.parent)
            # Removing an item could leave its list empty.
            return item[0] if line == item[3] else f"{item[1]}{item[2]}{line or 'pip'}{item[2]}"

        self.manifests = None
        item = re.compile(r"""^([ \t]*- +)(["']?)(.+?)\2[ \t]*(?: #.*)?$""", re.M)
        text = _checked(path, path.parent).read_text("utf-8")
        self.uses_index = bool(re.search(r"^\s*- +pip:", text, re.M))
        self.texts[remote_path(path)] = item.sub(rewrite, text)

    def add_lock(self, path: Path) -> None:
        """Omits editable projects, because workers receive their modules as source."""
        lock, base = _checked(path, path.parent).read_text("utf-8"), path.parent
        sources = re.findall(r'^name = "(.+)"\n(?:version = .*\n)?source = \{ (\w+) = "([^"]+)"', lock, re.M)
        beside = (base / "pyproject.toml", base / "uv.toml")
        settings = {each: _checked(each, base).read_text("utf-8") for each in beside if each.exists()}
        links = re.findall(r"^find-links\s*=\s*\[(.*?)\]", "\n".join(settings.values()), re.M | re.S)
        sources += [("", "registry", text) for text in re.findall(r"""["']([^"']+)["']""", " ".join(links))]
        absolute = {}
        for name, kind, text in dict.fromkeys(sources):
            local = _local_path(text, base)
            if local is None or kind in ("editable", "virtual") or name == "muster-client":
                continue
            if kind == "registry":
                self._add_archives(local, lock)
            else:
                self._add(local)
            if os.path.isabs(text):
                absolute[text] = remote_path(local)
        for each, text in {**settings, path: lock}.items():
            for old, new in absolute.items():
                text = re.sub(f'(?<="){re.escape(old)}(?=["/])', lambda _: new, text)
            self.texts[remote_path(each)] = text

    def _requirement(self, line: str, base: Path, file_base: Optional[Path] = None) -> str:
        """Returns the line as the node needs it. ``file_base`` is the directory of its file."""
        line = re.sub(r"(^|\s)#.*", "", line).strip()
        match = _REFERENCE.fullmatch(line)
        if match is None or _CLIENT.search(line):
            return ""
        option, text = match["option"], match["path"].strip("\"'")
        is_nested = option in ("-r", "--requirement", "-c", "--constraint")
        is_links = option in ("-f", "--find-links")
        # As with pip, a bare name is a package even if a directory has the same name.
        is_path = match["head"] or "/" in text or text.startswith(".") or text.endswith(ARCHIVES)
        is_path = _PATH_OPTION.fullmatch(option) if option else is_path
        local = _local_path(text, (file_base or base) if is_nested or is_links else base) if is_path else None
        if local is not None and option in ("-e", "--editable") and (local / "pyproject.toml").exists():
            manifest = _checked(local / "pyproject.toml", base).read_text("utf-8")
            if re.search(r'^name = "muster-client"', manifest, re.M):
                return ""
            # Workers receive its modules as source, so an edit need not rebuild the environment.
            if self.manifests is not None and not match["tail"] and re.search(r"^dependencies\s*=\s*\[", manifest, re.M):
                self.manifests.append(remote_path(local / "pyproject.toml"))
                self.texts[self.manifests[-1]] = manifest
                return ""
        if local is not None:
            if is_nested:
                check_included_file(local, base)
                self.add_requirements(local, base)
            elif is_links:
                self._add_archives(local)
            else:
                self._add(local)
            url = shlex.quote(remote_path(local)) if is_nested else "file://" + quote(remote_path(local))
            line = match["head"] + url + match["tail"]
        return line

    def _add_archives(self, directory: Path, lock: Optional[str] = None) -> None:
        """Adds a directory of packages. With a lock, it omits those that the lock does not name."""
        self.texts[remote_path(directory / ".keep")] = ""
        for path in sorted(directory.rglob("*") if (directory / "index.html").exists() else directory.iterdir()):
            is_needed = lock is None or path.name in lock
            if path.name.endswith(ARCHIVES) and is_needed and not _CLIENT.search(path.name):
                self._add(path)

    def _add(self, path: Path) -> None:
        if not path.is_dir():
            check_archive(path)
            self.copies[remote_path(path)] = path
            return
        check_project(path)
        root = path.resolve()
        files = [it for it in scan(root) if it.is_file()]
        # A symbolic link becomes a copy of its target, so the target must be a file that is sent anyway.
        targets = set(files)
        self.copies.update({remote_path(path / it.relative_to(root)): it for it in files if it.resolve() in targets})
