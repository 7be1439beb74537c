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
import tarfile
import tempfile
import warnings
import zlib
from functools import partial
from pathlib import Path, PurePosixPath
from typing import IO, Any, Callable, Iterator, Mapping, NamedTuple, Sequence

from ._api import Api, MusterError, segment
from ._directory import (
    LocalDirectory,
    creation_mode,
    is_by_product,
    is_machine_local,
    is_own_directory,
    restricted_mode,
    unescape,
)
from ._merge import TaskChanges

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


def download(
    api: Api, task: Mapping[str, Any], patterns: Sequence[str], directory: Path, takes_all: bool = False
) -> list[Path]:
    """Saves the outputs that the patterns select, so that a node cannot write other files. Returns their paths.

    The pattern ``.`` selects the files that the task has changed. ``takes_all`` adds those that only its node has.
    If a result is not in place afterwards, this function raises CONFLICT.
    """
    if omitted := task.get("output_metadata", {}).get("omitted"):
        warnings.warn(f"omitted from the outputs of task {task['id']}: {omitted}", stacklevel=3)
    is_on_node = task.get("only_on_node", {}).get("files", False)
    is_unstored = "problem" in task.get("changed_files", {})
    lacks_changes = is_on_node and is_unstored and not all(map(_names_files, patterns))
    takes_retained = is_on_node and (takes_all or (lacks_changes and not task.get("is_untrusted")))
    delivery = _Delivery(task, patterns, directory, takes_retained)
    entries = _outputs(api, task, delivery.is_wanted, directory)
    if takes_retained:
        stored = {unescape(it["path"]) for it in task["outputs"]}
        results = (it for it in _retained(api, task, directory) if delivery.is_result(it.path))
        entries = itertools.chain(entries, (it for it in results if it.path not in stored))
    saved = delivery.save(entries, is_complete=takes_retained or not is_unstored)
    _confirm(api, task["id"], delivery.whole_outputs(), has_retained=takes_retained and not delivery.failures)
    if lacks_changes and not takes_retained:
        message = "the files of a task on an untrusted node were not saved"
        raise MusterError("CONFLICT", message, None, "name them in `outputs`, or pass all_files=True")
    for top in sorted(delivery.local.kept_in):
        warnings.warn(f"replaced or removed local files; the earlier content is in {top}", stacklevel=3)
    for notice in delivery.notices[:1]:
        warnings.warn(notice, stacklevel=3)
    for failure in delivery.failures[:1]:
        raise MusterError("CONFLICT", failure, None, "download the files into another directory")
    return saved


def _names_files(pattern: str) -> bool:
    """False for ``.``, which stands for the files that the task has changed."""
    return bool(PurePosixPath(pattern).parts)


