"""The directory that receives results. ``src/client/delivery/README.md`` has the rules."""

from __future__ import annotations

import contextlib
import filecmp
import hashlib
import itertools
import os
import re
import shutil
import time
from pathlib import Path

_MACHINE_LOCAL = re.compile(
    r"(^|/)((?i:\.(\.|git|hg|svn|jj|ssh|envrc|direnv|vscode|idea|venv|tox|nox|cache|\w+_cache|ipynb_checkpoints"
    r"|muster(-\d+)?))|__pycache__|node_modules)(/|$)"
)
_CACHE_MARKS = ("CACHEDIR.TAG", "pyvenv.cfg", "conda-meta")
_REMOVED_SUFFIX = "-removed"
#: As ``removedFilesKeptMs`` in src/domain/tasks/limits.ts.
_REMOVED_KEPT_SECONDS = 30 * 24 * 3600


def unescape(path: str) -> str:
    """The API writes a backslash, and each byte that is not valid UTF-8, as ``\\xHH``."""
    return os.fsdecode(re.sub(rb"\\x([0-9A-F]{2})", lambda found: bytes.fromhex(found[1].decode()), path.encode()))


def is_own_directory(name: str) -> bool:
    return re.fullmatch(r"\.muster(-\d+)?", name) is not None


def _own_directory_in(root: Path) -> Path:
    """Its content is private, so a second user of a shared directory gets ``.muster-2``, and so on."""
    candidates = (root / (".muster" if number == 1 else f".muster-{number}") for number in itertools.count(1))
    return next(
        own
        for own in candidates
        if all(os.access(path, os.W_OK) for path in (own, own / "replaced") if os.path.exists(path))
    )


def is_own_file(name: str) -> bool:
    """Whether an entry of a directory is one of Muster's own, which is never sent to a task."""
    return is_own_directory(name) or re.fullmatch(r"\.muster-[0-9a-f-]+\.tmp", name) is not None


def is_machine_local(path: str) -> bool:
    """Whether a path is in a repository, an environment or a cache."""
    return _MACHINE_LOCAL.search(path) is not None


def is_by_product(path: str) -> bool:
    return path.startswith(".") or is_machine_local(path)


def restricted_mode(local: int, result: int) -> int:
    """The mode of a local directory that the task has restricted. It has received it with the mode 755."""
    lost = sum(bits & 0o055 & ~result if result & bits else bits for bits in (0o070, 0o007))
    return local & 0o7777 & ~lost


def creation_mode(result: int) -> int:
    """Tasks run under umask 022, so two modes show that the command has not chosen one."""
    return {0o644: 0o666, 0o755: 0o777}.get(result & 0o777, result & 0o777)


def _pass_access(found: os.stat_result, replacement: Path, original: int, result: int) -> None:
    """Gives a replacement the owner, group and mode of the old file, with the bits that the task has changed."""
    for owner in (-1, found.st_uid) if hasattr(os, "chown") else ():
        # Only root may give a file away, and only a member may choose a group.
        with contextlib.suppress(OSError):
            os.chown(replacement, owner, found.st_gid)
    # The new file was created under the umask, which cannot be read without changing it for all threads.
    added = result & ~original & replacement.stat().st_mode
    replacement.chmod((found.st_mode | added) & ~(original & ~result) & 0o777)


