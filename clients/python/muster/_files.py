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
from typing import IO, Any, Callable, Iterator, Mapping, NamedTuple, Sequence

from ._api import Api, MusterError, segment
from ._directory import LocalDirectory, is_by_product, is_own_directory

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
    #: The position of its file or archive among the task's outputs.
    output: int | None = None
    #: Whether it equals an input of the task.
    is_unchanged: bool = False


def download(api: Api, task: Mapping[str, Any], patterns: Sequence[str], directory: Path) -> list[Path]:
    """Saves the outputs that the patterns select, so that a node cannot write other files. Returns their paths.

    The pattern ``.`` selects the files that the task has changed.
    """
    local = LocalDirectory(directory, task["id"])
    named = [pattern for pattern in patterns if PurePosixPath(pattern).parts]
    takes_changes = len(named) < len(patterns) and not task.get("is_untrusted")
    if omitted := task.get("output_metadata", {}).get("omitted"):
        warnings.warn(f"omitted from the outputs of task {task['id']}: {omitted}", stacklevel=3)
    saved: list[Path] = []
    links: list[tuple[str, str]] = []
    directories: list[tuple[Path, int | None]] = []
    withheld: dict[str, str] = {}
    seen: set[int | None] = set()
    partial_outputs: set[int | None] = {None}

    def is_selected(path: str) -> bool:
        return _matches(named, path) or (takes_changes and not is_by_product(path))

    for entry in _outputs(api, task, lambda path: takes_changes or _matches(named, path), directory):
        path, is_named = entry.path, _matches(named, entry.path)
        is_directory = entry.content is None and entry.link is None
        seen.add(entry.output)
        refusal = "the path is hidden" if is_own_directory(path.split("/")[0]) else None
        # The user may have edited the local file since it was sent.
        if entry.is_unchanged and local.is_current and os.path.lexists(directory / path):
            local.touch(path, entry.time_ms or 0)
            continue
        if takes_changes and not is_named:
            refusal = local.refusal(path, is_directory=is_directory, is_link=entry.link is not None)
        if refusal is not None or not (is_named or takes_changes):
            if not is_directory:
                partial_outputs.add(entry.output)
                withheld.update({path: refusal} if refusal else {})
        elif entry.link is not None:
            links.append((path, entry.link))
        elif entry.content is not None:
            saved.append(_save_file(local, entry, entry.content))
        else:
            target = _target_of(directory, path)
            # Replace a link from an earlier download, or the new files would overwrite those at its target.
            if target.is_symlink() and _selected_destination(is_selected, path, os.readlink(target)):
                target.unlink()
            directories.append((_target_of(directory, path + "/entry").parent.resolve(), entry.time_ms))
    for path, link in links:
        _save_link(local, is_selected, path, link)
    for target, time_ms in directories:
        # A directory that already existed may belong to another user.
        with contextlib.suppress(PermissionError):
            _set_time(target, time_ms)
    local.flush()
    _confirm(api, task["id"], sorted(at for at in seen - partial_outputs if at is not None))
    for top in sorted(local.kept_in):
        warnings.warn(f"replaced local files; the earlier content is in {top}", stacklevel=3)
    for path, reason in itertools.islice(withheld.items(), 1):
        warnings.warn(f"did not save {path}, because {reason}; download into another directory", stacklevel=3)
    return saved


def _save_file(local: LocalDirectory, entry: _Entry, content: IO[bytes]) -> Path:
    target = _target_of(local.root, entry.path)
    temporary = target.with_name(f".muster-{secrets.token_hex(8)}.tmp")
    try:
        with open(temporary, "xb") as file:
            shutil.copyfileobj(content, file, _CHUNK_BYTES)
            file.flush()
            os.fsync(file.fileno())
        temporary.chmod(entry.mode & 0o777)
        _set_time(temporary, entry.time_ms)
        local.replace(temporary, target, entry.path)
    finally:
        temporary.unlink(missing_ok=True)
    return target


def _confirm(api: Api, task_id: str, positions: list[int]) -> None:
    """Reports outputs as fetched. If the report is lost, the cluster only keeps them longer."""
    if positions:
        with contextlib.suppress(MusterError):
            api.json("POST", "/files/fetched", {"tasks": [{"id": task_id, "outputs": positions}]})


def confirm_stdout(api: Api, task_id: str, read_bytes: int) -> None:
    """Reports how much of stdout has been read. The record of a task contains the first 8 KiB anyway."""
    if read_bytes > 8 << 10:
        with contextlib.suppress(MusterError):
            api.json("POST", "/files/fetched", {"tasks": [{"id": task_id, "outputs": [], "stdout_bytes": read_bytes}]})