class _Delivery:
    """Merges the changes of one task into a directory."""

    def __init__(self, task: Mapping[str, Any], patterns: Sequence[str], directory: Path, takes_all: bool) -> None:
        self.local = LocalDirectory(directory, task["id"])
        #: Descriptions of the changes that were not applied.
        self.failures: list[str] = []
        self.notices: list[str] = []
        self._changes = TaskChanges(self.local, task)
        self._named = list(filter(_names_files, patterns))
        self._is_untrusted = bool(task.get("is_untrusted"))
        self._takes_changes = takes_all or (len(self._named) < len(patterns) and not self._is_untrusted)
        self._follows_links = self.local.is_current and not task.get("is_untrusted") and task.get("is_owner", True)
        self._seen: set[int | None] = set()
        self._partial: set[int | None] = {None}

    def is_wanted(self, path: str) -> bool:
        return self._takes_changes or _matches(self._named, path)

    def is_result(self, path: str) -> bool:
        return self._is_selected(path) or path in self._changes.originals

    def whole_outputs(self) -> list[int]:
        return sorted(at for at in self._seen - self._partial if at is not None)

    def save(self, entries: Iterator[_Entry], *, is_complete: bool) -> list[Path]:
        local = self.local
        saved: list[Path] = []
        links: list[tuple[str, str]] = []
        directories: list[tuple[Path, int | None]] = []
        self._remove("displaced")
        for entry in entries:
            self._seen.add(entry.output)
            # The user may have edited the local file since it was sent.
            if entry.is_unchanged and local.is_current and os.path.lexists(local.root / entry.path):
                local.touch(entry.path, entry.time_ms or 0)
            elif not self._accepts(entry):
                if entry.content is not None or entry.link is not None:
                    self._partial.add(entry.output)
            elif entry.link is not None:
                links.append((entry.path, entry.link))
            elif entry.content is not None:
                saved.extend(self._save_file(entry, entry.content))
            else:
                directories.append((self._save_directory(entry), entry.time_ms))
        for path, link in links:
            self._save_link(path, link)
        # A removal may be half of a rename.
        if is_complete and not self.failures:
            self._remove("removed")
        for target, time_ms in directories:
            # A directory that already existed may belong to another user.
            with contextlib.suppress(PermissionError):
                _set_time(target, time_ms)
        local.flush()
        self._changes.save()
        return saved

    def _withhold(self, path: str, reason: str, *, is_failure: bool) -> None:
        (self.failures if is_failure else self.notices).append(f"did not update {path}, because {reason}")

    def _is_selected(self, path: str) -> bool:
        return _matches(self._named, path) or (self._takes_changes and not is_by_product(path))

    def _accepts(self, entry: _Entry) -> bool:
        """Whether an entry may be saved at its path at all, whatever the content of the local file."""
        path, is_named = entry.path, _matches(self._named, entry.path)
        if not self.is_wanted(path):
            return False
        is_directory = entry.content is None and entry.link is None
        is_sent = path in self._changes.originals and os.path.lexists(self.local.root / path)
        is_hidden = is_own_directory(path.split("/")[0]) or (
            not is_named and (is_machine_local if is_sent else is_by_product)(path)
        )
        refusal = "the path is hidden" if is_hidden else None
        if not (is_hidden or is_named):
            kind = {"is_directory": is_directory, "is_link": entry.link is not None}
            refusal = self.local.refusal(path, **kind, follows_links=self._follows_links, is_sent=is_sent)
            if self._is_untrusted and not is_directory and os.path.lexists(self.local.root / path):
                refusal = "it exists already"
        if refusal is not None and not is_directory:
            self._withhold(path, refusal, is_failure=not is_hidden)
        return refusal is None

    def _remove(self, fate: str) -> None:
        """Applies the removals of one kind, children first."""
        for path, original in sorted(self._changes.originals.items(), reverse=True):
            is_outside = {"", ".", ".."}.intersection(path.split("/"))
            if original.fate != fate or is_outside or is_machine_local(path) or not self.is_wanted(path):
                continue
            if self._is_untrusted and not _matches(self._named, path):
                continue
            verdict, reason, _ = self._changes.decide(path, None, is_named=False)
            # The entry that has displaced the original is in place after an earlier download.
            if verdict == "skip" or (verdict == "conflict" and (original.fingerprint == "/" or fate == "displaced")):
                continue
            parent, follows_links = posixpath.dirname(path), self._follows_links
            refusal = self.local.refusal(parent, is_directory=True, is_link=False, follows_links=follows_links)
            if verdict == "conflict" or refusal is not None:
                self._withhold(path, f"the task removed it, but {refusal or reason}", is_failure=True)
            else:
                self.local.remove(path)

    def _save_directory(self, entry: _Entry) -> Path:
        target = _target_of(self.local.root, entry.path, self._follows_links)
        # Replace a link from an earlier download, or the new files would overwrite those at its target.
        is_link = target.is_symlink() and not self._follows_links
        if is_link and _selected_destination(self._is_selected, entry.path, os.readlink(target)):
            target.unlink()
        target.mkdir(creation_mode(entry.mode) | 0o700, exist_ok=True)
        if self._changes.restricts(entry.path, entry.mode) and not target.is_symlink():
            target.chmod(restricted_mode(target.stat().st_mode, entry.mode))
        return _target_of(self.local.root, entry.path + "/entry", self._follows_links).parent.resolve()

    def _save_file(self, entry: _Entry, content: IO[bytes]) -> list[Path]:
        """Returns the file's path, unless it was set aside."""
        path = entry.path
        named = _target_of(self.local.root, path, self._follows_links)
        target = named.resolve() if self._follows_links and named.is_file() else named
        temporary = target.with_name(f".muster-{secrets.token_hex(8)}.tmp")
        # The new content of a private file must never be readable by others.
        allowed = target.stat().st_mode | 0o711 if target.exists() else 0o777
        mode = creation_mode(entry.mode) & allowed | 0o400
        digest = hashlib.sha256()
        try:
            with open(temporary, "xb", opener=lambda name, flags: os.open(name, flags, mode)) as file:
                while chunk := content.read(_CHUNK_BYTES):
                    digest.update(chunk)
                    file.write(chunk)
                file.flush()
                os.fsync(file.fileno())
            _set_time(temporary, entry.time_ms)
            result = digest.hexdigest()[:16]
            verdict, reason, is_superseded = self._changes.decide(path, result, is_named=_matches(self._named, path))
            if verdict != "write":
                is_failure = verdict == "conflict"
                top = self.local.set_aside(temporary, path, self._changes.source if is_failure else "latest")
                self._withhold(path, f"{reason}; the task’s version is in {top}", is_failure=is_failure)
                self._partial.update([entry.output] if is_failure else [])
                return []
            original = self._changes.originals.get(path)
            self.local.replace(temporary, target, path, (original.mode if original else 0o644, entry.mode), is_superseded)
            # A declared file may be replaced anyway, so it is no reason to create Muster's own directory.
            if original or not _matches(self._named, path):
                self._changes.remember(escape(path), result)
        finally:
            temporary.unlink(missing_ok=True)
        return [named]

    def _save_link(self, path: str, link: str) -> None:
        local = self.local
        destination = _selected_destination(self._is_selected, path, link)
        if destination is None or os.name == "nt":
            warnings.warn(f"skipped the symbolic link {path} -> {link}", stacklevel=5)
            return
        place = _target_of(local.root, path)
        # Start from the real parent, because ``..`` leads elsewhere if a parent is a link itself.
        target = os.path.relpath(local.root.resolve() / destination, place.parent.resolve())
        if place.is_symlink() and os.readlink(place) == target:
            return
        verdict, reason, _ = self._changes.decide(path, f">{link}", is_named=_matches(self._named, path))
        if verdict == "write":
            local.keep(place, path)
            place.symlink_to(target)
            self._changes.remember(escape(path), f">{link}")
        else:
            self._withhold(path, reason, is_failure=verdict == "conflict")


