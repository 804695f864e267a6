#!/usr/bin/env python3
"""A client that openapi-python-client generates from /v1/openapi.yaml.   openapi_client.py [CASE...]

It needs that generator, with its default settings. The stage "clients" installs it.
"""
import importlib
import io
import os
import subprocess
import sys

import harness
from harness import scratch, single


def generate(member):
    """Generates the package "strata", and returns a client for the member."""
    folder = scratch("generated")
    subprocess.run([harness.PYTHON, "-m", "openapi_python_client", "generate", "--fail-on-warning", "--meta", "none",
                    "--url", f"http://{member.admin}/v1/openapi.yaml", "--output-path", os.path.join(folder, "strata")], check=True)
    sys.path.insert(0, folder)
    return importlib.import_module("strata").Client(f"http://{member.admin}", raise_on_unexpected_status=True)


def upload(data):
    return importlib.import_module("strata.types").File(io.BytesIO(data))


def generated_client_uses_values_locks_and_services():
    (member,) = single()
    client = generate(member)

    def call(operation, status, *args, **parameters):
        response = importlib.import_module("strata.api.default." + operation).sync_detailed(*args, client=client, **parameters)
        assert response.status_code == status, f"{operation} {parameters} = {response.status_code} {response.content}, want {status}"
        return response

    use_values(call)
    use_locks(call)
    use_services(call)


def use_values(call):
    path = "/config/app/limit"
    call("get_value", 404, path=path)
    first = call("put_value", 200, path=path, body=upload(b"1"), if_none_match="*").headers["ETag"]
    read = call("get_value", 200, path=path)
    assert (read.parsed.value, read.headers["ETag"]) == ("1", first), read
    second = call("put_value", 200, path=path, body=upload(b"2"), if_match=first, message="more").headers["ETag"]
    call("put_value", 412, path=path, body=upload(b"3"), if_match=first)
    call("put_value", 400, path=path, body=upload(b"3"), if_match="")
    call("put_value", 400, path=path, body=upload(b"3"), changed_zxid="")

    polled = call("get_value", 200, path=path, index=read.parsed.index, wait="30s").parsed
    assert (polled.value, polled.message) == ("2", "more"), polled
    assert [v.value for v in call("get_values", 200, path="/config/app").parsed.values] == ["2"]
    assert [v.version for v in call("get_log", 200, path=path).parsed.versions] == [1, 0]
    assert call("get_raw_value", 200, path=path).parsed.payload.read() == b"2"
    assert call("get_znode", 200, path="/config/app").parsed.children == ["limit"]
    assert [z.path for z in call("find_znodes", 200, like="limit", below="/config").parsed.znodes] == [path]

    confirm = importlib.import_module("strata.models").DeleteZnodeStrataConfirm.DELETE
    call("delete_znode", 412, path=path, strata_confirm=confirm, if_match=first)
    call("delete_znode", 200, path=path, strata_confirm=confirm, if_match=second)
    call("get_value", 404, path=path, index=polled.index)

    call("put_value", 200, path="/hosts/h1", body=upload(b"busy"), ttl="1h")
    assert call("get_znode", 200, path="/hosts/h1").parsed.has_ttl is True
    call("put_value", 409, path="/hosts/h1", body=upload(b"idle"))


def use_locks(call):
    path = "/locks/job"
    grant = call("acquire", 200, path=path, body=upload(b"worker")).parsed
    call("acquire", 409, path=path, wait="0s")
    holder = call("get_holder", 200, path=path).parsed
    assert (holder.value, holder.token) == ("worker", grant.token), holder
    assert [(lock.path, lock.holder_count) for lock in call("list_locks", 200).parsed.locks] == [(path, 1)]
    assert call("get_shards", 200).parsed.groups == []
    call("renew", 200, path=path, strata_handle=grant.handle)
    call("release", 204, path=path, strata_handle=grant.handle)
    call("renew", 410, path=path, strata_handle=grant.handle)


def use_services(call):
    service, address = "team/api", "127.0.0.1:9090"  # the client must encode the slash
    call("put_instance", 201, service, address, body=importlib.import_module("strata.models").Registration(zone="a"))
    assert [(i.address, i.zone, i.ready) for i in call("get_service", 200, service).parsed.instances] == [(address, "a", True)]
    assert service in call("list_services", 200).parsed.services
    call("delete_instance", 204, service, address)


CASES = [generated_client_uses_values_locks_and_services]

if __name__ == "__main__":
    sys.exit(harness.run(CASES, sys.argv[1:]))
