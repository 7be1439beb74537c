"""Uploads blobs, and downloads the outputs of tasks. The paths that a node reports are untrusted."""

from __future__ import annotations

import base64
import contextlib
import fnmatch
import hashlib
import itertools
import json
import os
import posixpath
import re
import secrets
import shutil
import tarfile
import tempfile
import warnings
import zlib
from functools import partial
from pathlib import Path, PurePosixPath
from typing import IO, Any, Iterator, Mapping, NamedTuple, Sequence

from ._api import Api, MusterError, segment

_CHUNK_BYTES = 1 << 20
#: The node writes a large file to disk before it responds.
_UPLOAD_SECONDS = 600.0
_PACKED_TIMES_BYTES_MAX = 16 << 20
#: Linux's MAXSYMLINKS.
_LINKS_FOLLOWED_MAX = 40


def link_destination(path: str, target: str) -> str | None:
    """Returns where a link leads, or None if it could leave the directory that ``path`` is relative to."""
    names = list(itertools.dropwhile(lambda name: name == "..", target.split("/")))
    destination = posixpath.normpath(posixpath.join(posixpath.dirname(path), target))
    return None if {"", ".."}.intersection([*names, *destination.split("/")]) else destination


def upload_blob(api: Api, file: IO[bytes]) -> dict[str, Any]:
    """Sends the content unless the cluster has it, and returns its hash and size."""
    digest, size = hash_of(file)

    def send() -> None:
        try:
            api.call("HEAD", "/blobs/" + digest)
        except MusterError:
            # If the failure has another cause than a missing file, the upload reports it.
            headers = {"content-length": str(size), "content-type": "application/octet-stream"}
            api.call("PUT", "/blobs/" + digest, _Content(file, size), headers=headers, timeout=_UPLOAD_SECONDS)

    api.outlast_outage(send)
    return {"sha256": digest, "size_bytes": size}


class _Content:
    """A request body that can be sent again, and that never exceeds its declared length."""

    def __init__(self, file: IO[bytes], size: int) -> None:
        self._file, self._size = file, size

    def __iter__(self) -> Iterator[bytes]:
        self._file.seek(0)
        for offset in range(0, self._size, _CHUNK_BYTES):
            length = min(_CHUNK_BYTES, self._size - offset)
            chunk = self._file.read(length)
            if len(chunk) < length:
                raise MusterError("CONFLICT", "an input file changed while it was being sent", self._file.name)
            yield chunk


def hash_of(file: IO[bytes]) -> tuple[str, int]:
    digest = hashlib.sha256()
    file.seek(0)
    while chunk := file.read(_CHUNK_BYTES):
        digest.update(chunk)
    return digest.hexdigest(), file.tell()


class _Entry(NamedTuple):
    """A file with its verified content, a symbolic link, or else a directory."""

    path: str
    time_ms: int | None = None
    mode: int = 0o644
    content: IO[bytes] | None = None
    link: str | None = None


def download(api: Api, task: Mapping[str, Any], patterns: Sequence[str], directory: Path) -> list[Path]:
    """Saves the outputs that match the patterns, so that a node cannot write other files. Returns their paths."""
    directory.mkdir(parents=True, exist_ok=True)
    if omitted := task.get("output_metadata", {}).get("omitted"):
        warnings.warn(f"omitted from the outputs of task {task['id']}: {omitted}", stacklevel=3)
    saved, links, directories = [], [], []
    for path, time_ms, mode, content, link in _outputs(api, task, patterns, directory):
        if link is not None:
            links.append((path, link))
            continue
        target = _target_of(directory, path)
        if content is None:
            # Replace a link from an earlier download, or the new files would overwrite those at its target.
            if target.is_symlink() and _selected_destination(patterns, path, os.readlink(target)):
                target.unlink()
            directories.append((_target_of(directory, path + "/entry").parent.resolve(), time_ms))
            continue
        temporary = target.with_name(f".muster-{secrets.token_hex(8)}.tmp")
        try:
            with open(temporary, "xb") as file:
                shutil.copyfileobj(content, file, _CHUNK_BYTES)
            temporary.chmod(mode & 0o777)
            _set_time(temporary, time_ms)
            temporary.replace(target)
        finally:
            temporary.unlink(missing_ok=True)
        saved.append(target)
    for path, link in links:
        _save_link(directory, patterns, path, link)
    for target, time_ms in directories:
        # A directory that already existed may belong to another user.
        with contextlib.suppress(PermissionError):
            _set_time(target, time_ms)
    return saved


def _set_time(path: Path, time_ms: int | None) -> None:
    if time_ms is not None:
        os.utime(path, ns=(time_ms * 10**6, time_ms * 10**6))


def _selected_destination(patterns: Sequence[str], path: str, link: str) -> str | None:
    """A link may lead only to a selected path, so that it cannot redirect a later download to other files."""
    destination = link_destination(path, link)
    return destination if destination and destination != "." and _matches(patterns, destination) else None


def _save_link(directory: Path, patterns: Sequence[str], path: str, link: str) -> None:
    destination = _selected_destination(patterns, path, link)
    if destination is None or os.name == "nt":
        warnings.warn(f"skipped the symbolic link {path} -> {link}", stacklevel=4)
        return
    place = _target_of(directory, path)
    place.unlink(missing_ok=True)
    # Start from the real parent, because ``..`` leads elsewhere if a parent is a link itself.
    place.symlink_to(os.path.relpath(directory.resolve() / destination, place.parent.resolve()))