def _confirm(api: Api, task_id: str, positions: list[int], *, has_retained: bool = False) -> None:
    """Reports outputs as fetched. If the report is lost, the cluster only keeps them longer."""
    if positions or has_retained:
        report = {"id": task_id, "outputs": positions, **({"retained_files": True} if has_retained else {})}
        with contextlib.suppress(MusterError):
            api.json("POST", "/files/fetched", {"tasks": [report]})


def confirm_stdout(api: Api, task_id: str, read_bytes: int) -> None:
    """Reports how much of stdout has been read."""
    if read_bytes > 0:
        with contextlib.suppress(MusterError):
            api.json("POST", "/files/fetched", {"tasks": [{"id": task_id, "outputs": [], "stdout_bytes": read_bytes}]})


def _set_time(path: Path, time_ms: int | None) -> None:
    if time_ms is not None:
        os.utime(path, ns=(time_ms * 10**6, time_ms * 10**6))


def _selected_destination(is_selected: Callable[[str], bool], path: str, link: str) -> str | None:
    """A link may lead only to a selected path, so that it cannot redirect a later download to other files."""
    destination = link_destination(path, link)
    return destination if destination and destination != "." and is_selected(destination) else None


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
    return "packed_files" not in output and unescape(output["path"]) == path


def _resolve_links(task: Mapping[str, Any], path: str) -> str:
    links = task.get("output_metadata", {}).get("links", [])
    targets = {unescape(link["path"]): unescape(link["target"]) for link in links}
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
    layout = [
        _Entry(unescape(each["path"]), each["modified_at_ms"], each.get("mode", 0o755))
        for each in metadata.get("directories", [])
    ]
    layout += [_Entry(unescape(each["path"]), link=unescape(each["target"])) for each in metadata.get("links", [])]
    yield from (entry for entry in layout if is_wanted(entry.path))
    times = iter(metadata.get("times", []))
    unchanged = int.from_bytes(base64.b64decode(metadata.get("unchanged", "")), "little")
    for at, output in enumerate(task["outputs"]):
        time_ms = next(times, None)
        path, is_archive = unescape(output["path"]), "packed_files" in output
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
            member_times = dict(enumerate(_unpack_times(metadata.get("packed_times"))))
            for position, entry in _members(file, path):
                is_unchanged = bool(unchanged >> position & 1)
                yield entry._replace(time_ms=member_times.get(position), output=at, is_unchanged=is_unchanged)


