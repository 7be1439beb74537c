"""The directory that receives results. ``src/client/delivery/README.md`` has the rules."""

from __future__ import annotations

import contextlib
import filecmp
import itertools
import os
import re
import shutil
from pathlib import Path

_MACHINE_LOCAL = re.compile(
    r"(^|/)((?i:\.(\.|git|hg|svn|jj|ssh|envrc|direnv|vscode|idea|venv|tox|nox|cache|\w+_cache|ipynb_checkpoints"
    r"|muster(-\d+)?))|__pycache__|node_modules)(/|$)"
)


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


def is_by_product(path: str) -> bool:
    return path.startswith(".") or _MACHINE_LOCAL.search(path) is not None


class LocalDirectory:
    """Keeps whatever a result replaces in ``.muster/replaced/ID``."""

    def __init__(self, root: Path, task_id: str) -> None:
        root.mkdir(parents=True, exist_ok=True)
        self.root = root
        #: Whether this is the directory from which inputs are sent.
        self.is_current = root.resolve() == Path.cwd().resolve()
        #: The directories that hold the files which this object has kept.
        self.kept_in: set[Path] = set()
        self._id = task_id
        self._changed: set[Path] = set()

    def refusal(self, path: str, *, is_directory: bool, is_link: bool) -> str | None:
        """Returns why an output that the user has not named must not be saved at this path, if it must not."""
        if is_by_product(path):
            return "the path is hidden"
        names, parent = path.split("/"), self.root
        for depth, name in enumerate(names, 1):
            local, is_last = parent / name, depth == len(names)
            if not os.path.lexists(local):
                break
            if local.is_symlink() and not (is_last and is_link):
                return "the path has a symbolic link"
            if (local.is_dir() and not local.is_symlink()) != (is_directory or not is_last):
                return "a local file or directory is in the way"
            parent = parent if is_last else local
        if not is_directory and (self.root / path).parent.resolve() == Path.home().resolve():
            return "it would be directly in the home directory"
        return None if os.access(parent, os.W_OK) else "the directory is not writable"

    def touch(self, path: str, time_ms: float) -> None:
        """Advances the modification time of a regular file, so that ``make`` sees that a recipe has written it."""
        local = self.root / path
        if self.refusal(path, is_directory=False, is_link=False) is None and local.stat().st_mtime < time_ms / 1000:
            # Only the file's owner may set its time.
            with contextlib.suppress(PermissionError):
                os.utime(local, (local.stat().st_atime, time_ms / 1000))

    def replace(self, downloaded: Path, target: Path, path: str) -> None:
        """Moves a file, which must be flushed, to ``target``, whose path below the root is ``path``."""
        if target.is_symlink() or not (target.is_file() and filecmp.cmp(downloaded, target, shallow=False)):
            self.keep(target, path)
        downloaded.replace(target)
        self._changed.update(self.root / parent for parent in Path(path).parents)

    def keep(self, place: Path, path: str) -> None:
        """Keeps the file or link at ``place``, which the caller is about to replace."""
        if not (place.is_symlink() or place.is_file()):
            return
        own = _own_directory_in(self.root)
        if not (own / "replaced").resolve().is_relative_to(self.root.resolve()):
            raise PermissionError(f"{own} is a symbolic link that points outside {self.root}")
        own.mkdir(exist_ok=True)
        if not os.path.lexists(own / ".gitignore"):
            (own / ".gitignore").write_text("*\n")
        tops = (own / "replaced" / (self._id if number == 1 else f"{self._id}-{number}") for number in itertools.count(1))
        top = next(each for each in tops if not os.path.lexists(each / path))
        # The original may be in a private directory.
        top.mkdir(mode=0o700, parents=True, exist_ok=True)
        (top / path).parent.mkdir(parents=True, exist_ok=True)
        shutil.move(place, top / path)
        self.kept_in.add(top)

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