def read(api: Api, task: Mapping[str, Any], path: str) -> bytes:
    """Returns the content of one output."""
    wanted = _resolve_links(task, str(PurePosixPath(path)))
    for entry in _outputs(api, task, [re.sub(r"[*?\[]", r"[\g<0>]", wanted)], None):
        if entry.path == wanted and entry.content is not None:
            return entry.content.read()
    raise MusterError("NOT_FOUND", f"task {task['id']} has no output {path}", None, "list it in `outputs`")


def _resolve_links(task: Mapping[str, Any], path: str) -> str:
    links = task.get("output_metadata", {}).get("links", [])
    targets = {_unescape(link["path"]): _unescape(link["target"]) for link in links}
    for _ in range(_LINKS_FOLLOWED_MAX):
        link = next((each for each in targets if f"{path}/".startswith(f"{each}/")), None)
        if link is None:
            break
        path = f"{link_destination(link, targets[link])}{path[len(link):]}"
    return path


def _outputs(api: Api, task: Mapping[str, Any], patterns: Sequence[str], scratch: Path | None) -> Iterator[_Entry]:
    """Yields the matching outputs, each directory before its files."""
    metadata = task.get("output_metadata", {})
    layout = [_Entry(_unescape(each["path"]), each["modified_at_ms"]) for each in metadata.get("directories", [])]
    layout += [_Entry(_unescape(each["path"]), link=_unescape(each["target"])) for each in metadata.get("links", [])]
    yield from (entry for entry in layout if _matches(patterns, entry.path))
    times = iter(metadata.get("times", []))
    for output in task["outputs"]:
        time_ms = next(times, None)
        path, is_archive = _unescape(output["path"]), "packed_files" in output
        if not is_archive and not _matches(patterns, path):
            continue
        with tempfile.TemporaryFile(dir=scratch) as file:
            route = "/".join(("/tasks", segment(task["id"]), "outputs", *map(segment, output["path"].split("/"))))
            while not api.outlast_outage(partial(_receive_more, api, route, file, output["size_bytes"])):
                pass
            if hash_of(file) != (output["sha256"], output["size_bytes"]):
                raise MusterError("INTERNAL", f"the output {path} was corrupted in transit", None, "download it again")
            file.seek(0)
            if not is_archive:
                yield _Entry(path, time_ms, output.get("mode", 0o644), file)
                continue
            # A task with many outputs stores them in one archive.
            with tarfile.open(fileobj=file, mode="r:") as archive:
                member_times = _unpack_times(metadata.get("packed_times"))
                for member in archive:
                    time_ms = next(member_times, None)
                    # Nodes never write sparse members, whose size the archive does not bound.
                    if member.issparse():
                        raise MusterError("INTERNAL", f"the archive {path} is damaged", "it contains a sparse file")
                    content = archive.extractfile(member) if member.type == tarfile.REGTYPE else None
                    if (content is not None or member.isdir() or member.issym()) and _matches(patterns, member.name):
                        link = member.linkname if member.issym() else None
                        yield _Entry(member.name, time_ms, member.mode, content, link)


def _receive_more(api: Api, route: str, file: IO[bytes], size_bytes: int) -> bool:
    """Continues a download at the end of ``file``. Returns False if it was interrupted after some progress."""
    start = file.tell()
    try:
        with api.open(route, headers={"range": f"bytes={start}-"} if start else None) as response:
            if not response.is_partial:
                file.truncate(file.seek(0))
            while file.tell() <= size_bytes and (chunk := response.read(_CHUNK_BYTES)):
                file.write(chunk)
    except MusterError as error:
        if not error.is_transient or file.tell() <= start:
            raise
        return file.tell() >= size_bytes
    return True


def _unpack_times(packed: str | None) -> Iterator[int]:
    """Decodes the format of src/lib/packed-times.ts."""
    if packed is None:
        return iter(())
    text = zlib.decompressobj().decompress(base64.b64decode(packed), _PACKED_TIMES_BYTES_MAX)
    return itertools.accumulate(map(int, json.loads(text)[0]))


def _matches(patterns: Sequence[str], path: str) -> bool:
    """Applies the rules of src/lib/glob.ts: a matching directory includes its contents, and ``*`` skips dot files."""
    names = path.split("/")

    def is_matched(parts: Sequence[str]) -> bool:
        positions = {0}
        for part in parts:
            if part == "**":
                visible = [at for at, name in enumerate(names) if not name.startswith(".")]
                for at in visible:
                    positions |= {at + 1} if at in positions else set()
            else:
                positions = {at + 1 for at in positions if at < len(names) and _is_name(part, names[at])}
        return bool(positions)

    return any(is_matched(PurePosixPath(pattern).parts) for pattern in patterns)


def _is_name(pattern: str, name: str) -> bool:
    return (pattern.startswith(".") or not name.startswith(".")) and fnmatch.fnmatchcase(name, pattern)


def _target_of(directory: Path, path: str) -> Path:
    """Creates the parent directories. Neither ``..`` nor a symbolic link can lead out of ``directory``."""
    target = directory / path
    names = path.split("/")
    if {"", ".", ".."}.intersection(names) or not target.parent.resolve().is_relative_to(directory.resolve()):
        raise MusterError("PERMISSION_DENIED", f"the output {path} was not written", f"it is outside {directory}")
    target.parent.mkdir(parents=True, exist_ok=True)
    return target


def escape(path: str) -> str:
    """The API writes a backslash, and each byte that is not valid UTF-8, as ``\\xHH``."""
    return re.sub(r"[\\\udc80-\udcff]", lambda found: f"\\x{ord(found[0]) & 0xFF:02X}", path)


def _unescape(path: str) -> str:
    return os.fsdecode(re.sub(rb"\\x([0-9A-F]{2})", lambda found: bytes.fromhex(found[1].decode()), path.encode()))
