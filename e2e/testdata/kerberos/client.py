"""Authenticates at each address, and prints one line with the ACL of a new private znode.

Usage: client.py SASL_OPTIONS_AS_JSON ADDRESS...
"""

import json
import sys

from kazoo.client import KazooClient
from kazoo.exceptions import NoAuthError
from kazoo.security import CREATOR_ALL_ACL


def probe(zk: KazooClient) -> str:
    # After a failed login, start() would wait for its whole timeout.
    connected = zk.start_async()
    while not connected.wait(0.01):
        if not zk._connection._connection_routine.is_alive():
            return "rejected"
    path = zk.create("/kazoo", acl=CREATOR_ALL_ACL, sequence=True)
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
    print(probe(client))
    client.stop()
