"""A proxy between the browser and an admin listener, which loses or delays responses."""
import contextlib
import http.client
import threading
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Proxy(ThreadingHTTPServer):
    """Forwards every request, and then calls deliver(method, path). If that returns False, the response is lost."""

    def __init__(self, target: str) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.target = target
        self.admin = f"127.0.0.1:{self.server_port}"
        self.deliver: Callable[[str, str], bool] = lambda method, path: True


class Handler(BaseHTTPRequestHandler):
    server: Proxy

    def forward(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        with contextlib.closing(http.client.HTTPConnection(self.server.target, timeout=60)) as target:
            target.request(self.command, self.path, body or None, dict(self.headers.items()))
            response = target.getresponse()
            content = response.read()
        if not self.server.deliver(self.command, self.path):
            return

        with contextlib.suppress(ConnectionError):  # the browser has aborted the request
            self.send_response_only(response.status)
            for name, value in response.getheaders():
                if name != "Transfer-Encoding":
                    self.send_header(name, value)
            self.end_headers()
            self.wfile.write(content)

    do_GET = do_PUT = do_POST = do_DELETE = forward


@contextlib.contextmanager
def proxy_to(target: str) -> Iterator[Proxy]:
    with Proxy(target) as proxy:
        thread = threading.Thread(target=proxy.serve_forever)
        thread.start()
        try:
            yield proxy
        finally:
            proxy.shutdown()
            thread.join()