def _set_time(path: Path, time_ms: int | None) -> None:
    if time_ms is not None:
        os.utime(path, ns=(time_ms * 10**6, time_ms * 10**6))


def _selected_destination(is_selected: Callable[[str], bool], path: str, link: str) -> str | None:
    """A link may lead only to a selected path, so that it cannot redirect a later download to other files."""
    destination = link_destination(path, link)
    return destination if destination and destination != "." and is_selected(destination) else None


def _save_link(local: LocalDirectory, is_selected: Callable[[str], bool], path: str, link: str) -> None:
    destination = _selected_destination(is_selected, path, link)
    if destination is None or os.name == "nt":
        warnings.warn(f"skipped the symbolic link {path} -> {link}", stacklevel=4)
        return
    place = _target_of(local.root, path)
    # Start from the real parent, because ``..`` leads elsewhere if a parent is a link itself.
    target = os.path.relpath(local.root.resolve() / destination, place.parent.resolve())
    if not (place.is_symlink() and os.readlink(place) == target):
        local.keep(place, path)
        place.symlink_to(target)


def read(api: Api, task: Mapping[str, Any], path: str) -> bytes:
    """Returns the content of one output."""
    wanted = _resolve_links(task, str(PurePosixPath(path)))
    for entry in _outputs(api, task, wanted.__eq__, None):
        if entry.path == wanted and entry.content is not None:
            content = entry.content.read()
            # One file of an archive confirms nothing, because the others have not been read.
            _confirm(api, task["id"], [at for at, it in enumerate(task["outputs"]) if _is_file_at(it, wanted)])
            return content
    raise MusterError("NOT_FOUND", f"task {task['id']} has no output {path}", None, "list it in `outputs`")


def _is_file_at(output: Mapping[str, Any], path: str) -> bool:
    return "packed_files" not in output and _unescape(output["path"]) == path


def _resolve_links(task: Mapping[str, Any], path: str) -> str:
    links = task.get("output_metadata", {}).get("links", [])
    targets = {_unescape(link["path"]): _unescape(link["target"]) for link in links}
    for _ in range(_LINKS_FOLLOWED_MAX):
        link = next((each for each in targets if f"{path}/".startswith(f"{each}/")), None)
        if link is None:
            break
        path = f"{link_destination(link, targets[link])}{path[len(link):]}"
    return path


def _outputs(
    api: Api, task: Mapping[str, Any], is_wanted: Callable[[str], bool], scratch: Path | None
) -> Iterator[_Entry]:
    """Yields the wanted outputs and all entries of an archive, each directory before its files."""
    metadata = task.get("output_metadata", {})
    layout = [_Entry(_unescape(each["path"]), each["modified_at_ms"]) for each in metadata.get("directories", [])]
    layout += [_Entry(_unescape(each["path"]), link=_unescape(each["target"])) for each in metadata.get("links", [])]
    yield from (entry for entry in layout if is_wanted(entry.path))
    times = iter(metadata.get("times", []))
    unchanged = int.from_bytes(base64.b64decode(metadata.get("unchanged", "")), "little")
    for at, output in enumerate(task["outputs"]):
        time_ms = next(times, None)
        path, is_archive = _unescape(output["path"]), "packed_files" in output
        if not is_archive and not is_wanted(path):
            continue
        with tempfile.TemporaryFile(dir=scratch) as file:
            route = "/".join(("/tasks", segment(task["id"]), "outputs", *map(segment, output["path"].split("/"))))
            while not api.outlast_outage(partial(_receive_more, api, route, file, output["size_bytes"])):
                pass
            if hash_of(file) != (output["sha256"], output["size_bytes"]):
                raise MusterError("INTERNAL", f"the output {path} was corrupted in transit", None, "download it again")
            file.seek(0)
            if not is_archive:
                yield _Entry(path, time_ms, output.get("mode", 0o644), file, None, at, bool(unchanged >> at & 1))
                continue
            # A task with many outputs stores them in one archive.
            with tarfile.open(fileobj=file, mode="r:") as archive:
                member_times = _unpack_times(metadata.get("packed_times"))
                for position, member in enumerate(archive):
                    time_ms = next(member_times, None)
                    # Nodes never write sparse members, whose size the archive does not bound.
                    if member.issparse():
                        raise MusterError("INTERNAL", f"the archive {path} is damaged", "it contains a sparse file")
                    content = archive.extractfile(member) if member.type == tarfile.REGTYPE else None
                    if content is not None or member.isdir() or member.issym():
                        link = member.linkname if member.issym() else None
                        is_unchanged = bool(unchanged >> position & 1)
                        yield _Entry(member.name, time_ms, member.mode, content, link, at, is_unchanged)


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
