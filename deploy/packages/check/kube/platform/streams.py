"""The kubelet's port, to which the API server passes kubectl logs and kubectl exec.

A command gets its whole input before it starts, and its output is sent when it has exited.
"""

import base64
import concurrent.futures
import hashlib
import http.server
import json
import pathlib
import select
import ssl
import struct
import subprocess
import urllib.parse
from collections.abc import Callable
from http import HTTPStatus

from containers import HOST
from pod import Document, Pod

from .api import in_background

PORT = 26250
# From RFC 6455.
WEBSOCKET_GUID = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
CONTINUATION, BINARY, CLOSE, PING, PONG = 0, 2, 8, 9, 10
FINAL = 0x80
NORMAL_CLOSURE = 1000
# In this protocol, the first byte of a message is its channel.
PROTOCOL = "v5.channel.k8s.io"
STDIN, STDOUT, STDERR, STATUS, END_OF_CHANNEL = 0, 1, 2, 3, 255


def serve(certificate: pathlib.Path, find: Callable[[str, str], Pod | None]) -> None:
    """`find` returns the container of a namespace's pod."""

    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self) -> None:
            self.close_connection = True
            url = urllib.parse.urlsplit(self.path)
            _, action, namespace, name, _ = url.path.split("/")
            container = find(namespace, name)
            if container is None or not container.log.exists():
                self.send_error(HTTPStatus.NOT_FOUND, "the container has not started")
            elif action == "containerLogs":
                self.send_response(HTTPStatus.OK)
                self.end_headers()
                self.wfile.write(container.log.read_bytes())
            elif action == "exec":
                self._accept_websocket()
                _execute(WebSocket(self.connection), container, urllib.parse.parse_qs(url.query, True))
            else:
                self.send_error(HTTPStatus.NOT_IMPLEMENTED)

        def _accept_websocket(self) -> None:
            digest = hashlib.sha1((self.headers["Sec-WebSocket-Key"] + WEBSOCKET_GUID).encode()).digest()
            self.send_response(HTTPStatus.SWITCHING_PROTOCOLS)
            self.send_header("Upgrade", "websocket")
            self.send_header("Connection", "Upgrade")
            self.send_header("Sec-WebSocket-Accept", base64.b64encode(digest).decode())
            self.send_header("Sec-WebSocket-Protocol", PROTOCOL)
            self.end_headers()

        def log_request(self, code: int | str = "-", size: int | str = "-") -> None:
            """Only errors are logged."""

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate / "tls.crt", certificate / "tls.key")
    server = http.server.ThreadingHTTPServer((HOST, PORT), Handler)
    server.socket = context.wrap_socket(server.socket, server_side=True)
    in_background(server.serve_forever)


class WebSocket:
    def __init__(self, connection: ssl.SSLSocket) -> None:
        self._connection = connection

    def send(self, opcode: int, payload: bytes) -> None:
        if len(payload) < 126:
            length = struct.pack(">B", len(payload))
        elif len(payload) < 1 << 16:
            length = struct.pack(">BH", 126, len(payload))
        else:
            length = struct.pack(">BQ", 127, len(payload))
        self._connection.sendall(bytes([FINAL | opcode]) + length + payload)

    def has_input(self, timeout_s: float) -> bool:
        return bool(self._connection.pending() or select.select([self._connection], [], [], timeout_s)[0])

    def receive(self) -> bytes:
        """The next message. It is empty if a ping arrived instead."""
        message = b""
        while True:
            first, second = self._read(2)
            length = second & 0x7F
            if length >= 126:
                length = int.from_bytes(self._read(2 if length == 126 else 8), "big")
            mask = self._read(4)
            payload = bytes(byte ^ mask[at % 4] for at, byte in enumerate(self._read(length)))
            opcode = first & 0x0F
            if opcode == PING:
                self.send(PONG, payload)
                if not message:
                    return b""
            elif opcode in (BINARY, CONTINUATION):
                message += payload
                if first & FINAL:
                    return message
            else:
                raise ConnectionError(f"the client sent a frame with opcode {opcode}")

    def close(self) -> None:
        """Waits for the client to close too. Otherwise unread input could reset the connection, and output be lost."""
        self.send(CLOSE, struct.pack(">H", NORMAL_CLOSURE))
        while self._connection.recv(4096):
            pass

    def _read(self, count: int) -> bytes:
        data = b""
        while len(data) < count:
            part = self._connection.recv(count - len(data))
            if not part:
                raise ConnectionError("the client has closed the connection")
            data += part
        return data


def _execute(client: WebSocket, container: Pod, query: dict[str, list[str]]) -> None:
    stdin = b""
    while "input" in query and (message := client.receive()) != bytes([END_OF_CHANNEL, STDIN]):
        stdin += message[1:]

    command = ["runc", "exec", container.id, *query["command"]]
    with concurrent.futures.ThreadPoolExecutor() as executor:
        running = executor.submit(lambda: subprocess.run(command, check=False, capture_output=True, input=stdin))
        # kubectl gives up unless its pings are answered.
        while not running.done():
            if client.has_input(0.1):
                client.receive()
    done = running.result()

    status: Document = {"status": "Success"}
    if done.returncode != 0:
        cause = {"reason": "ExitCode", "message": str(done.returncode)}
        status = {"status": "Failure", "reason": "NonZeroExitCode", "details": {"causes": [cause]}}
    client.send(BINARY, bytes([STDOUT]) + done.stdout)
    client.send(BINARY, bytes([STDERR]) + done.stderr)
    client.send(BINARY, bytes([STATUS]) + json.dumps(status).encode())
    client.close()
