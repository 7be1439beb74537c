"""Job arrays: many tasks with one command."""

from __future__ import annotations

import os
import uuid
from typing import Any, Iterable, Iterator, Literal, Optional, Sequence

from ._api import Api, MusterError, segment
from ._options import LocalPath, NamedTaskOptions, Unpack, command_of, list_of
from ._packages import spec_of
from ._tasks import ENDED, Task

JobArrayState = Literal["queued", "running", "completed", "failed", "cancelled"]
Rows = list[dict[str, Any]]


class JobArray:
    """A job array. The properties describe it as of the last call of one of its methods."""

    def __init__(self, api: Api, info: dict[str, Any]) -> None:
        self._api = api
        self.id: str = info["id"]
        #: All fields that the API returns, such as the counts ``done``, ``failed`` and ``running``.
        self.info = info

    def __repr__(self) -> str:
        return f"<muster.JobArray {self.id} {self.state} {self.info['done']}/{self.info['count']}>"

    @property
    def state(self) -> JobArrayState:
        return self.info["state"]

    def poll(self) -> JobArrayState:
        """Updates the properties and returns the state."""
        self.info = self._api.json("GET", self._path())
        return self.state

    def wait(self, timeout: Optional[float] = None) -> JobArrayState:
        """Waits for all elements and returns the final state. Raises TimeoutError after ``timeout`` seconds."""
        for self.info in self._api.long_poll(self._path("wait"), dict, timeout, f"job array {self.id}"):
            if self.state in ENDED:
                break
        return self.state

    def results(self, *, ordered: bool = True, timeout: Optional[float] = None) -> Iterator[Task]:
        """Yields the task of each element after it has ended, by index or otherwise in the order of completion.

        Failed tasks are included. Raises TimeoutError after ``timeout`` seconds.
        """
        query: dict[str, Any] = {"order": "index" if ordered else "ended"}
        for page in self._api.long_poll(self._path("results"), query.copy, timeout, f"job array {self.id}"):
            self.info = page["array"]
            for result in page["results"]:
                query["after"] = result["task"]["index"] if ordered else result["rank"]
                yield Task(self._api, result["task"])
            if self.state in ENDED and not page["results"]:
                return

    def cancel(self) -> None:
        """Cancels all elements, including those that have not started."""
        self.info = self._api.json("POST", self._path("cancel"), {})

    def retry(self) -> None:
        """Runs the failed and cancelled elements again, with their files as they were uploaded."""
        self.info = self._api.json("POST", self._path("retry"), {})

    def _path(self, *more: str) -> str:
        return "/".join(("/arrays", segment(self.id), *more))


class JobArrays:
    """The type of ``Client.arrays``."""

    def __init__(self, api: Api) -> None:
        self._api = api

    def submit(
        self,
        command: Sequence[LocalPath],
        items: Iterable[Any],
        *,
        max_running: Optional[int] = None,
        fail_fast: bool = False,
        **options: Unpack[NamedTaskOptions],
    ) -> JobArray:
        """Submits one task for each item. An item replaces ``{}`` in the command and the outputs.

        An item is a string, a number or a path. It can also be a tuple of them, whose values replace ``{1}``,
        ``{2}`` and so on. ``fail_fast`` cancels the remaining tasks after the first failure.
        """
        words, encoded = command_of(command), [_encode_item(item) for item in list_of("items", items)]
        if not encoded:
            raise MusterError("INVALID_ARGUMENT", "a job array needs at least one item")
        key = str(uuid.uuid4())
        spec = {**spec_of(self._api, options), "command": words}
        body: dict[str, Any] = {"spec": spec, "items": encoded, "fail_fast": fail_fast, "idempotency_key": key}
        if max_running is not None:
            body["max_running"] = max_running
        return JobArray(self._api, self._api.json("POST", "/arrays", body, headers={"idempotency-key": key}))

    def get(self, id: str) -> JobArray:
        """Finds a job array by its id, such as ``g12``."""
        return JobArray(self._api, self._api.json("GET", "/arrays/" + segment(id)))

    def table(self, name: str, *, sort: Optional[str] = None, filter: Optional[str] = None) -> Rows:
        """Returns a row for each item of a job array, or of all of yours with this name, for ``pandas.DataFrame``.

        A row has the item's values, its usage, and the numbers in the last line of its stdout that is a JSON object.
        ``sort`` and ``filter`` are those of ``muster show``, such as ``"-auc"`` and ``"auc>0.8,state=completed"``.
        """
        rows: Rows = []
        while True:
            query = {"sort": sort or "", "filter": filter or "", "offset": len(rows)}
            table = self._api.json("GET", f"/arrays/{segment(name)}/table", query=query)
            names = [column["name"] for column in table["columns"]]
            rows.extend(dict(zip(names, row)) for row in table["rows"])
            if len(rows) >= table["total"]:
                return rows

    def list(self) -> Iterator[JobArray]:
        """Yields all job arrays, newest first."""
        return (JobArray(self._api, info) for info in self._api.pages("/arrays"))


def _encode_item(item: Any) -> dict[str, Any]:
    if isinstance(item, (tuple, list)):
        return {"values": [_text_of(value) for value in item]}
    return {"text": _text_of(item)}


def _text_of(value: Any) -> str:
    if isinstance(value, os.PathLike):
        return os.fsdecode(value)
    if isinstance(value, str) or hasattr(value, "__float__"):
        return str(value)
    raise TypeError(f"an item must be a string, a number or a path, not {type(value).__name__}")
