"""Client for a node's REST API, over its Unix socket or over HTTPS with an API key."""

from __future__ import annotations

import hashlib
import http.client
import json
import os
import random
import re
import select
import socket
import ssl
import sys
import time
import uuid
from contextlib import contextmanager
from functools import partial
from itertools import count
from typing import Any, Callable, Iterator, Mapping, Optional, Sequence, TypeVar
from urllib.parse import quote, urlencode, urlsplit

from ._sockets import UNREACHABLE_SECONDS, dial, is_timeout
from ._stream import Stream, upgrade

_ALPHABET = "0123456789abcdefghjkmnpqrstvwxyz"
_FINGERPRINT_BYTES = 16
_DEFAULT_PORT = 7443
#: Connection timeout while another controller remains to be tried.
_CONNECT_SECONDS = 3.0
#: How long an idempotent request is repeated while the cluster's leader changes.
_FAILOVER_SECONDS = 25.0
_FAILOVER_PAUSE_SECONDS = 0.25
#: How long a request is repeated while a request rate limit rejects it.
_RATE_LIMIT_SECONDS = 600.0
_RECONNECT_SECONDS = 1.0
#: The longest long-poll timeout that a node accepts.
_WAIT_MS_MAX = 60_000
#: The paths of POST requests that are safe to repeat.
_LOOKUPS = ("/memory/access",)

_Result = TypeVar("_Result")


class MusterError(Exception):
    """An error response from a node, or a failure to reach one.

    ``code`` is machine-readable, such as ``NOT_FOUND``. ``suggestion`` describes the next step.
    """

    def __init__(
        self, code: str, message: str, details: Optional[str] = None, suggestion: Optional[str] = None
    ) -> None:
        super().__init__(". ".join(part for part in (message, details, suggestion) if part))
        self.code = code
        self.message = message
        self.details = details
        self.suggestion = suggestion

    @classmethod
    def from_json(cls, fields: Mapping[str, Any]) -> "MusterError":
        return cls(fields["error_code"], fields["message"], fields.get("details"), fields.get("suggestion"))

    @property
    def is_transient(self) -> bool:
        """Whether the node was unreachable or slow, so that the same request may succeed later."""
        return self.code in ("UNAVAILABLE", "TIMEOUT")

    def __reduce__(self) -> Any:
        return MusterError, (self.code, self.message, self.details, self.suggestion)


