"""Tests of memory server connections and argument validation. They need no cluster."""

import shutil
import socket
import ssl
import subprocess
import tempfile
import threading
import time
import unittest
from contextlib import suppress
from typing import Any

from muster import MusterError
from muster._memory import _HEADER, _MAGIC, Memory, _dial_tls, _lease, _Server


class CircuitBreaker(unittest.TestCase):
    def test_backoff_doubles_up_to_a_limit(self) -> None:
        machine = _Server(("nas", 9999))
        backoffs = []
        for _ in range(9):
            machine.record_failure(time.monotonic())
            backoffs.append(max(0, round(machine._retry_at - machine._failed_at)))
        self.assertEqual(backoffs, [0, 0, 1, 2, 4, 8, 16, 30, 30])

    def test_concurrent_attempts_count_as_one_failure(self) -> None:
        machine = _Server(("nas", 9999))
        started = time.monotonic()
        for _ in range(16):
            machine.record_failure(started)
        self.assertLessEqual(machine.backoff_seconds, 0)


class _Api:
    """A fake API that returns the same memory server for every region."""

    def __init__(self, port: int, ca_pem: str) -> None:
        self._access = {"host": "127.0.0.1", "port": port, "ca_pem": ca_pem, "ticket": "mk1_a_b_c", "node_id": "nas"}

    def json(self, *_: Any) -> Any:
        return self._access


class Arguments(unittest.TestCase):
    def test_lease_duration_is_rounded_up_and_clamped(self) -> None:
        found = [_lease(seconds, False)[0] for seconds in (-1, 0, 0.5, 60, 1e12)]
        self.assertEqual(found, [0, 0, 1, 60, 2**32 - 1])

    def test_invalid_numbers_are_rejected_before_any_request(self) -> None:
        memory: Any = Memory(None, 1)  # type: ignore[arg-type]
        for call in (
            lambda: memory.allocate(-1, None, False, False, False, 1, "", None),
            lambda: memory.allocate("1k", None, False, False, False, 1, "", None),
            lambda: memory.resize(5, 2**64, None, None),
            lambda: memory.read(5, -1, 0),
            lambda: memory.write(5, b"x", -1),
            lambda: memory.swap(5, 0, -1, 0),
            lambda: memory.add(5, 0.5, 1),
            lambda: memory.free("f8dd1cf56704205d"),
            lambda: memory.region(None),
        ):
            with self.assertRaises(MusterError) as caught:
                call()
            self.assertEqual(caught.exception.code, "INVALID_ARGUMENT")


def _self_signed(subject: str = "/OU=memory/CN=nas") -> tuple[ssl.SSLContext, str]:
    """Returns the context of a server, and its certificate."""
    with tempfile.TemporaryDirectory() as directory:
        key, certificate = directory + "/key.pem", directory + "/certificate.pem"
        kind = ["-x509", "-nodes", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-subj", subject]
        subprocess.run(["openssl", "req", *kind, "-keyout", key, "-out", certificate], check=True, stderr=subprocess.DEVNULL)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(certificate, key)
        with open(certificate, encoding="ascii") as file:
            return context, file.read()


@unittest.skipUnless(shutil.which("openssl"), "needs openssl")
class Connections(unittest.TestCase):
    def test_an_outdated_pin_is_forgiven_only_if_the_ca_certifies_the_expected_node(self) -> None:
        def connect(context: ssl.SSLContext, ca_pem: str) -> None:
            with socket.create_server(("127.0.0.1", 0)) as server:

                def serve() -> None:
                    for _ in range(2):
                        with suppress(OSError), context.wrap_socket(server.accept()[0], server_side=True) as client:
                            client.recv(1)

                threading.Thread(target=serve, daemon=True).start()
                _dial_tls(server.getsockname(), {"ca_pem": ca_pem, "node_id": "nas"}, 60, "0" * 64).close()

        context, ca_pem = _self_signed()
        connect(context, ca_pem)
        for wrong in (_self_signed("/OU=memory/CN=pi"), _self_signed("/OU=gateway/CN=nas"), (context, _self_signed()[1])):
            self.assertRaises(ssl.SSLError, connect, *wrong)

    def test_reconnects_if_the_connection_is_lost_before_the_first_request(self) -> None:
        context, ca_pem = _self_signed()
        with socket.create_server(("127.0.0.1", 0)) as server:

            def serve() -> None:
                server.accept()[0].close()
                with context.wrap_socket(server.accept()[0], server_side=True) as client:
                    for payload in (b"", (1).to_bytes(8, "big")):
                        size, number = _HEADER.unpack(client.recv(_HEADER.size))[5:]
                        client.recv(size)
                        client.sendall(_HEADER.pack(_MAGIC, 2, 0xF0, 0, 7, len(payload), number) + payload)

            thread = threading.Thread(target=serve)
            thread.start()
            memory = Memory(_Api(server.getsockname()[1], ca_pem), 60.0)  # type: ignore[arg-type]
            self.assertEqual(memory.add(7, 0, 1), 1)
            memory.close()
            thread.join()


if __name__ == "__main__":
    unittest.main()
