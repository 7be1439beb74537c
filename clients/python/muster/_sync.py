"""Uploads a directory as tar archives, and skips those that the cluster already has."""

from __future__ import annotations

import contextlib
import hashlib
import hmac
import io
import json
import os
import secrets
import stat
import tarfile
import tempfile
import warnings
import zlib
from pathlib import Path
from typing import Any, NamedTuple, Optional

from ._api import Api, MusterError
from ._credentials import xdg_directory
from ._files import hash_of, upload_blob
from ._scan import scan

#: The API's limit.
_ARCHIVES_MAX = 256
#: The average size of an archive, in which each entry counts for at least ``_ENTRY_BYTES``.
_TARGET_BYTES_MIN = 2 << 20
_ENTRY_BYTES = 4096


class Entry(NamedTuple):
    path: Path
    status: os.stat_result
    header: tarfile.TarInfo


def upload(api: Api, directory: str) -> dict[str, Any]:
    """Returns the ``sync`` field of a task."""
    root = Path(directory).resolve()
    return upload_archives(api, [entry for path in scan(root) if (entry := _entry_of(root, path))])


def upload_archives(api: Api, entries: list[Entry]) -> dict[str, Any]:
    """Returns the fields that ``sync`` and an input directory have in common."""
    groups, salt = _groups_of(entries, _TARGET_BYTES_MIN), _salt()
    # The times are sent apart, so that touching a file does not send its content again.
    times = [[entry.status.st_mtime_ns // 10**6 for entry in group] for group in groups]
    differences = [[time - before for before, time in zip([0, *each], each)] for each in times]
    return {
        "archives": [_upload_archive(api, group, salt) for group in groups],
        "times": upload_blob(api, io.BytesIO(zlib.compress(json.dumps(differences).encode()))),
        "files": sum(not entry.header.isdir() for entry in entries),
    }


def _entry_of(root: Path, path: Path) -> Optional[Entry]:
    status, header = path.lstat(), tarfile.TarInfo(path.relative_to(root).as_posix())
    header.mode = 0o755 if status.st_mode & 0o100 else 0o644
    if stat.S_ISREG(status.st_mode):
        header.size = status.st_size
    elif stat.S_ISDIR(status.st_mode):
        header.type = tarfile.DIRTYPE
    elif path.is_symlink() and (target := Path(os.path.normpath(path.parent / path.readlink()))).is_relative_to(root):
        header.type, header.linkname = tarfile.SYMTYPE, Path(os.path.relpath(target, path.parent)).as_posix()
    else:
        warnings.warn(f"{header.name} is not synced: it is a link that leaves the directory, a socket or a pipe")
        return None
    return Entry(path, status, header)


def _groups_of(entries: list[Entry], target_bytes: int) -> list[list[Entry]]:
    """A boundary depends only on the entry before it, so a change affects only nearby archives."""
    groups: list[list[Entry]] = [[]]
    for entry in entries:
        share = (entry.header.size + _ENTRY_BYTES) / target_bytes
        if share >= 1:
            groups.append([])
        groups[-1].append(entry)
        if int(hashlib.sha256(os.fsencode(entry.header.name)).hexdigest(), 16) / 2**256 < share:
            groups.append([])
    groups = [group for group in groups if group]
    return groups if len(groups) <= _ARCHIVES_MAX else _groups_of(entries, 2 * target_bytes)


def _upload_archive(api: Api, group: list[Entry], salt: bytes) -> dict[str, Any]:
    with tempfile.TemporaryFile() as file:
        with tarfile.open(fileobj=file, mode="w") as archive:
            for path, status, header in group:
                if not header.isfile():
                    archive.addfile(header)
                    continue
                with open(path, "rb") as content:
                    archive.addfile(header, content)
                now = path.stat()
                if (now.st_size, now.st_mtime_ns) != (status.st_size, status.st_mtime_ns):
                    raise MusterError("CONFLICT", "a file changed while it was being sent", header.name)
        # With this trailer, another user cannot compute the hash even from a correct guess of the content.
        file.write(hmac.new(salt, hash_of(file)[0].encode(), "sha256").hexdigest().encode())
        return upload_blob(api, file)


def _salt() -> bytes:
    """Returns the secret that the CLI also uses. If it cannot be stored, every sync sends all files."""
    path, new = Path(xdg_directory("CACHE", "~/.cache"), "muster", "sync", "salt"), secrets.token_hex(32).encode()
    with contextlib.suppress(OSError):
        path.parent.mkdir(0o700, parents=True, exist_ok=True)
        with open(path, "xb", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
            file.write(new)
    with contextlib.suppress(OSError):
        return path.read_bytes() or new
    return new
