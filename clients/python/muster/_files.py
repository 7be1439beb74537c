"""Uploads the input files of tasks, and downloads their outputs. The paths that a node reports are untrusted."""

from __future__ import annotations

import fnmatch
import hashlib
import os
import re
import secrets
import shutil
import stat
import tarfile
import tempfile
from pathlib import Path, PurePosixPath
from typing import IO, Any, Iterator, Mapping, Sequence

from ._api import Api, MusterError, segment

_CHUNK_BYTES = 1 << 20
#: ``filesPerTaskMax`` in docs/reference/limits.md.
_FILES_MAX = 1000
#: The node writes a large file to disk before it responds.
_UPLOAD_SECONDS = 600.0


def upload(api: Api, inputs: Any) -> list[dict[str, Any]]:
    """Uploads the files that the cluster does not have yet, and returns the ``inputs`` field of a task."""
    named = inputs.items() if isinstance(inputs, Mapping) else [(_destination_of(each), each) for each in inputs]
    files: dict[str, Path] = {}
    for destination, local in named:
        for path, source in _files_in(PurePosixPath(destination), Path(local)):
            if files.setdefault(path, source) != source:
                raise MusterError("INVALID_ARGUMENT", f"two inputs have the path {path}", f"{files[path]} and {source}")
            if len(files) > _FILES_MAX:
                suggestion = "pack them into an archive, or use `muster run --sync`"
                raise MusterError("INVALID_ARGUMENT", f"the inputs have more than {_FILES_MAX} files", None, suggestion)
    return [{"path": _escape(path), **_upload_file(api, source)} for path, source in files.items()]


def _destination_of(local: Any) -> str:
    """A path below the current directory keeps its place. Any other path keeps only its name."""
    path = Path(os.path.normpath(local))
    return Path(os.path.abspath(path)).name if path.is_absolute() or ".." in path.parts else path.as_posix()


def _files_in(destination: PurePosixPath, local: Path) -> Iterator[tuple[str, Path]]:
    if not local.is_dir():
        yield str(destination), local
        return
    for child in sorted(local.iterdir()):
        if child.is_symlink() and child.is_dir():
            suggestion = "name its target as a separate input"
            raise MusterError("INVALID_ARGUMENT", f"the input {child} is a link to a directory", None, suggestion)
        yield from _files_in(destination / child.name, child)


def _upload_file(api: Api, local: Path) -> dict[str, Any]:
    mode = local.stat().st_mode
    if not stat.S_ISREG(mode):
        raise MusterError("INVALID_ARGUMENT", f"the input {local} is not a regular file")
    with open(local, "rb") as file:
        digest, size = _hash(file)
        try:
            api.call("HEAD", "/blobs/" + digest)
        except MusterError:
            # If the failure has another cause than a missing file, the upload reports it.
            headers = {"content-length": str(size), "content-type": "application/octet-stream"}
            api.call("PUT", "/blobs/" + digest, _Content(file, size), headers=headers, timeout=_UPLOAD_SECONDS)
    return {"sha256": digest, "size_bytes": size, "mode": mode & 0o777}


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


def _hash(file: IO[bytes]) -> tuple[str, int]:
    digest = hashlib.sha256()
    file.seek(0)
    while chunk := file.read(_CHUNK_BYTES):
        digest.update(chunk)
    return digest.hexdigest(), file.tell()


def download(api: Api, task: Mapping[str, Any], patterns: Sequence[str], directory: Path) -> list[Path]:
    """Saves the outputs that match the patterns, so that a node cannot write other files. Returns their paths."""
    directory.mkdir(parents=True, exist_ok=True)
    saved = []
    for path, mode, content in _outputs(api, task, patterns, directory):
        target = _target_of(directory, path)
        temporary = target.with_name(f".muster-{secrets.token_hex(8)}.tmp")
        try:
            with open(temporary, "xb") as file:
                shutil.copyfileobj(content, file, _CHUNK_BYTES)
            temporary.chmod(mode & 0o777)
            temporary.replace(target)
        finally:
            temporary.unlink(missing_ok=True)
        saved.append(target)
    return saved


def read(api: Api, task: Mapping[str, Any], path: str) -> bytes:
    """Returns the content of one output."""
    pattern = re.sub(r"[*?\[]", r"[\g<0>]", path)
    for found, _, content in _outputs(api, task, [pattern], None):
        if PurePosixPath(found) == PurePosixPath(path):
            return content.read()
    raise MusterError("NOT_FOUND", f"task {task['id']} has no output {path}", None, "list it in `outputs`")


def _outputs(
    api: Api, task: Mapping[str, Any], patterns: Sequence[str], scratch: Path | None
) -> Iterator[tuple[str, int, IO[bytes]]]:
    """Yields the path, mode and verified content of each matching output."""
    for output in task["outputs"]:
        path, is_archive = _unescape(output["path"]), "packed_files" in output
        if not is_archive and not _matches(patterns, path):
            continue
        with tempfile.TemporaryFile(dir=scratch) as file:
            route = "/".join(("/tasks", segment(task["id"]), "outputs", *map(segment, output["path"].split("/"))))
            with api.open(route) as response:
                while file.tell() <= output["size_bytes"] and (chunk := response.read(_CHUNK_BYTES)):
                    file.write(chunk)
            if _hash(file) != (output["sha256"], output["size_bytes"]):
                raise MusterError("INTERNAL", f"the output {path} was corrupted in transit", None, "download it again")
            file.seek(0)
            if not is_archive:
                yield path, output.get("mode", 0o644), file
                continue
            # A task with many outputs stores them in one archive.
            with tarfile.open(fileobj=file, mode="r:") as archive:
                for member in archive:
                    # Nodes never write sparse members, whose size the archive does not bound.
                    if member.issparse():
                        raise MusterError("INTERNAL", f"the archive {path} is damaged", "it contains a sparse file")
                    content = archive.extractfile(member) if member.type == tarfile.REGTYPE else None
                    if content is not None and _matches(patterns, member.name):
                        yield member.name, member.mode, content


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


def _escape(path: str) -> str:
    """The API writes a backslash, and each byte that is not valid UTF-8, as ``\\xHH``."""
    return re.sub(r"[\\\udc80-\udcff]", lambda found: f"\\x{ord(found[0]) & 0xFF:02X}", path)


def _unescape(path: str) -> str:
    return os.fsdecode(re.sub(rb"\\x([0-9A-F]{2})", lambda found: bytes.fromhex(found[1].decode()), path.encode()))