class Api:
    """Calls one node's API. The connection pool grows to the peak number of concurrent calls."""

    def __init__(
        self,
        timeout: float,
        *,
        socket_path: str = "",
        server: Optional[str] = None,
        api_key: Optional[str] = None,
        ca_file: Optional[str] = None,
        ca_pem: Optional[str] = None,
        controllers: Sequence[str] = (),
    ) -> None:
        self._timeout = timeout
        self._headers: dict[str, str] = {}
        # Tasks join the W3C trace of this process. The server validates the values.
        for name in ("traceparent", "tracestate"):
            value = os.environ.get(name.upper(), "")
            if value and value.isascii() and value.isprintable():
                self._headers[name] = value
        self._context: Optional[ssl.SSLContext] = None
        self._idle: list[http.client.HTTPConnection] = []
        self._pid = os.getpid()
        self._was_reached = False
        self._socket_path = socket_path
        if api_key:
            self._headers["authorization"] = "Bearer " + api_key.strip()
        if server is None:
            return
        if not api_key:
            raise MusterError(
                "UNAUTHENTICATED",
                "a remote server requires an API key",
                suggestion="create a key with `muster keys create` and set MUSTER_API_KEY",
            )
        #: The server that responded last comes first.
        self._addresses = list(dict.fromkeys(map(_address_of, [server, *controllers])))
        if ca_pem:
            self._context = tls_context_for(ca_pem)
        else:
            self._context = _read_ca(ca_file, api_key) if ca_file else self._fetch_ca(api_key)

    def json(
        self,
        method: str,
        path: str,
        body: Any = None,
        query: Optional[Mapping[str, Any]] = None,
        headers: Optional[Mapping[str, str]] = None,
        timeout: Optional[float] = None,
    ) -> Any:
        """Makes a request and returns the ``data`` field of the JSON response."""
        payload = self.call(method, path, body, query, {"accept": "application/json", **(headers or {})}, timeout)
        return json.loads(payload).get("data")

    def call(
        self,
        method: str,
        path: str,
        body: Any = None,
        query: Optional[Mapping[str, Any]] = None,
        headers: Optional[Mapping[str, str]] = None,
        timeout: Optional[float] = None,
    ) -> bytes:
        """Makes a request and returns the response body. Raises MusterError unless the status is 2xx.

        ``body`` is sent as JSON. If ``headers`` has a content type, it is an iterable of bytes instead.
        """
        target = _target_of("/api/v1" + path, query)
        sent = {**self._headers, **(headers or {})}
        content = body
        if body is not None and "content-type" not in sent:
            content = json.dumps(body).encode()
            sent["content-type"] = "application/json"
        exchange = partial(self._exchange, timeout or self._timeout, method, target, content, sent)
        is_idempotent = method in ("GET", "HEAD", "PUT") or "idempotency-key" in sent or path in _LOOKUPS
        deadline = None
        rate_limit_deadline = time.monotonic() + _RATE_LIMIT_SECONDS
        while True:
            try:
                try:
                    response, payload = exchange()
                except (OSError, http.client.HTTPException) as error:
                    # The server may have processed the request. A retry after a timeout would double the wait.
                    if not is_idempotent or is_timeout(error):
                        raise
                    response, payload = exchange()
            except (OSError, http.client.HTTPException) as error:
                raise self._unreachable(error) from error
            self._was_reached = True
            if 200 <= response.status < 300:
                return payload
            if _is_preparing(payload):
                continue
            if response.getheader("muster-rate-limited") == "true":
                # The request has had no effect, so it can be repeated whatever its method.
                seconds = response.getheader("retry-after", "")
                pause = max(1, int(seconds) if seconds.isdecimal() else 1) + random.SystemRandom().random() / 2
                if time.monotonic() + pause < rate_limit_deadline:
                    time.sleep(pause)
                    continue
            deadline = deadline or time.monotonic() + _FAILOVER_SECONDS
            is_failover = response.getheader("muster-should-retry") == "true"
            if not (is_idempotent and is_failover) or time.monotonic() > deadline:
                raise _decode_error(response.status, payload)
            time.sleep(_FAILOVER_PAUSE_SECONDS)

    def outlast_outage(self, step: Callable[[], _Result]) -> _Result:
        """Repeats an idempotent step of a file transfer while the node or the controller is unavailable.

        A server that has never responded is more likely a mistake than an outage, so that error is final.
        """
        deadline = None
        while True:
            try:
                return step()
            except MusterError as error:
                if not (error.is_transient and self._was_reached) or (deadline and time.monotonic() > deadline):
                    raise
                if deadline is None:
                    deadline = time.monotonic() + UNREACHABLE_SECONDS
                    print(f"muster: {printable(error.message)}; reconnecting", file=sys.stderr)
            time.sleep(_RECONNECT_SECONDS)

    def pages(self, path: str) -> Iterator[Any]:
        """Yields the items of a paginated list."""
        for page in count(1):
            envelope = json.loads(self.call("GET", path, query={"page": page}, headers={"accept": "application/json"}))
            yield from envelope["data"]
            if not envelope["pagination"]["has_next"]:
                return

    def long_poll(
        self, path: str, query: Callable[[], dict[str, Any]], timeout: Optional[float], subject: str
    ) -> Iterator[Any]:
        """Repeats a long poll and yields each response. Raises TimeoutError after ``timeout`` seconds."""
        failing_since = None
        deadline = float("inf") if timeout is None else time.monotonic() + timeout
        while True:
            wait_ms = int(min(_WAIT_MS_MAX, max(0, 1000 * (deadline - time.monotonic()))))
            try:
                response = self.json("GET", path, query={**query(), "timeout_ms": wait_ms}, timeout=wait_ms / 1000 + 30)
            except MusterError as error:
                # Work keeps running while the node or the controller restarts.
                failing_since = failing_since or time.monotonic()
                if not error.is_transient or time.monotonic() - failing_since > UNREACHABLE_SECONDS:
                    raise
                time.sleep(min(1.0, wait_ms / 1000))
            else:
                failing_since = None
                yield response
            # The last request has no wait, so a result that was ready in time is not reported as late.
            if wait_ms == 0:
                raise TimeoutError(f"{subject} has not ended after {timeout} s")

    @contextmanager
    def open(
        self,
        path: str,
        query: Optional[Mapping[str, Any]] = None,
        headers: Optional[Mapping[str, str]] = None,
        prefix: str = "/api/v1",
    ) -> Iterator["_Body"]:
        """Streams the response to a GET request over a connection of its own. Raises MusterError."""
        connection = self._connect(self._timeout)
        try:
            try:
                sent = {**self._headers, **(headers or {})}
                connection.request("GET", _target_of(prefix + path, query), headers=sent)
                response = connection.getresponse()
                if response.status not in (200, 206):
                    raise _decode_error(response.status, response.read())
            except (OSError, http.client.HTTPException) as error:
                raise self._unreachable(error) from error
            yield _Body(response, self._unreachable)
        finally:
            connection.close()

    def start_upload(self, path: str) -> http.client.HTTPConnection:
        """Starts a PUT request on a connection of its own. The caller sends the body in chunked encoding."""
        connection = self._connect(self._timeout)
        headers = {**self._headers, "content-type": "application/octet-stream", "transfer-encoding": "chunked"}
        try:
            connection.putrequest("PUT", "/api/v1" + path)
            for name, value in headers.items():
                connection.putheader(name, value)
            connection.endheaders()
        except BaseException:
            connection.close()
            raise
        return connection

    def events(
        self, path: str, query: Mapping[str, Any], after: Optional[str], prefix: str = "/api/v1"
    ) -> Iterator[dict[str, str]]:
        """Yields the fields of each server-sent event of one connection, including heartbeats."""
        headers = {"accept": "text/event-stream", **({} if after is None else {"last-event-id": after})}
        with self.open(path, query, headers, prefix) as response:
            message: dict[str, str] = {}
            for line in response:
                name, _, value = line.decode(errors="replace").rstrip("\r\n").partition(":")
                if line in (b"\n", b"\r\n"):
                    yield message
                    message = {}
                else:
                    message[name] = value.removeprefix(" ")
        raise MusterError("UNAVAILABLE", "the event stream has ended")

    def follow(
        self, path: str, query: Mapping[str, Any], after: Optional[str], prefix: str = "/api/v1"
    ) -> Iterator[dict[str, str]]:
        """Like ``events``, but resumes after a lost connection, and therefore never ends."""
        last_response = time.monotonic()
        while True:
            try:
                for message in self.events(path, query, after, prefix):
                    after = message.get("id", after)
                    yield message
                    last_response = time.monotonic()
            except MusterError as error:
                if not error.is_transient or time.monotonic() - last_response > UNREACHABLE_SECONDS:
                    raise
            time.sleep(_RECONNECT_SECONDS)

    def submit(self, task: Mapping[str, Any], key: Optional[str] = None) -> Any:
        """Submits a task with an idempotency key, by default a new one, so that a retry creates no duplicate."""
        return self.json("POST", "/tasks", task, headers={"idempotency-key": key or str(uuid.uuid4())})

    def _exchange(self, timeout: float, *request: Any) -> tuple[http.client.HTTPResponse, bytes]:
        connection = self._take_idle() or self._connect(timeout)
        try:
            if connection.sock is not None:
                connection.sock.settimeout(timeout)
            connection.request(*request)
            response = connection.getresponse()
            payload = response.read()
        except BaseException:
            connection.close()
            # After a change of address, the idle connections are dead too, and each would delay a request.
            self.close()
            raise
        if connection.sock is not None:
            self._idle.append(connection)
        return response, payload

    def _take_idle(self) -> Optional[http.client.HTTPConnection]:
        """Returns an idle connection that is still open, or None."""
        if self._pid != os.getpid():
            # After a fork, the child must not use the connections that it inherited.
            self._idle, self._pid = [], os.getpid()
        while True:
            try:
                connection = self._idle.pop()
            except IndexError:
                return None
            if not is_readable(connection.sock):
                return connection
            connection.close()

    def close(self) -> None:
        while connection := self._take_idle():
            connection.close()

    def stream(self, path: str, query: Mapping[str, Any]) -> Stream:
        """Opens a WebSocket. Raises MusterError."""
        connection = self._connect(self._timeout)
        try:
            status, payload = upgrade(connection, f"/api/v1{path}?{urlencode(query)}", self._headers)
        except OSError as error:
            connection.close()
            raise self._unreachable(error) from error
        if status == 101:
            return Stream(connection.sock)
        connection.close()
        raise _decode_error(status, payload)

    def _connect(self, timeout: float) -> http.client.HTTPConnection:
        if self._context is None:
            return _LocalConnection(self._socket_path, timeout)
        return _ControllerConnection(self._addresses, timeout, self._context)

    def _unreachable(self, error: Exception) -> MusterError:
        if is_timeout(error):
            return MusterError("TIMEOUT", "the request to the node timed out", self._address)
        suggestion = None
        if self._socket_path:
            suggestion = "start a node with `muster up`, run `muster login`, or set MUSTER_SERVER and MUSTER_API_KEY"
        return MusterError("UNAVAILABLE", "the node cannot be reached", f"{self._address}: {error}", suggestion)

    @property
    def _address(self) -> str:
        return self._socket_path or "{}:{}".format(*self._addresses[0])

    def _fetch_ca(self, api_key: str) -> ssl.SSLContext:
        """Downloads the CA from the node and trusts it if it matches the fingerprint in the API key."""
        expected = _fingerprint_of(api_key)
        unverified = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        unverified.check_hostname = False
        unverified.verify_mode = ssl.CERT_NONE
        connection = _ControllerConnection(self._addresses, self._timeout, unverified)
        try:
            connection.request("GET", "/ca.pem")
            response = connection.getresponse()
            text = response.read(1 << 20).decode("ascii", "replace")
        except (OSError, http.client.HTTPException) as error:
            raise self._unreachable(error) from error
        finally:
            connection.close()
        if context := _pinned_context(text, expected):
            # A worker accepts no credentials, and names the controllers instead.
            if listed := response.getheader("muster-controllers"):
                self._addresses = [_address_of(address) for address in listed.split(",")]
            return context
        raise MusterError(
            "UNAUTHENTICATED",
            "the API key belongs to a different cluster",
            f"{self._address} has a different CA",
            "check MUSTER_SERVER, or create a new key with `muster keys create`",
        )


