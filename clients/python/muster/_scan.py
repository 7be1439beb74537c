"""Selects the files that ``sync`` sends. A test compares it with ``src/client/sync/scan.ts``."""

from __future__ import annotations

import codecs
import os
import re
import stat
import subprocess
from pathlib import Path
from typing import Iterator, NamedTuple, Optional

from ._api import MusterError
from ._credentials import xdg_directory
from ._directory import is_own_file

_SECRET_FILE = re.compile(
    r"(^|/)#?(\.env([-_](bak|backup|old)|\.(?!(.*\.)?(example|sample|template|dist|defaults)$)[^/]+)?"
    r"|id_(rsa|dsa|ecdsa|ed25519)(_sk)?"
    r"|\.(netrc|pypirc|pgpass|git-credentials)|\.aws/credentials|\.kube/config|\.docker/config\.json|huggingface/token"
    r"|muster/clusters\.json|\.gnupg/.+|\.?secrets\.(ya?ml|toml|json)|kubeconfig(\.ya?ml)?"
    r"|(credentials|kaggle|client_secret[^/]*)\.json|[^/]+\.(p12|pfx|kdbx|tfstate|kubeconfig))[~#]?$"
)
_POSSIBLE_SECRET_FILE = re.compile(
    r"(\.(pem|key|npmrc|env|envrc)([~#]|\.bak)?|(service[-_]?account|[-_]key)[^/]*\.json|(^|/)\.ssh/.+)$"
)
_SECRET_CONTENT = re.compile(
    rb"PRIVATE KEY-----|https?://([^\s/@]{12,}|[^\s/@:]+:[^\s/@$]+)@|authorization: "
    rb"|(_auth|token|secret|password|api_?key)\w*=[^\s$]",
    re.I,
)
_POSSIBLE_KEY_FILE = re.compile(r"((^|/)\.?[^/.]+|\.(txt|json))$")
_PRIVATE_KEY = re.compile(rb"PRIVATE KEY-----(\s|\\[rn])+(Proc-Type:|[A-Za-z0-9+/]{40})")
_KEY_BYTES = range(100, (8 << 10) + 1)
#: The address of a remote in this file can contain a token.
_GIT_CONFIG = ".git/config"
#: The limit ``textFileBytesMax``.
TEXT_FILE_BYTES_MAX = 4 << 20
_SECRET_BYTES_MAX = 64 << 10

#: The parts of a gitignore(5) pattern that starts with a slash, and the expressions for its wildcards.
_TOKEN = re.compile(r"(?<=/)\*\*/|(?<=/)\*\*$|\\.|\[[!^]?\]?[^\]]*\]|.")
_WILDCARDS = {"**/": "(?:.*/)?", "**": ".+", "*": "[^/]*", "?": "[^/]"}


class _Rule(NamedTuple):
    #: Matches an absolute path.
    pattern: re.Pattern[str]
    is_for_directories: bool
    includes: bool


def scan(root: Path) -> Iterator[Path]:
    """Yields the entries below a resolved path, parents first. Raises MusterError for a likely secret."""
    own: list[_Rule] = []
    git: list[_Rule] = []
    tracked: set[Path] = set()
    top = _git(root, "rev-parse", "--show-toplevel")
    # A repository in a home directory often ignores all subdirectories. Its rules then do not apply.
    if top is not None and (Path(top) == root or _git(root, "check-ignore", "--quiet", ".") is None):
        default = xdg_directory("CONFIG", "~/.config") + "/git/ignore"
        git += _rules(root / (_git(root, "config", "--path", "core.excludesFile") or default), Path(top))
        git += _rules(root / str(_git(root, "rev-parse", "--git-path", "info/exclude")), Path(top))
        for parent in reversed(root.parents):
            if parent.is_relative_to(top):
                own += _rules(parent / ".musterignore", parent)
                git += _rules(parent / ".gitignore", parent)
        for name in (_git(root, "ls-files", "-z", "--cached", "--ignored", "--exclude-standard") or "").split("\0"):
            tracked.update([root / name, *(root / name).parents])

    def visit(directory: Path, own: list[_Rule], git: list[_Rule], is_tracked_only: bool) -> Iterator[Path]:
        own = own + _rules(directory / ".musterignore", directory)
        git = git + _rules(directory / ".gitignore", directory)
        for path in sorted(directory.iterdir()):
            is_directory = not path.is_symlink() and path.is_dir()
            verdict = _decide(own, path, is_directory)
            is_ignored = not verdict and (is_tracked_only or _decide(git, path, is_directory) is False)
            if path.name in (".git", "__pycache__") or is_own_file(path.name):
                continue
            if verdict is False or (is_ignored and path not in tracked):
                continue
            if not verdict:
                _reject_secret(path, path.relative_to(root).as_posix())
            yield path
            if is_directory:
                yield from visit(path, own, git, is_ignored)

    return visit(root, own, git, False)


