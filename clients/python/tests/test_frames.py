"""Checks each call's request frame and response decoding against the shared fixtures. Needs no cluster."""

import json
import socket
import struct
import threading
import unittest
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

from muster import Region, RemoteMemoryError, _memory
from muster._client import Client

_FIXTURE = Path(__file__).parents[3] / "src/apps/memory/model/fixtures/frames.json"
_FRAMES = {each["name"]: bytes.fromhex(each["bytes"]) for each in json.loads(_FIXTURE.read_text())}
_HANDLE = 0x0102030405060708
_REQUEST_ID = slice(20, 24)


class _Server:
    """Records each request and replies with the preset response, copying the request ID into it."""

    def __init__(self) -> None:
        self.requests: list[str] = []
        self.response = b""
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.port = self._listener.getsockname()[1]
        threading.Thread(target=self._serve, daemon=True).start()

    def _serve(self) -> None:
        connection, _ = self._listener.accept()
        with connection, connection.makefile("rb") as stream:
            while head := stream.read(24):
                frame = bytearray(head + stream.read(struct.unpack_from(">I", head, 16)[0]))
                number = bytes(frame[_REQUEST_ID])
                frame[_REQUEST_ID] = (7).to_bytes(4, "big")
                self.requests.append(frame.hex())
                connection.sendall(self.response[:20] + number + self.response[24:])

    def close(self) -> None:
        self._listener.close()


class Frames(unittest.TestCase):
    def test_every_call(self) -> None:
        server = _Server()
        self.addCleanup(server.close)
        access = {"host": "127.0.0.1", "port": server.port, "ca_pem": "", "ticket": "mk1_a_b_c"}
        api = SimpleNamespace(json=lambda *_: access, close=lambda: None)
        region = Region(_HANDLE, 1024, "time", 3600, 7, "weights", False)
        degraded = Region(_HANDLE, 1024, "time", 3600, 7, "weights", False, 2, 1)
        persistent = Region(_HANDLE, 1024, "time", 3600, 7, "weights", True)
        empty_ok = "OK 7 to ALLOC"
        with mock.patch.object(_memory, "_dial_tls", lambda address, *_: socket.create_connection(address)):
            client = Client(api, 60.0)  # type: ignore[arg-type]
            self.addCleanup(client.close)
            server.response = _FRAMES[empty_ok]
            client.rfree(_HANDLE)
            self.assertEqual(server.requests[0], _FRAMES["AUTH 7"].hex())
            for call, request, response, result in (
                (lambda: client.rmalloc(1024, seconds=3600, label="weights"),
                 "ALLOC 7: 1024 bytes, 1 h lease, label weights", empty_ok, _HANDLE),
                (lambda: client.rmalloc(2048, keep=True, persist=True),
                 "ALLOC 7: 2048 bytes, persistent", empty_ok, _HANDLE),
                (lambda: client.rmalloc(2048, keep=True, replicas=2),
                 "ALLOC 7: 2048 bytes, 2 replicas", empty_ok, _HANDLE),
                (lambda: client.rrealloc(_HANDLE, 2048), "REALLOC 7: 2048 bytes, lease unchanged", empty_ok, None),
                (lambda: client.rgrant(_HANDLE, "user:anna"), "GRANT 7: read access for user:anna", empty_ok, None),
                (lambda: client.rwrite(_HANDLE, b"hello", 16), "WRITE 7: hello at 16", empty_ok, None),
                (lambda: client.rread(_HANDLE, 5, 16), "READ 7: 5 bytes at 16", "OK 7 to READ: hello", b"hello"),
                (lambda: client.rcas(_HANDLE, 8, 1, 2), "CAS 7: expect 1, set 2 at 8", "OK 7 to ADD: value 1", 1),
                (lambda: client.radd(_HANDLE, 8, -1), "ADD 7: -1 at 8", "OK 7 to ADD: value 1", 1),
                (lambda: client.rstat(_HANDLE), "STAT 7 of a region", "OK 7 to STAT of a region", region),
                (lambda: client.rstat(_HANDLE),
                 "STAT 7 of a region", "OK 7 to STAT of a persistent region", persistent),
                (lambda: client.rstat(_HANDLE),
                 "STAT 7 of a region", "OK 7 to STAT: 1 of 2 replicas in sync", degraded),
                (lambda: client.rfree(_HANDLE), "FREE 7", empty_ok, None),
            ):
                with self.subTest(request):
                    server.response = _FRAMES[response]
                    self.assertEqual(call(), result)
                    self.assertEqual(server.requests[-1], _FRAMES[request].hex())
            server.response = _FRAMES["ERROR 7: DENIED"]
            with self.assertRaises(RemoteMemoryError) as caught:
                client.rfree(_HANDLE)
            self.assertEqual((caught.exception.code, caught.exception.message), ("DENIED", "not yours"))


if __name__ == "__main__":
    unittest.main()