def _pinned_context(certificates: str, fingerprint: bytes) -> Optional[ssl.SSLContext]:
    for pem in re.findall(r"-----BEGIN CERTIFICATE-----.+?-----END CERTIFICATE-----", certificates, re.S):
        if hashlib.sha256(ssl.PEM_cert_to_DER_cert(pem)).digest()[:_FINGERPRINT_BYTES] == fingerprint:
            return tls_context_for(pem)
    return None


def _read_ca(path: str, api_key: str) -> ssl.SSLContext:
    """With any CA but the cluster's own, the server's host name is also checked."""
    try:
        with open(path, encoding="ascii", errors="replace") as file:
            return _pinned_context(file.read(), _fingerprint_of(api_key)) or ssl.create_default_context(cafile=path)
    except (OSError, ValueError) as error:
        raise MusterError("INVALID_CONFIG", "cannot read the CA file", str(error), "check MUSTER_CA_FILE") from None


class _Body:
    """A response body whose network errors are MusterError, unlike those of the files that it is copied to."""

    def __init__(self, response: http.client.HTTPResponse, convert: Callable[[Exception], MusterError]) -> None:
        self._response, self._convert = response, convert
        #: Whether the server has applied the request's ``Range`` header.
        self.is_partial = response.status == 206
        self.header = response.getheader

    def read(self, size: int) -> bytes:
        chunk = self._guarded(self._response.read, size)
        # With a size, http.client does not report a body that ends early.
        if not chunk and self._response.length:
            raise self._convert(ConnectionError("connection lost"))
        return chunk

    def __iter__(self) -> Iterator[bytes]:
        return iter(partial(self._guarded, self._response.readline, -1), b"")

    def _guarded(self, read: Callable[[int], bytes], size: int) -> bytes:
        try:
            return read(size)
        except (OSError, http.client.HTTPException) as error:
            raise self._convert(error) from error


