"""Serves a small conda channel and micromamba's release, for packages.test.ts.

Arguments: a directory and the micromamba executable. Each request is appended to `requests` in that directory.
While `hold-ADDRESS` exists there, that client's downloads of packages wait. While `corrupt` exists, micromamba is damaged.
"""

import hashlib
import http.server
import io
import json
import os
import sys
import tarfile
import time

directory, micromamba = sys.argv[1:]
PLACEHOLDER = "/opt/anaconda1anaconda2anaconda3"
archives, index = {}, {}


def publish(name, version, depends=()):
    """Adds a package with one program, which prints its name, its version and its prefix."""
    record = {"name": name, "version": version, "build": "0", "build_number": 0, "depends": depends, "subdir": "noarch"}
    files = {
        f"bin/{name}": f"#!/bin/sh\necho {name} {version} in {PLACEHOLDER}\n",
        f"etc/conda/activate.d/{name}.sh": f"export {name.upper()}_HOME=$CONDA_PREFIX\n",
    }
    details = {"path_type": "hardlink", "size_in_bytes": 0, "sha256": "", "file_mode": "text", "prefix_placeholder": PLACEHOLDER}
    paths = {"paths_version": 1, "paths": [{"_path": path, **details} for path in files]}
    content = io.BytesIO()
    with tarfile.open(fileobj=content, mode="w:bz2") as archive:
        for path, text in {**files, "info/index.json": json.dumps(record), "info/paths.json": json.dumps(paths)}.items():
            entry = tarfile.TarInfo(path)
            entry.size, entry.mode = len(text), 0o755
            archive.addfile(entry, io.BytesIO(text.encode()))
    file = f"{name}-{version}-0.tar.bz2"
    archives[file] = content.getvalue()
    index[file] = {**record, "sha256": hashlib.sha256(archives[file]).hexdigest(), "size": len(archives[file])}


for each in ("base", "jq", "sox", "lz4", "qpdf", "tesseract"):
    publish(each, "1", [] if each == "base" else ["base"])


class Mirror(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        client, name = self.client_address[0], os.path.basename(self.path)
        exists = lambda mark: os.path.exists(f"{directory}/{mark}")
        if self.command == "GET":
            with open(f"{directory}/requests", "a") as log:
                print(client, self.path, file=log)
        while name in archives and exists(f"hold-{client}"):
            time.sleep(0.05)
        if exists("release-qpdf-2") and "qpdf-2-0.tar.bz2" not in index:
            publish("qpdf", "2")
        body = archives.get(name)
        if name == "repodata.json":
            body = json.dumps({"packages": index if "/noarch/" in self.path else {}}).encode()
        elif self.path.startswith("/releases/"):
            with open(micromamba, "rb") as file:
                body = file.read()[:-1] + b"!" if exists("corrupt") else file.read()
        self.send_response(404 if body is None else 200)
        self.send_header("Content-Length", str(len(body or b"")))
        self.end_headers()
        self.wfile.write(body if body and self.command == "GET" else b"")

    do_HEAD = do_GET


http.server.ThreadingHTTPServer(("", 8000), Mirror).serve_forever()
