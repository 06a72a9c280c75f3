"""Calls the API server, and keeps copies of its objects current."""

import http.client
import json
import pathlib
import ssl
import threading
from collections.abc import Callable
from http import HTTPStatus

from containers import HOST
from pod import Document

# That of the service `kubernetes`, because its name leads directly to the API server.
PORT = 443


class ApiError(Exception):
    def __init__(self, status: int, message: str) -> None:
        super().__init__(f"{status}: {message}")
        self.status = status


def in_background(task: Callable[[], None]) -> threading.Thread:
    """An exception in the task goes to `threading.excepthook`, which fails the test."""
    thread = threading.Thread(target=task, daemon=True)
    thread.start()
    return thread


def path_of(resource: str, document: Document) -> str:
    return f"/api/v1/namespaces/{document['metadata']['namespace']}/{resource}/{document['metadata']['name']}"


class Api:
    def __init__(self, authority: pathlib.Path, token: str) -> None:
        self._context = ssl.create_default_context(cafile=authority)
        self._token = token

    def open(self, method: str, path: str, body: Document | None = None) -> http.client.HTTPResponse:
        headers = {
            "Authorization": f"Bearer {self._token}",
            "Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json",
            "Connection": "close",
        }
        connection = http.client.HTTPSConnection(HOST, PORT, context=self._context)
        connection.request(method, path, None if body is None else json.dumps(body), headers)
        response = connection.getresponse()
        if response.status >= HTTPStatus.BAD_REQUEST:
            with response:
                raise ApiError(response.status, f"{method} {path}: {response.read().decode()}")
        return response

    def call(self, method: str, path: str, body: Document | None = None) -> Document:
        with self.open(method, path, body) as response:
            return dict(json.load(response))

    def change_pod(self, method: str, pod: Document, subresource: str, body: Document) -> None:
        """Does nothing if the pod was deleted meanwhile. The body must name its uid, since its name may be reused."""
        try:
            self.call(method, path_of("pods", pod) + subresource, body)
        except ApiError as error:
            is_replaced = error.status == HTTPStatus.UNPROCESSABLE_ENTITY and "metadata.uid" in str(error)
            if error.status not in (HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT) and not is_replaced:
                raise


class Watch:
    """The objects of one kind, in all namespaces."""

    def __init__(self, api: Api, path: str) -> None:
        self._api = api
        self._path = path
        self._objects: dict[tuple[str, str], Document] = {}
        in_background(self._follow)

    def all(self) -> list[Document]:
        return list(self._objects.values())

    def get(self, namespace: str, name: str) -> Document | None:
        return self._objects.get((namespace, name))

    def _follow(self) -> None:
        # The server may end a watch at any time.
        while True:
            listed = self._api.call("GET", self._path)
            self._objects = {_key(item): item for item in listed["items"]}
            version = listed["metadata"]["resourceVersion"]
            with self._api.open("GET", f"{self._path}?watch=true&resourceVersion={version}") as events:
                for event in map(json.loads, events):
                    if event["type"] == "ERROR":
                        break
                    if event["type"] == "DELETED":
                        del self._objects[_key(event["object"])]
                    else:
                        self._objects[_key(event["object"])] = event["object"]


def _key(document: Document) -> tuple[str, str]:
    return document["metadata"]["namespace"], document["metadata"]["name"]
