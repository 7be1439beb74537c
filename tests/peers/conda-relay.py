"""Relays requests for conda packages from a test LAN, which has no internet access, to the real channel.

Arguments: the network namespace in which to listen on port 8000, and the URL below which the channels are.
"""

import ctypes
import http.server
import os
import shutil
import sys
import urllib.error
import urllib.request

namespace, upstream = sys.argv[1:]


class Relay(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        try:
            response = urllib.request.urlopen(urllib.request.Request(upstream + self.path, method=self.command))
        except urllib.error.HTTPError as error:
            return self.send_error(error.code)
        self.send_response(200)
        if response.length:
            self.send_header("Content-Length", response.length)
        self.end_headers()
        shutil.copyfileobj(response, self.wfile)

    do_HEAD = do_GET


def enter(descriptor):
    if ctypes.CDLL(None).setns(descriptor, 0) != 0:
        sys.exit("cannot enter the network namespace")


own = os.open("/proc/self/ns/net", os.O_RDONLY)
enter(os.open(namespace, os.O_RDONLY))
server = http.server.ThreadingHTTPServer(("", 8000), Relay)
enter(own)
print("ready", flush=True)
server.serve_forever()
