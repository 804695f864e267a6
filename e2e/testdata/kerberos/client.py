"""Authenticates at each address, and prints one line with the ACL of a new private znode.

Usage: client.py SASL_OPTIONS_AS_JSON ADDRESS...
"""

import json
import sys

from kazoo.client import KazooClient
from kazoo.exceptions import AuthFailedError, ConnectionClosedError, NoAuthError
from kazoo.security import CREATOR_ALL_ACL


def wait(zk: KazooClient, event) -> None:
    """Waits for an event or result. After a failed login, kazoo may never complete either."""
    while not event.wait(0.01):
        if not zk._connection._connection_routine.is_alive():
            raise AuthFailedError()


def probe(zk: KazooClient) -> str:
    wait(zk, zk.start_async())
    created = zk.create_async("/kazoo", acl=CREATOR_ALL_ACL, sequence=True)
    wait(zk, created)
    path = created.get()
    owner = zk.get_acls(path)[0][0].id
    result = f"{owner.scheme}:{owner.id}"
    for name in "hbase", "alice":
        try:
            zk.get("/" + name)
            result += " " + name
        except NoAuthError:
            result += " denied"
    return result


for address in sys.argv[2:]:
    client = KazooClient(address, sasl_options=json.loads(sys.argv[1]))
    try:
        print(probe(client))
    except (AuthFailedError, ConnectionClosedError):
        print("rejected")
    client.stop()
