# Made by make_sync.py. Change the file of the same name in aio.
"""The client for programs without asyncio."""

from ._client import Client, connect
from ._consumer import Consumer, Delivery
from ._lock import Lock
from ._merged import View
from ._outbox import Outbox, Staged
from ._producer import Producer, Ticket
from ._reader import Reader
from ._rows import Follower, Scanner
from ._schedule import Schedule
from ._session import Session
from ._table import Cache, Table
from ._topic_producer import Sent, TopicProducer
from ._topic_reader import TopicReader, TopicScanner

__all__ = [
    "Cache",
    "Client",
    "Consumer",
    "Delivery",
    "Follower",
    "Lock",
    "Outbox",
    "Producer",
    "Reader",
    "Scanner",
    "Schedule",
    "Sent",
    "Session",
    "Staged",
    "Table",
    "Ticket",
    "TopicProducer",
    "TopicReader",
    "TopicScanner",
    "View",
    "connect",
]
