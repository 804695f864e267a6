"""A kazoo client that uses TLS if the suite runs over TLS; see harness.over_tls."""
import os
import ssl

import kazoo.client
from kazoo.handlers.threading import SequentialThreadingHandler


class StallDetector(SequentialThreadingHandler):
    """Ends the program if kazoo polls its socket while the TLS library holds an unread response.

    kazoo would leave that response unread until more data arrives, at worst until its next ping.
    """

    def select(self, readers, *args, **kwargs):
        if any(isinstance(s, ssl.SSLSocket) and s.pending() for s in readers):
            print("FAIL stall: a TLS record continues after a response", flush=True)
            os._exit(1)  # an exception would end only the connection's thread
        return super().select(readers, *args, **kwargs)


class KazooClient(kazoo.client.KazooClient):
    def __init__(self, *args, **kwargs):
        folder = os.environ.get("STRATA_E2E_TLS")
        if folder:
            kwargs.update(use_ssl=True, ca=os.path.join(folder, "ca.pem"), handler=StallDetector())
        super().__init__(*args, **kwargs)