def _retained(api: Api, task: Mapping[str, Any], scratch: Path) -> Iterator[_Entry]:
    """Yields the files that the task's node retains."""
    route = f"/tasks/{segment(task['id'])}/retained-files/*"
    with tempfile.TemporaryFile(dir=scratch) as file:
        try:
            with api.open(route, {"archive": True}) as response:
                if unreadable := response.header("muster-unreadable"):
                    raise MusterError("CONFLICT", "some of the task's files could not be downloaded", unreadable)
                while chunk := response.read(_CHUNK_BYTES):
                    file.write(chunk)
        except MusterError as error:
            suggestion = f"the files are on the task's node: muster fetch {task['id']} --all"
            raise MusterError(error.code, error.message, error.details, suggestion) from error
        file.seek(0)
        yield from (entry for _, entry in _members(file, "from the node"))


def _members(file: IO[bytes], name: str) -> Iterator[tuple[int, _Entry]]:
    """Yields the files, directories and symbolic links of an archive, each with its position."""
    with tarfile.open(fileobj=file, mode="r:") as archive:
        for position, member in enumerate(archive):
            # Nodes never write sparse members, whose size the archive does not bound.
            if member.issparse():
                raise MusterError("INTERNAL", f"the archive {name} is damaged", "it contains a sparse file")
            content = archive.extractfile(member) if member.type == tarfile.REGTYPE else None
            if content is not None or member.isdir() or member.issym():
                link = member.linkname if member.issym() else None
                yield position, _Entry(member.name, int(member.mtime) * 1000 or None, member.mode, content, link)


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
    # ``fnmatch`` negates a set only with ``!``.
    translated = re.sub(r"\[\^?(!?.[^\]]*\])", lambda found: found[0].replace("[^", "[!", found[0][1] == "^"), pattern)
    return (pattern.startswith(".") or not name.startswith(".")) and fnmatch.fnmatchcase(name, translated)


def _target_of(directory: Path, path: str, follows_links: bool = False) -> Path:
    """Creates the parent directories. Only with ``follows_links`` can a symbolic link lead out of ``directory``."""
    target = directory / path
    names = path.split("/")
    is_inside = follows_links or target.parent.resolve().is_relative_to(directory.resolve())
    if {"", ".", ".."}.intersection(names) or not is_inside:
        raise MusterError("PERMISSION_DENIED", f"the output {path} was not written", f"it is outside {directory}")
    target.parent.mkdir(parents=True, exist_ok=True)
    return target


def escape(path: str) -> str:
    """The API writes a backslash, and each byte that is not valid UTF-8, as ``\\xHH``."""
    return re.sub(r"[\\\udc80-\udcff]", lambda found: f"\\x{ord(found[0]) & 0xFF:02X}", path)
