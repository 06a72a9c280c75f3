"""Replaces test/service.py, which kafka-python's source package lacks. Its tests get a broker that already runs."""


class ExternalService:
    def __init__(self, host: str, port: int) -> None:
        self.host = host
        self.port = port

    def dump_logs(self) -> None:
        """The runner keeps the broker's logs."""


SpawnedService = None
