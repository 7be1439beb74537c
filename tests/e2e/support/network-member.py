"""A test service that responds with its name on TCP and UDP ports 7000 and 7001.

An HTTP request for /tcp/HOST/PORT, /udp/HOST/PORT or /dns/HOST makes it contact another host, and
returns the result. /flow/HOST/PORT is like /udp, but always sends from the same source port.
/client returns the address from which the request came. Port 7443 serves HTTPS with proxy.pem.
"""
import http.server, os, socket, ssl, struct, sys, threading, urllib.request

identity = f"{sys.argv[1]} {os.environ['MUSTER_TASK']}".encode()
flow = socket.socket(type=socket.SOCK_DGRAM)


def exchange(peer, host, port):
    peer.settimeout(2)
    peer.connect((host, int(port)))
    peer.send(bytes(40_000))
    return peer.recv(99)


def query_over_tcp(host):
    query = b"\0\1\1\0\0\1" + bytes(6) + b"".join(bytes([len(x)]) + x.encode() for x in host.split(".")) + b"\0\0\1\0\1"
    with socket.create_connection(("127.0.0.11", 53), 5) as resolver:
        resolver.sendall(struct.pack(">H", len(query)) + query)
        return socket.inet_ntoa(resolver.recv(999)[-4:]).encode()


actions = {
    "": lambda: identity,
    "large": lambda: bytes(20 << 20),
    "tcp": lambda host, port: urllib.request.urlopen(f"http://{host}:{port}/", timeout=3).read(),
    "download": lambda host: b"%d" % len(urllib.request.urlopen(f"http://{host}:7000/large", timeout=20).read()),
    "udp": lambda host, port: exchange(socket.socket(type=socket.SOCK_DGRAM), host, port),
    "flow": lambda host, port: exchange(flow, host, port),
    "dns": lambda host: socket.gethostbyname(host).encode(),
    "dns-tcp": query_over_tcp,
}


class Handler(http.server.BaseHTTPRequestHandler):
    def log_message(self, *args):
        pass

    def do_GET(self):
        action, *args = self.path[1:].split("/")
        try:
            body = self.client_address[0].encode() if action == "client" else actions[action](*args)
        except OSError as error:
            body = f"failed: {error}".encode()
        self.send_response(200)
        self.end_headers()
        self.wfile.write(body)


def serve_udp(port):
    server = socket.socket(type=socket.SOCK_DGRAM)
    server.bind(("", port))
    while True:
        request, client = server.recvfrom(65_535)
        server.sendto(client[0].encode() if request == b"client" else identity, client)


# The default would look up the machine's own name.
socket.getfqdn = lambda name="": name
for port in map(int, sys.argv[2:] or [7000, 7001]):
    threading.Thread(target=serve_udp, args=[port]).start()
    web = http.server.ThreadingHTTPServer(("", port), Handler)
    if port == 7443:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain("proxy.pem")
        web.socket = context.wrap_socket(web.socket, server_side=True)
    threading.Thread(target=web.serve_forever).start()
threading.Event().wait()