class LocalDirectory:
    """Keeps whatever a task replaces or removes below ``.muster/replaced``."""

    def __init__(self, root: Path, task_id: str) -> None:
        root.mkdir(parents=True, exist_ok=True)
        self.root = root
        #: Whether this is the directory from which inputs are sent.
        self.is_current = root.resolve() == Path.cwd().resolve()
        #: The directories that hold the files which this object has kept.
        self.kept_in: set[Path] = set()
        self.own = _own_directory_in(root)
        self._id = task_id
        self._has_expired = False
        self._changed: set[Path] = set()

    def fingerprint(self, path: str, *, follows_link: bool) -> str | None:
        """See src/domain/tasks/originals.ts. An entry that cannot be read equals nothing."""
        local = self.root / path
        if not os.path.lexists(local):
            return None
        if local.is_symlink() and not (follows_link and local.exists()):
            parent = os.path.dirname(os.path.abspath(local))
            return ">" + os.path.relpath(os.path.join(parent, os.readlink(local)), parent)
        if not (local.is_file() and os.access(local, os.R_OK)):
            return "/" if local.is_dir() else "?"
        digest = hashlib.sha256()
        with open(local, "rb") as file:
            while chunk := file.read(1 << 20):
                digest.update(chunk)
        return digest.hexdigest()[:16]

    def is_in_cache(self, path: str) -> bool:
        parents = [parent for parent in Path(path).parents if parent.parts]
        return any(os.path.lexists(self.root / parent / mark) for parent in parents for mark in _CACHE_MARKS)

    def refusal(
        self, path: str, *, is_directory: bool, is_link: bool, follows_links: bool = False, is_sent: bool = False
    ) -> str | None:
        """Returns why an output that the user has not named must not be saved at this path, if it must not."""
        names, parent = Path(path).parts, self.root
        for depth, name in enumerate(names, 1):
            local, is_last = parent / name, depth == len(names)
            if not os.path.lexists(local):
                break
            is_replaced = local.is_symlink() and is_last and is_link
            if local.is_symlink() and not is_replaced and not (follows_links and not is_link and local.exists()):
                return "the path has a symbolic link"
            if (local.is_dir() and not is_replaced) != (is_directory or not is_last):
                return "a local file or directory is in the way"
            parent = parent if is_last else local
        if not is_directory and not is_sent and (self.root / path).parent.resolve() == Path.home().resolve():
            return "it would be directly in the home directory"
        return None if os.access(parent, os.W_OK) else "the directory is not writable"

    def touch(self, path: str, time_ms: float) -> None:
        """Advances the modification time of a regular file, so that ``make`` sees that a recipe has written it."""
        local = self.root / path
        if self.refusal(path, is_directory=False, is_link=False) is None and local.stat().st_mtime < time_ms / 1000:
            # Only the file's owner may set its time.
            with contextlib.suppress(PermissionError):
                os.utime(local, (local.stat().st_atime, time_ms / 1000))

    def replace(self, downloaded: Path, target: Path, path: str, modes: tuple[int, int], is_superseded: bool) -> None:
        """Moves a file, which must be flushed, to ``target``, whose path below the root is ``path``.

        ``modes`` are those of the file as the task received it, and as it left it.
        """
        is_file = target.is_file() and not target.is_symlink()
        if is_file:
            _pass_access(target.stat(), downloaded, *modes)
        if not (is_file and filecmp.cmp(downloaded, target, shallow=False)):
            if is_superseded:
                self._move(target, self._vacate("replaced/earlier-results", path), path)
            else:
                self.keep(target, path)
        downloaded.replace(target)
        self._changed.update(self.root / parent for parent in Path(path).parents)

    def remove(self, path: str) -> None:
        """Removes a file or link, and keeps it for a limited time. A directory is removed only if it is empty."""
        local = self.root / path
        if local.is_dir() and not local.is_symlink():
            with contextlib.suppress(OSError):
                local.rmdir()
        else:
            self._expire()
            self.keep(local, path, _REMOVED_SUFFIX)

    def set_aside(self, downloaded: Path, path: str, group: str) -> Path:
        """Moves a file that must not replace the local one. Returns the directory that has it."""
        self._expire()
        top = self._vacate(f"set-aside/{group}", path)
        self._move(downloaded, top, path)
        return top

    def keep(self, place: Path, path: str, suffix: str = "") -> None:
        """Keeps the file or link at ``place``, which the caller is about to replace."""
        if place.is_symlink() or place.is_file():
            names = (self._id + suffix + (f"-{number}" if number > 1 else "") for number in itertools.count(1))
            tops = (self.own / "replaced" / name for name in names)
            top = next(each for each in tops if not os.path.lexists(each / path))
            self._move(place, top, path)
            self.kept_in.add(top)

    def create_own(self) -> Path:
        self._require_inside(self.own).mkdir(exist_ok=True)
        if not os.path.lexists(self.own / ".gitignore"):
            (self.own / ".gitignore").write_text("*\n")
        return self.own

    def _require_inside(self, directory: Path) -> Path:
        if not directory.resolve().is_relative_to(self.root.resolve()):
            raise PermissionError(f"{directory} has a symbolic link that points outside {self.root}")
        return directory

    def _move(self, source: Path, top: Path, path: str) -> None:
        self.create_own()
        # The original may be in a private directory.
        self._require_inside(top).mkdir(mode=0o700, parents=True, exist_ok=True)
        self._require_inside((top / path).parent).mkdir(parents=True, exist_ok=True)
        shutil.move(source, top / path)

    def _vacate(self, part: str, path: str) -> Path:
        """Deletes what is in the way of a path, in a part of Muster's own directory. Returns that part."""
        place = top = self._require_inside(self.own / part)
        for name in path.split("/"):
            place = place / name
            if place.is_symlink() or place.is_file():
                place.unlink()
        if place.is_dir():
            shutil.rmtree(place)
        return top

    def _expire(self) -> None:
        """Deletes the removed files and the results set aside whose time is over, once for each download."""
        patterns = () if self._has_expired else (f"replaced/*{_REMOVED_SUFFIX}*", "set-aside/*")
        self._has_expired = True
        for top in [each for pattern in patterns for each in self.own.glob(pattern)]:
            is_own = top.resolve() == self.root.resolve() / top.relative_to(self.root)
            if is_own and top.stat().st_mtime < time.time() - _REMOVED_KEPT_SECONDS:
                shutil.rmtree(top, ignore_errors=True)

    def flush(self) -> None:
        """Makes the names of the saved files survive a power cut."""
        for directory in self._changed:
            # Windows and some file systems cannot flush a directory.
            with contextlib.suppress(OSError):
                descriptor = os.open(directory, os.O_RDONLY)
                try:
                    os.fsync(descriptor)
                finally:
                    os.close(descriptor)
