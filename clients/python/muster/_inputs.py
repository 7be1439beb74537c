"""Uploads the ``inputs`` of a task. The largest directories go as archives, until the rest can be listed."""

from __future__ import annotations

import hashlib
import os
import stat
import tarfile
from pathlib import Path, PurePosixPath
from typing import Any, Iterator, Mapping

from ._api import Api, MusterError
from ._directory import is_own_file
from ._files import escape, link_destination, upload_blob
from ._scan import is_sent
from ._sync import Entry, upload_archives

#: ``filesPerTaskMax`` in docs/reference/limits.md.
_FILES_MAX = 1000
#: ``syncEntriesMax`` in the same table.
_ENTRIES_MAX = 1_000_000
#: Three quarters of ``specBytesMax``. The other fields of a task need the rest.
_LISTED_BYTES_MAX = 384 << 10
#: The JSON of a listed entry without its path: field names, hash, size, mode and time.
_ENTRY_BYTES = 160
#: The hash and size of a directory or link.
_NO_CONTENT = {"sha256": hashlib.sha256().hexdigest(), "size_bytes": 0}


def upload(api: Api, inputs: Any) -> tuple[list[dict[str, Any]], list[dict[str, Any]]]:
    """Sends what the cluster does not have yet, and returns the ``inputs`` and ``input_directories`` of a task."""
    sources = _scan(inputs)
    count = sum(len(entries) for _, entries in sources)
    size = sum(_listed_bytes(*source) for source in sources)
    packed = set()
    for at, (top, entries) in sorted(enumerate(sources), key=lambda each: -len(each[1][1])):
        if (count > _FILES_MAX or size > _LISTED_BYTES_MAX) and len(entries) > 1:
            packed.add(at)
            count -= len(entries)
            size -= _listed_bytes(top, entries)
    if max(count, len(packed)) > _FILES_MAX:
        suggestion = "pass the directory that contains them"
        raise MusterError("INVALID_ARGUMENT", f"there are more than {_FILES_MAX} inputs", None, suggestion)
    listed, directories = [], []
    for at, (top, entries) in enumerate(sources):
        if at in packed:
            directories.append({"path": escape(str(top)), **upload_archives(api, entries)})
        else:
            listed += [{"path": escape(str(top / it.header.name)), **_listed(api, it)} for it in entries]
    return listed, directories


def _listed_bytes(top: PurePosixPath, entries: list[Entry]) -> int:
    return sum(_ENTRY_BYTES + len(os.fsencode(f"{top}/{it.header.name}{it.header.linkname}")) for it in entries)


def _scan(inputs: Any) -> list[tuple[PurePosixPath, list[Entry]]]:
    """Returns the destination and the entries of each input, without those that an earlier input has."""
    named = inputs.items() if isinstance(inputs, Mapping) else [(_destination_of(each), each) for each in inputs]
    seen: dict[str, Entry] = {}
    sources = []
    for destination, local in named:
        top, entries = PurePosixPath(destination), []
        for entry in _entries_in(Path(local), PurePosixPath()):
            path = str(top / entry.header.name)
            if path == "." and entry.header.isdir():
                continue
            earlier = seen.setdefault(path, entry)
            if earlier is entry:
                entries.append(entry)
            elif not (earlier.header.type == entry.header.type and (entry.header.isdir() or earlier.path == entry.path)):
                details = f"{earlier.path} and {entry.path}"
                raise MusterError("INVALID_ARGUMENT", f"two inputs have the path {path}", details)
            if len(seen) > _ENTRIES_MAX:
                message = f"the inputs have more than {_ENTRIES_MAX} files and directories"
                raise MusterError("PAYLOAD_TOO_LARGE", message, None, "provide the data with `mounts` or `volumes`")
        sources.append((top, entries))
    return sources


def _destination_of(local: Any) -> str:
    """A path below the current directory keeps its place. Any other path keeps only its name."""
    path = Path(os.path.normpath(local))
    return Path(os.path.abspath(path)).name if path.is_absolute() or ".." in path.parts else path.as_posix()


def _entries_in(local: Path, name: PurePosixPath) -> Iterator[Entry]:
    """Yields parents first. A link stays a link if its target is inside the input, whose own name is ``.``."""
    header = tarfile.TarInfo(str(name))
    if name.parts and local.is_symlink():
        target = _target_of(local, name)
        if link_destination(header.name, target) is not None:
            header.type, header.linkname = tarfile.SYMTYPE, target
            yield Entry(local, local.lstat(), header)
            return
        if local.is_dir():
            suggestion = "name its target as a separate input"
            raise MusterError("INVALID_ARGUMENT", f"the input {local} is a link to a directory", None, suggestion)
    if name.parts and not is_sent(local.parents[len(name.parts) - 1], str(name), local.is_symlink()):
        return
    status = local.stat()
    if stat.S_ISDIR(status.st_mode):
        header.type, header.mode = tarfile.DIRTYPE, 0o755
    elif stat.S_ISREG(status.st_mode):
        header.size, header.mode = status.st_size, status.st_mode & 0o777
    else:
        raise MusterError("INVALID_ARGUMENT", f"the input {local} is not a regular file")
    yield Entry(local, status, header)
    if header.isdir():
        for child in sorted(os.listdir(local)):
            if not is_own_file(child):
                yield from _entries_in(local / child, name / child)


def _target_of(link: Path, name: PurePosixPath) -> str:
    """Removes a final slash, and makes an absolute target inside the input relative, as the CLI does."""
    target = os.readlink(link).rstrip("/") or "/"
    top = link.parents[len(name.parts) - 1].resolve()
    if Path(target).is_relative_to(top) and ".." not in Path(target).parts:
        return Path(os.path.relpath(target, top / name.parent)).as_posix()
    return target


def _listed(api: Api, entry: Entry) -> dict[str, Any]:
    """Uploads the content of a file, and returns the fields of an input other than its path."""
    if entry.header.issym():
        return {**_NO_CONTENT, "link": escape(entry.header.linkname)}
    time = {"modified_at_ms": entry.status.st_mtime_ns // 10**6}
    if entry.header.isdir():
        return {**_NO_CONTENT, "directory": True, **time}
    with open(entry.path, "rb") as file:
        return {**upload_blob(api, file), "mode": entry.header.mode, **time}