def _target_of(path: str, query: Optional[Mapping[str, Any]]) -> str:
    params = {
        key: str(value).lower() if isinstance(value, bool) else value
        for key, value in (query or {}).items()
        if value is not None
    }
    return path + ("?" + urlencode(params) if params else "")


def tls_context_for(pem: str) -> ssl.SSLContext:
    """Accepts any certificate signed by this CA, whatever its host name, because node addresses change."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.load_verify_locations(cadata=pem)
    return context


def is_readable(connection: socket.socket) -> bool:
    """Checks for pending input. On an idle connection, this means that the peer has closed it."""
    if not hasattr(select, "poll"):
        return bool(select.select([connection], [], [], 0)[0])
    poll = select.poll()
    poll.register(connection, select.POLLIN)
    return bool(poll.poll(0))


def _address_of(server: str) -> tuple[str, int]:
    parts = urlsplit(server if "://" in server else "https://" + server)
    if parts.scheme != "https" or not parts.hostname:
        raise MusterError("INVALID_CONFIG", "invalid server address", server, "use https://HOST:PORT")
    return parts.hostname, parts.port or _DEFAULT_PORT


class _ControllerConnection(http.client.HTTPConnection):
    """Connects to the first controller that responds, and moves its address to the front of the list."""

    def __init__(self, addresses: list[tuple[str, int]], timeout: float, context: ssl.SSLContext) -> None:
        super().__init__(*addresses[0], timeout=timeout)
        self._addresses, self._tls = addresses, context

    def connect(self) -> None:
        candidates = list(self._addresses)
        for address in candidates:
            is_last = address == candidates[-1]
            try:
                self.sock = self._dial(address, self.timeout if is_last else _CONNECT_SECONDS)
            except (OSError, MusterError):
                if is_last:
                    raise
            else:
                self._addresses[:] = dict.fromkeys([address, *candidates])
                return

    def _dial(self, address: tuple[str, int], timeout: Optional[float]) -> ssl.SSLSocket:
        secure = self._tls.wrap_socket(dial(address, timeout), server_hostname=address[0])
        is_cluster_ca = self._tls.verify_mode == ssl.CERT_REQUIRED and not self._tls.check_hostname
        subject: Any = (secure.getpeercert() or {}).get("subject", ())
        if is_cluster_ca and (("organizationName", "controller"),) not in subject:
            secure.close()
            problem = f"the server at {address[0]} is not a controller"
            raise MusterError("UNAUTHENTICATED", problem, None, "use the address of a controller")
        secure.settimeout(self.timeout)
        return secure


class _LocalConnection(http.client.HTTPConnection):
    def __init__(self, path: str, timeout: float) -> None:
        super().__init__("localhost", timeout=timeout)
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        self.sock.settimeout(self.timeout)
        self.sock.connect(self._path)


def printable(text: str) -> str:
    """Replaces control characters, so that text from a node cannot control the terminal."""
    return "".join(letter if letter.isprintable() else " " for letter in text)


def segment(text: str) -> str:
    """Percent-encodes text as a single URL path segment."""
    return quote(text, safe="")


def _fingerprint_of(api_key: str) -> bytes:
    """Extracts the CA fingerprint from ``mk1_<fingerprint>_<id>_<secret>``, whose parts are base32."""
    parts = api_key.strip().lower().split("_")
    try:
        number = 0
        for letter in parts[1]:
            number = number * 32 + _ALPHABET.index(letter)
        if len(parts) != 4 or parts[0] != "mk1" or len(parts[1]) != 26:
            raise ValueError
    except (IndexError, ValueError):
        raise MusterError(
            "UNAUTHENTICATED", "malformed API key", suggestion="create one with `muster keys create`"
        ) from None
    # 26 base32 characters hold 130 bits; the last two are padding.
    return (number >> 2).to_bytes(_FINGERPRINT_BYTES, "big")


def _is_preparing(payload: bytes) -> bool:
    """Whether a change waits for an image, and must be repeated. The controller paces the requests."""
    try:
        return json.loads(payload)["reason_code"] == "preparing"
    except (ValueError, KeyError, TypeError):
        return False


def _decode_error(status: int, payload: bytes) -> MusterError:
    try:
        return MusterError.from_json(json.loads(payload))
    except (ValueError, KeyError, TypeError):
        return MusterError(
            "INTERNAL", f"unexpected HTTP status {status}", suggestion="check that the server is a Muster node"
        )
