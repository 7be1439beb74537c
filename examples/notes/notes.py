"""A web application that keeps a shared list of notes in SQLite.

It has no accounts or TLS of its own, because Muster's gateway provides both.
"""

import html
import os
import sqlite3
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs

BODY_BYTES_MAX = 65536
PAGE = """<!doctype html>
<html lang="en">
<meta name="viewport" content="width=device-width">
<title>Notes</title>
<h1>Notes</h1>
<form method="post"><input name="text" aria-label="Note" required> <button>Add</button></form>
<ul>
{items}</ul>
"""


def query(statement, *values):
    with closing(sqlite3.connect("/data/notes.db")) as database, database:
        return database.execute(statement, values).fetchall()


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        notes = query("SELECT text, author FROM notes ORDER BY rowid")
        items = "".join(f"<li>{html.escape(f'{text} ({author})')}</li>\n" for text, author in notes)
        body = PAGE.format(items=items).encode()
        self.send_response(200)
        self.send_header("Content-Type", "text/html; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self):
        length = int(self.headers.get("Content-Length", 0))
        if length > BODY_BYTES_MAX:
            return self.send_error(413)
        form = parse_qs(self.rfile.read(length).decode(errors="replace"))
        if "text" not in form:
            return self.send_error(400, "The form field 'text' is required")
        # The gateway sets this header after sign-in, and removes it from the client's request.
        author = self.headers.get("X-Forwarded-User", "anonymous")
        query("INSERT INTO notes VALUES (?, ?)", form["text"][0], author)
        self.send_response(303)
        self.send_header("Location", "/")
        self.send_header("Content-Length", "0")
        self.end_headers()


query("CREATE TABLE IF NOT EXISTS notes (text TEXT, author TEXT)")
ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
