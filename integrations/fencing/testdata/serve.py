"""Serve one value behind the fencing middleware from docs/fencing.md and print its URL."""

from socketserver import ThreadingMixIn
from wsgiref.simple_server import WSGIServer, make_server
from wsgiref.types import StartResponse, WSGIEnvironment

from example import fenced

value = bytearray()


class Server(ThreadingMixIn, WSGIServer):
    request_queue_size = 64


def account(environ: WSGIEnvironment, start_response: StartResponse) -> list[bytes]:
    if environ["REQUEST_METHOD"] == "PUT":
        value[:] = environ["wsgi.input"].read(int(environ["CONTENT_LENGTH"]))
    start_response("200 OK", [])
    return [bytes(value)]


server = make_server("127.0.0.1", 0, fenced(account), Server)
print(f"http://127.0.0.1:{server.server_port}/", flush=True)
server.serve_forever()