def is_sent(root: Path, name: str, is_followed_link: bool) -> bool:
    """Checks an entry of an input directory. Raises MusterError for a likely secret, or a link that leaves it.

    For those, a ``.musterignore`` in the directory decides instead, if it names them.
    """
    path = root.resolve() / name
    if not (is_followed_link or has_secret_name(path.as_posix()) or name.endswith(_GIT_CONFIG) or _has_private_key(path)):
        return True
    parents = [parent for parent in reversed(path.parents) if parent.is_relative_to(root.resolve())]
    verdict = _decide([rule for each in parents for rule in _rules(each / ".musterignore", each)], path, path.is_dir())
    if verdict is None and is_followed_link:
        suggestion = f"add a line to {root / '.musterignore'}: '{name}' omits it, and '!{name}' sends it"
        message = f"{root / name} would be sent from outside the directory, through a symbolic link"
        raise MusterError("INVALID_ARGUMENT", message, "nothing was sent", suggestion)
    if verdict is None:
        _reject_secret(path, name)
    return verdict is not False


def has_secret_name(path: str) -> bool:
    """Whether the name of a file suggests that it holds credentials."""
    return bool(_SECRET_FILE.search(path) or _POSSIBLE_SECRET_FILE.search(path))


def _decide(rules: list[_Rule], path: Path, is_directory: bool) -> Optional[bool]:
    """Returns whether the last rule that matches includes the path, or None if no rule matches."""
    text = path.as_posix()
    for rule in reversed(rules):
        if (is_directory or not rule.is_for_directories) and rule.pattern.fullmatch(text):
            return rule.includes
    return None


def _text_of(file: Path) -> str:
    """Git reads its own files as bytes, so only a .musterignore must be valid text."""
    if file.stat().st_size > TEXT_FILE_BYTES_MAX:
        raise MusterError("INVALID_ARGUMENT", f"{file} is too large", f"the limit is {TEXT_FILE_BYTES_MAX >> 20} MiB")
    if file.name != ".musterignore":
        return file.read_text("utf-8-sig", "surrogateescape")
    is_utf16 = file.read_bytes().startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    try:
        return file.read_text("utf-16" if is_utf16 else "utf-8-sig")
    except UnicodeError as error:
        raise MusterError("INVALID_ARGUMENT", f"{file} is not valid text", None, "save it as UTF-8") from error


def _rules(file: Path, base: Path) -> list[_Rule]:
    rules = []
    for line in _text_of(file).split("\n") if file.is_file() else []:
        line = re.sub(r"(?<!\\) +$", "", line)
        glob = line.removeprefix("!").removesuffix("/")
        if not glob or line.startswith("#"):
            continue
        tokens = _TOKEN.findall("/" + glob.removeprefix("/") if "/" in glob else "/**/" + glob)
        try:
            pattern = re.compile(re.escape(base.as_posix().rstrip("/")) + "".join(map(_expression_of, tokens)), re.S)
        except re.error as error:
            raise MusterError("INVALID_ARGUMENT", f"unsupported pattern {line} in {file}", error.msg) from None
        rules.append(_Rule(pattern, line.endswith("/"), line.startswith("!")))
    return rules


def _expression_of(token: str) -> str:
    if token.startswith("[") and len(token) > 2:
        if "[:" in token[1:]:
            raise re.error("use a range instead of a named character class")
        return "(?!/)" + re.sub(r"^\[!", "[^", token)
    return _WILDCARDS.get(token) or re.escape(token.removeprefix("\\") or token)


def _has_private_key(path: Path) -> bool:
    if not _POSSIBLE_KEY_FILE.search(path.name):
        return False
    try:
        status = path.lstat()
        is_possible = stat.S_ISREG(status.st_mode) and status.st_size in _KEY_BYTES
        return is_possible and bool(_PRIVATE_KEY.search(path.read_bytes()))
    except OSError:
        # The step that sends the file reports that it is unreadable.
        return False


def _is_likely_secret(path: Path, name: str) -> bool:
    is_certain = _SECRET_FILE.search(path.as_posix())
    if not (is_certain or _POSSIBLE_SECRET_FILE.search(path.as_posix()) or name.endswith(_GIT_CONFIG)):
        return _has_private_key(path)
    if path.is_symlink() or not path.is_file():
        return False
    size = path.stat().st_size
    return size > 0 and bool(is_certain or (size <= _SECRET_BYTES_MAX and _SECRET_CONTENT.search(path.read_bytes())))


def _reject_secret(path: Path, name: str) -> None:
    if _is_likely_secret(path, name):
        suggestion = f"add a line to .musterignore: '{name}' omits it, and '!{name}' sends it"
        raise MusterError("INVALID_ARGUMENT", f"{name} may contain secrets", "nothing was sent", suggestion)


def _git(directory: Path, *arguments: str) -> Optional[str]:
    """Returns None if the command fails or Git is not installed."""
    # Through core.fsmonitor, a repository's configuration could make Git run any program.
    command = ["git", "-c", "core.fsmonitor=false", *arguments]
    try:
        return os.fsdecode(subprocess.check_output(command, cwd=directory, stderr=subprocess.DEVNULL)).rstrip("\n")
    except (OSError, subprocess.CalledProcessError):
        return None
