"""The progress bar of a long ``map``, for a terminal or a notebook."""

from __future__ import annotations

import os
import shutil
import sys
import time
import warnings
from contextlib import suppress
from typing import Any, Optional

#: A shorter map shows nothing.
_DELAY_SECONDS = 2.0
REDRAW_SECONDS = 0.5
_BAR_WIDTH = 20


def _duration(seconds: float) -> str:
    minutes, rest = divmod(round(seconds), 60)
    return f"{minutes // 60}h {minutes % 60}m" if minutes >= 60 else f"{minutes}m {rest}s" if minutes else f"{rest}s"


def progress_line(label: str, done: int, total: Optional[int], seconds: float) -> str:
    """``seconds`` is the time that the finished calls have taken."""
    if not total:
        return f"{label}: {done} calls in {_duration(seconds)}"
    filled = _BAR_WIDTH * min(done, total) // total
    left = f", {_duration(seconds * (total - done) / done)} left" if 0 < done < total else ""
    return f"{label} [{'#' * filled:{_BAR_WIDTH}}] {done} of {total} calls{left}"


def _is_terminal() -> bool:
    with suppress(AttributeError, ValueError):
        return sys.stderr.isatty() and os.environ.get("TERM") != "dumb"
    return False


class ProgressBar:
    """Draws on stderr, with tqdm if that is installed. Not thread-safe."""

    def __init__(self, label: str, total: Optional[int]) -> None:
        self._label, self._total = label, total
        self._is_notebook = type(sys.stderr).__module__.startswith("ipykernel")
        self.is_enabled = self._is_notebook or _is_terminal()
        self._started = time.monotonic()
        self._due = self._started + _DELAY_SECONDS
        self._line = ""
        self._is_hidden = False
        self._tqdm: Any = None

    def update(self, done: int, seconds: float) -> None:
        """See ``progress_line``."""
        if not self.is_enabled or (time.monotonic() < self._due and not self._is_hidden):
            return
        if not self._line:
            self._start_tqdm(seconds)
        self._due, self._is_hidden = time.monotonic() + REDRAW_SECONDS, False
        # A notebook cannot erase a line, so a shorter one must cover the previous one.
        self._line = progress_line(self._label, done, self._total, seconds).ljust(len(self._line))
        if self._tqdm is not None:
            self._tqdm.update(done - self._tqdm.n)
            self._tqdm.refresh()
        elif self._is_notebook:
            self._write("\r" + self._line)
        elif self.is_enabled:
            self._write("\r" + self._line[: shutil.get_terminal_size().columns - 1] + "\x1b[K\r")

    def hide(self) -> None:
        """Clears the terminal's line until the next update, because the program may print."""
        if self._line and self.is_enabled and not self._is_notebook and not self._is_hidden:
            self._is_hidden = True
            self._write("\r\x1b[K") if self._tqdm is None else self._tqdm.clear()

    def close(self, done: int, seconds: float) -> None:
        """A notebook keeps the final state."""
        if self._line and self._is_notebook:
            self._due = 0.0
            self.update(done, seconds)
            self._write("\n" if self.is_enabled and self._tqdm is None else "")
        self.hide()
        if self._tqdm is not None:
            self._tqdm.close()

    def _start_tqdm(self, seconds: float) -> None:
        # In a notebook without widgets, tqdm warns and then uses text.
        with suppress(ImportError), warnings.catch_warnings():
            warnings.simplefilter("ignore")
            from tqdm.auto import tqdm

            # The program may have wrapped the results in a bar of its own.
            self.is_enabled = not getattr(tqdm, "_instances", None)
            if self.is_enabled:
                self._tqdm = tqdm(desc=self._label, total=self._total, unit="call", smoothing=0, leave=self._is_notebook)
                # The rate must include the time before the bar appeared. TQDM_DISABLE leaves the attribute unset.
                self._tqdm.start_t = getattr(self._tqdm, "start_t", 0) - seconds

    def _write(self, text: str) -> None:
        # The calls continue if the terminal has been closed.
        with suppress(OSError, ValueError):
            sys.stderr.write(text)
            sys.stderr.flush()
