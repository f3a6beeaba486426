"""Serves the demo's live page on loopback."""

from __future__ import annotations

import contextlib
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from fleet import HERE
from shop import COMMANDS, Shop

FILES = {
    "/": ("page/index.html", "text/html"),
    "/style.css": ("page/style.css", "text/css"),
    "/board.js": ("page/board.js", "text/javascript"),
    "/order.toml": ("order.toml", "text/plain"),
}


class Board(ThreadingHTTPServer):
    def __init__(self, shop: Shop, port: int) -> None:
        super().__init__(("127.0.0.1", port), Handler)
        self.shop = shop
        self.url = f"http://127.0.0.1:{self.server_port}/"
        self.opened = threading.Event()
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Handler(BaseHTTPRequestHandler):
    server: Board

    def do_GET(self) -> None:
        if self.path == "/state":
            self.server.opened.set()
            self.answer(self.server.shop.snapshot, "application/json")
        elif self.path in FILES:
            file, kind = FILES[self.path]
            self.answer((HERE / file).read_bytes(), kind)
        else:
            self.send_error(404)

    def do_POST(self) -> None:
        host, command = self.headers.get("Host", ""), self.path.removeprefix("/do/")
        is_local = host.partition(":")[0] in ("127.0.0.1", "localhost")
        if not is_local or self.headers.get("Origin") not in (None, f"http://{host}"):
            self.send_error(403, "Only the demo's own page may press its buttons")
        elif command in COMMANDS:
            self.server.shop.commands.put(command)
            self.answer(b"", "text/plain")
        else:
            self.send_error(404)

    def answer(self, body: bytes, kind: str) -> None:
        with contextlib.suppress(ConnectionError):
            self.send_response(200)
            self.send_header("Content-Type", f"{kind}; charset=utf-8")
            self.send_header("Cache-Control", "no-store")
            self.send_header("Content-Security-Policy", "default-src 'self'; img-src data:; frame-ancestors 'none'")
            self.end_headers()
            self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        """Keeps requests out of the terminal, which shows the demo's steps."""
