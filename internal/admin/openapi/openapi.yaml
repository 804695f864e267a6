# The endpoints for znodes, locks and configuration. The server adds those of service discovery,
# from internal/recipe/servicejson/openapi.yaml. Names must be unique across both files.
openapi: 3.0.3
info:
  title: Strata
  description: >-
    Read and write values, hold locks, and look up and register services. Every member and agent
    serves this API on its admin listener. The manual's HTTP API reference lists the role that each
    endpoint requires. Error responses contain one line of plain text. Status 429 means that the
    client exceeded a rate limit, and Retry-After gives the delay in seconds. A request gets status
    400 for a parameter that its endpoint does not list. So does a write for a condition that it
    does not list, and for an empty If-Match, If-None-Match or changed_zxid.
  version: "1"
security:
  - token: []
  - {}
paths:
  /v1/tree:
    parameters:
      - {$ref: "#/components/parameters/path"}
    get:
      summary: Get the metadata, ACL and children of a znode, and the beginning of its value
      operationId: getZnode
      parameters:
        - name: like
          in: query
          description: Lists only the children whose names contain this text, in any case.
          schema: {type: string}
        - name: prefix
          in: query
          description: Lists only the children whose names start with this text.
          schema: {type: string}
        - name: values
          in: query
          description: >-
            Adds `znodes`, the children of the page with their values and zxids. Only that page is
            read, and it ends early at 4 MiB of paths and values, so continue until `next` is
            absent. Pages are not a snapshot. It cannot be combined with `like`.
          schema: {type: boolean}
        - name: limit
          in: query
          description: The maximum number of children to list. The default and the maximum are 10,000.
          schema: {type: integer, minimum: 1, maximum: 10000}
        - name: after
          in: query
          description: Lists only the children whose names sort after this one. Pass the `next` of the previous page.
          schema: {type: string}
        - name: head
          in: query
          description: Adds the first 512 bytes of the value in hexadecimal.
          schema: {type: boolean}
      responses:
        "200":
          description: >-
            The znode, with the first 64 KiB of its value. `has_ttl` marks a TTL znode. An offline
            agent omits that field and the ACL.
          headers:
            ETag: {$ref: "#/components/headers/ETag"}
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Znode"}
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Delete a znode
      description: >-
        The request needs If-Match or the version parameter, and all its conditions must hold. On an
        eventual route, the comparisons are not atomic with the delete.
      operationId: deleteZnode
      parameters:
        - name: Strata-Confirm
          in: header
          required: true
          description: Must be `delete`.
          schema: {type: string, enum: [delete]}
        - {$ref: "#/components/parameters/ifMatch"}
        - {$ref: "#/components/parameters/ifNoneMatch"}
        - name: version
          in: query
          description: >-
            The `version` from GET /v1/tree. If the znode has another one, the status is 409. A
            version is negative after an overflow, and -1 does not mean any version.
          schema: {type: integer, format: int32}
        - {$ref: "#/components/parameters/changedZxid"}
        - name: below
          in: query
          description: >-
            Also deletes the descendants, and stops when the znode is modified or recreated. A
            recursive delete is never atomic, and an error says if the subtree is partly deleted.
            Without it, a znode that has children gets status 409.
          schema: {type: boolean}
      responses:
        "200":
          description: The znode was deleted.
          content:
            application/json:
              schema:
                type: object
                required: [deleted]
                properties:
                  deleted: {type: string, description: The path of the znode.}
        default: {$ref: "#/components/responses/Error"}
  /v1/tree/value:
    get:
      summary: Get the raw value of a znode
      description: >-
        On a readonly route, the server returns the value that it has, without contacting a quorum.
      operationId: getRawValue
      parameters:
        - {$ref: "#/components/parameters/path"}
      responses:
        "200":
          description: >-
            The value. If the read of a large value fails after the response has started, the body
            is shorter than its Content-Length.
          headers:
            ETag: {$ref: "#/components/headers/ETag"}
            Strata-Changed-Zxid:
              description: The value for the parameter `changed_zxid`.
              schema: {type: string}
          content: {application/octet-stream: {schema: {type: string, format: binary}}}
        default: {$ref: "#/components/responses/Error"}
  /v1/tree/find:
    get:
      summary: Search for znodes by path
      description: The search needs no quorum, so its result can be stale on any route.
      operationId: findZnodes
      parameters:
        - name: below
          in: query
          description: The root of the subtree to search. The default is `/`.
          schema: {type: string}
        - name: like
          in: query
          description: Returns only the znodes whose paths contain this text, in any case.
          schema: {type: string}
        - name: values
          in: query
          description: Omits directories.
          schema: {type: boolean}
      responses:
        "200":
          description: Up to 100 znodes, most recently changed first.
          content:
            application/json:
              schema:
                type: object
                required: [znodes, count, whole]
                properties:
                  znodes:
                    type: array
                    items: {$ref: "#/components/schemas/FoundZnode"}
                  count: {type: integer, description: "The number of matches, including those that are not listed."}
                  whole: {type: boolean, description: False if the search timed out.}
                  hidden: {type: integer, description: "The number of unreadable znodes, whose subtrees were not searched."}
        default: {$ref: "#/components/responses/Error"}
  /v1/tree/watch:
    get:
      summary: Stream the state and the changes of a subtree
      description: >-
        The stream has one JSON object per line: a `present` event for each znode, a `complete`
        event, and then the changes. A slow reader skips intermediate states, and one that accepts
        nothing for 30 seconds is disconnected. The znode need not exist. Only operators receive
        `/zookeeper/strata`. Without a quorum, a new watch gets status 503, and an open one reports
        a growing `staleness_ms`.
      operationId: watchTree
      parameters:
        - {$ref: "#/components/parameters/path"}
      responses:
        "200":
          description: >-
            The events as `application/x-ndjson`, each with the schema `WatchRecord`. A generated
            client cannot stream them. `last` ends a group, and `zxid` marks one that leads to exactly the
            subtree at that zxid. A `heartbeat` arrives every second. An `error` ends the stream, for
            example if the server stops, has no memory for the paths, or the user is removed.
        default: {$ref: "#/components/responses/Error"}
  /v1/tree/changes:
    get:
      summary: Read the commits after a zxid from the change log of a route
      description: >-
        Pass the `after` of each response to the next request, at any server, to receive every
        commit at or below the path once and in order. A response has about 1 MiB of commits at
        most, and never splits one. The znode need not exist.
      operationId: readChanges
      parameters:
        - {$ref: "#/components/parameters/path"}
        - name: after
          in: query
          description: The cursor, a zxid such as 0x1f. Without it, the response has only the current cursor.
          schema: {type: string}
        - name: wait
          in: query
          description: How long to wait if there is no commit yet, such as 30s. The default is 0s, and the maximum is 10m.
          schema: {type: string}
      responses:
        "200":
          description: The next commits. The cursor can advance without any.
          content:
            application/json:
              schema:
                type: object
                required: [commits, after]
                properties:
                  commits:
                    type: array
                    items: {$ref: "#/components/schemas/Commit"}
                  after: {type: string, description: The cursor of the next request.}
        "409":
          description: The route keeps no change log, or the path contains another route.
          content: {text/plain: {schema: {type: string}}}
        "410":
          description: The log lacks commits after the cursor. Read the current state, and continue from its zxid.
          content: {text/plain: {schema: {type: string}}}
        default: {$ref: "#/components/responses/Error"}
  /v1/tree/txn:
    post:
      summary: Apply a list of operations atomically
      description: >-
        All paths must be on strong or readonly routes. The limits are 10,000 operations, a body of
        32 MiB, the cluster's transaction size (4 MiB by default), and 32 MiB of values that are
        read. Missing parents are created, and new znodes inherit the ACL of their parent.
      operationId: commitTransaction
      parameters:
        - name: Strata-Handle
          in: header
          description: >-
            The `handle` of a lock that must still be held when the transaction is applied. The
            request does not renew the lock.
          schema: {type: string}
      requestBody:
        description: >-
          A JSON array of operations. Each has a `path` and an `op`: `put`, `create`, `delete`,
          `check` or `get`. The schema `Operation` lists their other fields.
        required: true
        content:
          application/json:
            schema:
              type: array
              maxItems: 10000
              items: {$ref: "#/components/schemas/Operation"}
      responses:
        "200":
          description: >-
            One result for each operation. It is empty for a delete, a check, or a get of a missing
            znode.
          content:
            application/json:
              schema:
                type: object
                required: [results]
                properties:
                  results:
                    type: array
                    items: {$ref: "#/components/schemas/ZnodeState"}
        "409":
          description: >-
            A condition does not hold, or a znode is missing or exists. `Strata-Failed-Op` has the
            index of the operation.
          headers:
            Strata-Failed-Op: {$ref: "#/components/headers/FailedOp"}
          content: {text/plain: {schema: {type: string}}}
        "410":
          description: The lock of `Strata-Handle` is lost.
          content: {text/plain: {schema: {type: string}}}
        default:
          description: >-
            The body explains the error. 400: the request is invalid, or a route does not support
            transactions. 403: permission was denied. 413: a limit is exceeded. 422: a validation
            rule rejected a value. 503: the cluster is unavailable. Nothing was written, unless a 503
            has no Retry-After, which means that the outcome is unknown.
          headers:
            Retry-After: {$ref: "#/components/headers/RetryAfter"}
            Strata-Failed-Op: {$ref: "#/components/headers/FailedOp"}
          content: {text/plain: {schema: {type: string}}}
  /v1/locks:
    get:
      summary: List locks with their holders and waiters
      operationId: listLocks
      parameters:
        - name: like
          in: query
          description: Returns only the locks whose paths contain this text.
          schema: {type: string}
      responses:
        "200":
          description: >-
            Up to 100 locks, longest wait first. If there are more, the locks of shards are omitted
            first. `coverage` names the members that did not describe their clients.
          content:
            application/json:
              schema:
                type: object
                required: [locks, count]
                properties:
                  locks:
                    type: array
                    items: {$ref: "#/components/schemas/Lock"}
                  count: {type: integer, description: "The number of matches, including those that are not listed."}
                  note: {type: string, description: Describes the locks that this server omits.}
                  hidden: {type: integer, description: The number of znodes that the caller may not read.}
                  coverage: {$ref: "#/components/schemas/Coverage"}
        default: {$ref: "#/components/responses/Error"}
  /v1/shards:
    get:
      summary: List shard groups, or get the state of one
      description: Without a quorum, `stale` is true and `health` is omitted.
      operationId: getShards
      parameters:
        - name: path
          in: query
          description: >-
            Returns the instances, owners and pending moves of this group instead of the list. The
            status is 400 if the path is not a shard group.
          schema: {type: string}
        - name: below
          in: query
          description: >-
            Lists only the groups at or below this path, which an agent then searches instead of
            `/locks`.
          schema: {type: string}
        - name: health
          in: query
          description: Adds the numbers of shards, served shards and failed shards of the first 100 groups.
          schema: {type: boolean}
      responses:
        "200":
          description: The groups, running ones first, or the group at `path`.
          content:
            application/json:
              schema:
                oneOf:
                  - {$ref: "#/components/schemas/ShardGroups"}
                  - {$ref: "#/components/schemas/ShardGroup"}
        default: {$ref: "#/components/responses/Error"}
  /v1/locks/holder:
    parameters:
      - name: path
        in: query
        required: true
        description: The path of the lock, on a strong or readonly route.
        schema: {type: string}
        example: /locks/job
    get:
      summary: Get the holder of a lock
      operationId: getHolder
      responses:
        "200":
          description: The holder, which may be a client of any kind.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Holder"}
        "404":
          description: The lock is free.
          content: {text/plain: {schema: {type: string}}}
        default: {$ref: "#/components/responses/LockError"}
    post:
      summary: Acquire a lock
      description: >-
        The caller holds the lock until `valid_ms` after it sent the request, so renew after a wait.
        Stop working before then, immediately on status 410, and before DELETE. A request that may
        wait counts as a long poll.
      operationId: acquire
      parameters:
        - name: ttl
          in: query
          description: >-
            The session timeout, in whole milliseconds and with a unit. It must be within the
            cluster's bounds on session timeouts. The default is 10s.
          schema: {type: string, default: 10s}
        - name: wait
          in: query
          description: How long to wait for the lock, up to 10m. The default is 30s, and `0s` tries once.
          schema: {type: string, default: 30s}
      requestBody:
        description: The holder's value, of up to 4 KiB. It is optional.
        content: {application/octet-stream: {schema: {type: string, format: binary}}}
      responses:
        "200": {$ref: "#/components/responses/Grant"}
        "409":
          description: The lock is still held after `wait`, and the request has left the queue.
          content: {text/plain: {schema: {type: string}}}
        default: {$ref: "#/components/responses/LockError"}
    put:
      summary: Renew a lock
      description: >-
        Any server renews any lock. The status is 400 if the cluster's maximum session timeout has
        been lowered below the lock's `ttl`.
      operationId: renew
      parameters:
        - {$ref: "#/components/parameters/handle"}
      responses:
        "200": {$ref: "#/components/responses/Grant"}
        "410":
          description: >-
            The lock is permanently lost. It has expired or was released or deleted, or an
            administrator has ended its session.
          content: {text/plain: {schema: {type: string}}}
        default: {$ref: "#/components/responses/LockError"}
    delete:
      summary: Release a lock
      operationId: release
      parameters:
        - {$ref: "#/components/parameters/handle"}
      responses:
        "204": {description: "The lock is released, or was already lost."}
        default: {$ref: "#/components/responses/LockError"}
  /v1/locks/openapi.yaml:
    get:
      summary: Get the same document as /v1/openapi.yaml
      operationId: describeLocks
      responses:
        "200":
          description: The OpenAPI 3 document, in YAML.
  /v1/config/log:
    get:
      summary: List the versions of a value
      operationId: getLog
      parameters:
        - {$ref: "#/components/parameters/path"}
      responses:
        "200":
          description: >-
            The versions in the value's history, newest first.
          content:
            application/json:
              schema:
                type: object
                required: [path, versions]
                properties:
                  path: {type: string}
                  versions:
                    type: array
                    items: {$ref: "#/components/schemas/Version"}
        default: {$ref: "#/components/responses/Error"}
  /v1/config/value:
    parameters:
      - {$ref: "#/components/parameters/path"}
    get:
      summary: Get the current or an earlier version of a value
      description: >-
        Without the version parameter, the request returns the znode, on any route, or status 404 if
        it does not exist. A value of a strong route is current, or the status is 503. A quorum also
        confirms the value of a readonly route. While none is reachable, the server returns the
        value that it has, with the field staleness_ms. With the index parameter, the request is a
        long poll: it responds when the value is changed, deleted or recreated, or when the wait
        expires. It can skip intermediate versions. The caller's permissions are checked again
        before the response. Return the response's ETag in If-Match to make a write conditional.
      operationId: getValue
      parameters:
        - name: version
          in: query
          description: >-
            The number of a version in the value's history. The response has no ETag. A deletion has
            status 200, with the field deleted and no value.
          schema: {type: integer, format: int64, minimum: 0}
        - name: index
          in: query
          description: >-
            The index field of the previous response. The request waits until the index changes.
            Pass 0 at first and after status 404, which waits while the znode does not exist.
            It cannot be combined with the version parameter.
          schema: {type: integer, format: int64, minimum: 0}
        - {$ref: "#/components/parameters/wait"}
      responses:
        "200":
          description: >-
            The version's metadata and data. Without a history, `version` is the znode's ZooKeeper
            version, and `who` is empty. If the server cannot read the history, `version` is -2. If
            the read of a large value fails after the response has started, the body is shorter than
            its Content-Length.
          headers:
            ETag: {$ref: "#/components/headers/ETag"}
          content:
            application/json:
              schema:
                allOf:
                  - {$ref: "#/components/schemas/Version"}
                  - type: object
                    required: [path, index]
                    properties:
                      path: {type: string}
                      index: {type: integer, format: int64, description: "A hash that identifies this version at every server, with or without a quorum."}
                      staleness_ms:
                        type: integer
                        format: int64
                        description: >-
                          Present only if no quorum has confirmed the read, as on an eventual route. The response reflects
                          every write that was committed more than this many milliseconds earlier.
                          On an eventual route, that covers only the writes at reachable members.
                      value: {type: string, description: The data as text. Omitted if this version is a deletion or is not UTF-8.}
                      value_base64: {type: string, description: The data in Base64 if it is not valid UTF-8.}
        "404":
          description: The znode or the requested version does not exist. A long poll continues with index 0.
          content: {text/plain: {schema: {type: string}}}
        default: {$ref: "#/components/responses/Error"}
    put:
      summary: Create or update a value
      description: >-
        Without the ttl parameter, the status is 409 if the znode has a TTL, because the value would
        expire.
      operationId: putValue
      parameters:
        - {$ref: "#/components/parameters/message"}
        - {$ref: "#/components/parameters/seen"}
        - {$ref: "#/components/parameters/changedZxid"}
        - name: ttl
          in: query
          description: >-
            Makes the value expire unless it is written again within this duration. Repeat the
            request at any server to renew or recreate the value. It cannot be combined with a
            condition or a message. The status is 409 on an eventual route, or if the znode exists
            and has children or no TTL, and 413 if the value does not fit in one transaction.
          schema: {type: string}
          example: 30s
        - {$ref: "#/components/parameters/ifMatch"}
        - {$ref: "#/components/parameters/ifNoneMatch"}
      requestBody:
        description: The raw value, up to 64 MiB and about an eighth of the server's memory limit.
        content: {application/octet-stream: {schema: {type: string, format: binary}}}
      responses:
        "200":
          description: The value was written.
          headers:
            ETag: {$ref: "#/components/headers/ETag"}
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Written"}
        default: {$ref: "#/components/responses/Error"}
  /v1/config/values:
    get:
      summary: Get all values below a prefix from one state
      description: >-
        The response contains all of a release or none of it. It omits the znodes that the caller
        may not read, and their descendants. The status is 403 if that applies to the prefix, and
        404 if the prefix does not exist. It is 409 if the prefix is on an eventual route or
        contains one. It is 413 above 131,072 znodes, or above 32 MiB of paths and values, in which
        large values count in full. With the index parameter, the request is a long poll, as for a
        single value. While no quorum is reachable, the status is 503 if the prefix is on a strong
        route or contains one. Otherwise the response has the field staleness_ms. An offline agent
        responds from one cached subtree that contains the prefix, or with status 503.
      operationId: getValues
      parameters:
        - name: path
          in: query
          required: true
          description: The prefix, which is the path of a znode.
          schema: {type: string}
          example: /config/web
        - name: index
          in: query
          description: >-
            The index field of the previous response. The request waits until a listed value is
            written, or the list changes. The change of an ACL takes up to 30 seconds to end it.
            Pass 0 at first and after status 404, which waits only
            while the prefix does not exist.
          schema: {type: integer, format: int64, minimum: 0}
        - {$ref: "#/components/parameters/wait"}
        - name: changes
          in: query
          description: >-
            With the value data, the index changes only if the list of paths changes, or if a value
            gets other data or is created again. A write of the same data, such as the renewal of an
            expiring value, then ends no long poll, although it updates the field time. Pass the
            parameter with all requests or with none, because the two kinds of index differ.
          schema: {type: string, enum: [data]}
      responses:
        "200":
          description: >-
            The values of the prefix and its descendants, in depth-first order with siblings sorted
            by name. An empty znode is omitted if it is the prefix or has a readable child. If the
            read of a large value fails after the response has started, the body is shorter than
            its Content-Length.
          content:
            application/json:
              schema:
                type: object
                required: [path, index, values]
                properties:
                  path: {type: string}
                  index: {type: integer, format: int64, description: "A hash that identifies the listed values at every server, with or without a quorum."}
                  staleness_ms:
                    type: integer
                    format: int64
                    description: >-
                      Present only if the values were read without a quorum. The response reflects
                      every write that was committed more than this many milliseconds earlier.
                  values:
                    type: array
                    items:
                      type: object
                      required: [path, time, size]
                      properties:
                        path: {type: string, description: The full path of the znode.}
                        time: {type: string, format: date-time, description: When the value was written.}
                        size: {type: integer, description: The size of the value in bytes.}
                        value: {type: string, description: The data as text. Omitted if it is not UTF-8.}
                        value_base64: {type: string, description: The data in Base64 if it is not valid UTF-8.}
        default: {$ref: "#/components/responses/Error"}
  /v1/config/diff:
    get:
      summary: Compare two versions of a value
      operationId: getDiff
      parameters:
        - {$ref: "#/components/parameters/path"}
        - name: from
          in: query
          description: The older version number. The default is the version before the current one.
          schema: {type: integer, format: int64, minimum: 0}
        - name: to
          in: query
          description: The newer version number. The default is the current version.
          schema: {type: integer, format: int64, minimum: 0}
      responses:
        "200":
          description: >-
            A unified diff, or a summary of the difference if the data is binary.
          content:
            application/json:
              schema:
                type: object
                required: [path, from, to, diff]
                properties:
                  path: {type: string}
                  from: {type: integer, format: int64}
                  to: {type: integer, format: int64}
                  diff: {type: string}
        default: {$ref: "#/components/responses/Error"}
  /v1/config/rollback:
    put:
      summary: Roll a value back to an earlier version
      description: The status is 409 if the znode has a TTL.
      operationId: rollback
      parameters:
        - {$ref: "#/components/parameters/path"}
        - name: version
          in: query
          description: The number of the version to restore.
          required: true
          schema: {type: integer, format: int64, minimum: 0}
        - {$ref: "#/components/parameters/message"}
        - {$ref: "#/components/parameters/seen"}
        - {$ref: "#/components/parameters/ifMatch"}
        - {$ref: "#/components/parameters/ifNoneMatch"}
      responses:
        "200":
          description: The value was written.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Written"}
        default: {$ref: "#/components/responses/Error"}
  /v1/config/releases:
    get:
      summary: List releases
      description: >-
        A release is an atomic change of several configuration values. If the caller may read neither one of
        its znodes nor that znode's parent, the release is omitted, and its own endpoints respond with 404.
      operationId: listReleases
      parameters:
        - name: most
          in: query
          description: The maximum number of releases to return.
          schema: {type: integer, minimum: 1, default: 50}
      responses:
        "200":
          description: >-
            The releases, newest first.
          content:
            application/json:
              schema:
                type: object
                required: [staged, releases, count]
                properties:
                  staged:
                    type: array
                    description: Staged releases whose rollout has not reached all hosts.
                    items: {$ref: "#/components/schemas/Staged"}
                  releases:
                    type: array
                    items: {$ref: "#/components/schemas/Release"}
                  count: {type: integer, description: The total number of releases that the cluster retains.}
        default: {$ref: "#/components/responses/Error"}
  /v1/config/releases/{name}:
    parameters:
      - {$ref: "#/components/parameters/name"}
    get:
      summary: Get the changes of a release and any later changes to its values
      operationId: getRelease
      responses:
        "200":
          description: >-
            The release, with the diffs of the values that it changed.
          content:
            application/json:
              schema:
                allOf:
                  - {$ref: "#/components/schemas/Release"}
                  - type: object
                    required: [who, diffs, since]
                    properties:
                      who:
                        type: array
                        description: The identities of the client that applied the release.
                        items: {type: string}
                      diffs:
                        type: array
                        description: A unified diff for each of the first 100 changed paths.
                        items:
                          type: object
                          required: [path, diff]
                          properties:
                            path: {type: string}
                            diff: {type: string}
                      since:
                        type: array
                        description: The current versions of the values that were modified after the release.
                        items:
                          allOf:
                            - type: object
                              required: [path]
                              properties:
                                path: {type: string}
                            - {$ref: "#/components/schemas/Version"}
        default: {$ref: "#/components/responses/Error"}
  /v1/config/releases/{name}/rollback:
    parameters:
      - {$ref: "#/components/parameters/name"}
    put:
      summary: Roll back a release
      description: >-
        The rollback is a new release that restores the previous version of every path. It fails
        without changing anything if any of the values was modified after the release, and with
        status 409 if one of the znodes has a TTL. If the release is being rolled out in stages and
        has reached only some hosts, the rollout stops and those hosts return to the previous values.
      operationId: rollbackRelease
      responses:
        "200":
          description: The release that performed the rollback.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Release"}
        default: {$ref: "#/components/responses/Error"}
  /v1/config/releases/{name}/diff:
    parameters:
      - {$ref: "#/components/parameters/name"}
    get:
      summary: Compare the values of an unfinished rollout with the current values
      description: >-
        The values are read with the caller's ACL identities. The status is 409 if the rollout has
        ended.
      operationId: diffRollout
      responses:
        "200":
          description: The diffs of the first 100 paths that the rollout changes.
          content:
            application/json:
              schema:
                type: object
                required: [diffs, count]
                properties:
                  diffs:
                    type: array
                    items:
                      type: object
                      required: [path, diff]
                      properties:
                        path: {type: string}
                        diff:
                          type: string
                          description: >-
                            A unified diff, or a summary for binary and very large values. After
                            64 KiB, it is truncated and ends with the line `...`.
                        created: {type: boolean}
                        deleted: {type: boolean}
                        denied: {type: boolean, description: True if the diff is empty because the caller may not read the value.}
                  count: {type: integer, description: The total number of paths that the rollout changes.}
        default: {$ref: "#/components/responses/Error"}
  /v1/config/releases/{name}/pause:
    parameters:
      - {$ref: "#/components/parameters/name"}
    put:
      summary: Pause a rollout
      description: >-
        Hosts that have the new values keep them, and no further hosts receive them.
        The caller needs permission to change all of the release's znodes.
      operationId: pauseRollout
      responses:
        "200":
          description: The rollout in its new state.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Staged"}
        default: {$ref: "#/components/responses/Error"}
  /v1/config/releases/{name}/resume:
    parameters:
      - {$ref: "#/components/parameters/name"}
    put:
      summary: Resume a rollout
      description: >-
        A paused rollout continues from the start of its current stage.
        The caller needs permission to change all of the release's znodes.
      operationId: resumeRollout
      responses:
        "200":
          description: The rollout in its new state.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Staged"}
        default: {$ref: "#/components/responses/Error"}
  /v1/config/openapi.yaml:
    get:
      summary: Get the same document as /v1/openapi.yaml
      operationId: describeConfig
      responses:
        "200":
          description: The OpenAPI 3 document, in YAML.
components:
  securitySchemes:
    token:
      type: http
      scheme: bearer
      description: The token of an admin user. A client certificate is accepted instead.
  headers:
    ETag:
      description: >-
        Identifies the value for If-Match. It changes whenever the znode's data is written or the
        znode is recreated, and is the same at every server. It is the letter z and hexadecimal
        digits in double quotes, so it never equals a version number. Return it unchanged.
      schema: {type: string}
      example: '"z10000002a"'
    FailedOp:
      description: The index of the operation that has failed a transaction, starting at 0.
      schema: {type: integer}
    RetryAfter:
      description: >-
        The seconds to wait before a retry, with status 429 or 503. It is omitted if a write may have
        been applied.
      schema: {type: integer}
  parameters:
    handle:
      name: Strata-Handle
      in: header
      required: true
      description: The `handle` that POST returned for this path.
      schema: {type: string}
    path:
      name: path
      in: query
      required: true
      description: The path of the znode.
      schema: {type: string}
      example: /config/limits
    wait:
      name: wait
      in: query
      description: >-
        How long to wait for a change, as a duration with a unit. It requires the index parameter.
        The default is 30s, and the maximum is 10m.
      schema: {type: string} # generated clients would send a default even without an index
      example: 1m
    message:
      name: message
      in: query
      description: A change message of up to 1024 bytes, which is stored in the version history.
      schema: {type: string}
    seen:
      name: seen
      in: query
      description: >-
        Makes the write conditional. Pass the number of the current version as GET /v1/config/log
        lists it, or -1 to require that the znode does not exist. An empty value means -1. If the
        path keeps no version history, pass the znode's ZooKeeper version. If the condition does not hold, nothing is
        written and the status is 409. The unknown version -2 is refused with status 400.
      schema: {type: integer, format: int64, minimum: -1}
    changedZxid:
      name: changed_zxid
      in: query
      description: >-
        Makes the write conditional. Pass the `changed_zxid` from GET /v1/tree. If the znode has
        been changed or recreated since, nothing is written and the status is 409.
      schema: {type: string}
      example: "0x1f"
    ifMatch:
      name: If-Match
      in: header
      description: >-
        Makes the write conditional. Pass the ETag of a read or a write of the value, or `*` to
        require that the znode exists. If the condition does not hold, nothing is written and the
        status is 412. The number for `seen` is accepted too, in double quotes, but can match a
        recreated znode.
      schema: {type: string}
      example: '"z10000002a"'
    ifNoneMatch:
      name: If-None-Match
      in: header
      description: The opposite of If-Match. Pass `*` to require that the znode does not exist.
      schema: {type: string}
    name:
      name: name
      in: path
      required: true
      description: The name of the release.
      schema: {type: string}
  responses:
    Grant:
      description: The caller holds the lock. The body has a secret `handle`, the fencing `token` and `valid_ms`.
      content:
        application/json:
          schema: {$ref: "#/components/schemas/Grant"}
    LockError:
      description: >-
        The body explains the error. 400: the request is invalid, or the route does not support
        locks. 403: permission was denied. 413: the value exceeds its limit. 429: a GET or POST
        exceeded a rate limit. 503: retry at any server. That status neither extends nor ends the
        validity of a lock. It has no Retry-After if the outcome of the request is unknown.
      headers:
        Retry-After: {$ref: "#/components/headers/RetryAfter"}
      content: {text/plain: {schema: {type: string}}}
    Error:
      description: >-
        The body explains the error. 400: the request is invalid. 403: permission was denied. 404:
        the znode, version or release does not exist. 409: the value was modified concurrently, the
        znode has a TTL, its route keeps no version history or does not support the request, or the
        rollout's state does not allow the request. 412: If-Match or If-None-Match does not hold.
        413: the data exceeds a size limit. 422: a validation rule rejected the value. 503: the
        cluster is unavailable, or the server is stopping or has too many long polls. A 503 has no
        Retry-After if the outcome of a write is unknown.
      headers:
        Retry-After: {$ref: "#/components/headers/RetryAfter"}
      content: {text/plain: {schema: {type: string}}}
  schemas:
    Znode:
      type: object
      required: [path, version, size, changed, changed_zxid, tier, conditional, children, child_count]
      properties:
        path: {type: string}
        acl:
          type: array
          description: The ACL, without password hashes. An offline agent omits it.
          items:
            type: object
            required: [scheme, id, perms]
            properties:
              scheme: {type: string}
              id: {type: string}
              perms: {type: string, example: cdrwa}
        version: {type: integer, format: int32, description: "The ZooKeeper version, which restarts at 0 when the znode is recreated."}
        size: {type: integer, description: The size of the value in bytes.}
        changed: {type: string, format: date-time, description: When the value was written.}
        changed_zxid: {type: string, description: "The zxid of that write, in hexadecimal."}
        owner: {type: string, description: The session of an ephemeral znode.}
        has_ttl: {type: boolean, description: True for a TTL znode. An offline agent omits it.}
        value: {type: string, description: "The beginning of the value, if it is text and is not stored in chunks."}
        cut: {type: boolean, description: True if the field value lacks a part of the data.}
        binary: {type: boolean, description: True if the data is not valid UTF-8.}
        head: {type: string, description: "The first 512 bytes in hexadecimal, if they were requested."}
        tier: {type: string}
        conditional: {type: boolean, description: True if the tier supports conditional writes.}
        child_tiers:
          type: object
          description: The tiers of the listed children that are on another tier, by name.
          additionalProperties: {type: string}
        children:
          type: array
          description: One page of the sorted names of the children.
          items: {type: string}
        child_count: {type: integer, description: "The number of matching children on all pages. With `values`, it ignores `prefix`."}
        child_offset: {type: integer, description: "The number of matching children before this page. With `values`, it is omitted."}
        znodes:
          type: array
          description: The readable children of the page, if `values` is true.
          items: {$ref: "#/components/schemas/ZnodeState"}
        hidden: {type: integer, description: The number of children that `znodes` omits because the caller may not read them.}
        next: {type: string, description: The parameter `after` of the next page. The last page omits it.}
    ZnodeState:
      type: object
      description: A large value has neither `value` nor `value_base64`. GET /v1/tree/value returns it.
      properties:
        path: {type: string}
        value: {type: string, description: "The value, if it is valid UTF-8."}
        value_base64: {type: string, format: byte, description: Any other value.}
        version: {type: integer, format: int32}
        size: {type: integer, description: The size of the value in bytes.}
        created_zxid: {type: string, example: "0x1f"}
        changed_zxid: {type: string, example: "0x1f"}
        owner: {type: string, description: The session of an ephemeral znode.}
    Commit:
      type: object
      required: [zxid, changes]
      properties:
        zxid: {type: string, example: "0x1f"}
        changes:
          type: array
          description: Sorted by path. A commit above 16 MiB has sizes instead of values.
          items: {$ref: "#/components/schemas/ZnodeChange"}
        hidden: {type: integer, description: The number of further changes that the caller may not read.}
    ZnodeChange:
      type: object
      description: "`old` is null for a creation, and `new` for a deletion. Neither repeats the path."
      required: [path, old, new]
      properties:
        path: {type: string}
        old: {type: object, nullable: true, allOf: [{$ref: "#/components/schemas/ZnodeState"}]}
        new: {type: object, nullable: true, allOf: [{$ref: "#/components/schemas/ZnodeState"}]}
    WatchRecord:
      allOf:
        - {$ref: "#/components/schemas/ZnodeState"}
        - type: object
          required: [event]
          properties:
            event: {type: string, enum: [present, deleted, complete, heartbeat, error]}
            hidden: {type: integer, description: "In `complete`, the number of unreadable znodes, whose subtrees are skipped."}
            last: {type: boolean, description: True for the last event of a group.}
            zxid: {type: string, description: The zxid of the state at the end of a consistent group.}
            staleness_ms:
              type: integer
              format: int64
              description: >-
                In `heartbeat`, the maximum age of the state that the events so far describe. It is
                omitted until the server has confirmed the initial state with a quorum.
            status: {type: integer, description: "In `error`, the HTTP status."}
            error: {type: string, description: "In `error`, the reason."}
    Operation:
      type: object
      description: A field that does not apply to the operation, a duplicate field and null get status 400.
      required: [op, path]
      additionalProperties: false
      properties:
        op: {type: string, enum: [put, create, delete, check, get]}
        path: {type: string}
        value: {type: string, description: For put and create. The default is an empty value.}
        value_base64: {type: string, format: byte, description: Replaces `value` for binary data.}
        if_version: {type: integer, format: int32, minimum: 0, description: "For put, delete and check."}
        if_changed_zxid: {type: string, example: "0x1f", description: "For put, delete and check."}
        if_created_zxid: {type: string, example: "0x1f", description: "For put, delete and check."}
        if_missing: {type: boolean, description: For put and check. It excludes the other conditions.}
        missing_ok: {type: boolean, description: For delete.}
        ttl: {type: string, example: 30s, description: For put and create. An existing znode must already have a TTL.}
        sequential: {type: boolean, description: For create. The result has the path with its number.}
    FoundZnode:
      type: object
      required: [path, changed, children, size, tier]
      properties:
        path: {type: string}
        changed: {type: string, format: date-time}
        children: {type: integer, description: The number of children.}
        size: {type: integer}
        tier: {type: string}
    Lock:
      type: object
      required: [path, holders, holder_count, waiting, waiting_count]
      properties:
        path: {type: string}
        holders:
          type: array
          description: The first 100 holders.
          items: {$ref: "#/components/schemas/Claimant"}
        holder_count: {type: integer}
        waiting:
          type: array
          description: The first 100 waiters, in queue order.
          items: {$ref: "#/components/schemas/Claimant"}
        waiting_count: {type: integer}
    Claimant:
      type: object
      description: A client that holds or waits for a lock.
      required: [since, session, znode]
      properties:
        since: {type: string, format: date-time, description: When the client requested the lock.}
        session: {type: string}
        znode: {type: string}
        name: {type: string, description: The data of the client's znode.}
        member: {type: string, description: The member to which the client is connected.}
        client: {type: string, description: The client's address.}
        identity: {type: string, description: The client's first authenticated identity.}
        other_identities:
          type: array
          items: {type: string}
        tag: {type: string}
        agent: {type: string, description: The address of the client's agent.}
        agent_identity: {type: string}
        relay: {type: string, description: The address of that agent's relay.}
        reads: {type: boolean, description: True if the client shares the lock with other readers.}
        ending: {type: boolean, description: "True if an administrator has ended the session, whose lease has not yet run out."}
    Coverage:
      type: object
      description: The members whose clients a response describes.
      required: [scope, members, missing]
      properties:
        scope: {type: string, description: "`cluster`, or `local` if the response covers only this server."}
        members:
          type: array
          description: The members that responded.
          items: {type: string}
        missing:
          type: array
          items:
            type: object
            required: [member, reason, detail]
            properties:
              member: {type: string}
              reason: {type: string, example: timeout}
              detail: {type: string}
        note: {type: string, description: Explains the scope `local`.}
    ShardGroups:
      type: object
      required: [groups]
      properties:
        groups:
          type: array
          description: The paths of the groups with running instances, followed by the stopped ones.
          items: {type: string}
        stopped:
          type: array
          description: The groups without running instances.
          items: {type: string}
        health:
          type: array
          items:
            type: object
            required: [path, shards, served, failed]
            properties:
              path: {type: string}
              shards: {type: integer}
              served: {type: integer, description: The number of shards that have a ready primary.}
              failed: {type: integer, description: "The number of other shards, except those that an ordinary move explains."}
              underreplicated: {type: integer, description: "The number of shards that lack a secondary, except during an ordinary move."}
        hidden: {type: integer, description: The number of znodes that the caller may not read.}
        note: {type: string, description: Present if this server could not search every path.}
        stale: {type: boolean, description: True if the server has no quorum or lags.}
    ShardGroup:
      type: object
      required: [spec, instances, routes, moves]
      properties:
        spec:
          type: object
          required: [shards, secondaries]
          properties:
            shards: {type: integer}
            secondaries: {type: integer, description: The number of secondaries of each shard.}
        instances:
          type: array
          items:
            type: object
            required: [name, weight, state, primaries, secondaries]
            properties:
              name: {type: string}
              addr: {type: string}
              zone: {type: string}
              weight: {type: integer}
              state: {type: string, example: active}
              primaries: {type: integer}
              secondaries: {type: integer}
              max_copies: {type: integer}
        routes:
          type: array
          description: The owners of each shard.
          items:
            type: object
            required: [shard]
            properties:
              shard: {type: integer}
              primary: {$ref: "#/components/schemas/ShardEndpoint"}
              token: {type: string, description: "The primary's fencing token, in decimal."}
              secondaries:
                type: array
                items: {$ref: "#/components/schemas/ShardEndpoint"}
        moves:
          type: array
          items:
            type: object
            required: [shard, role, to, step, reason]
            properties:
              shard: {type: integer}
              role: {type: string, example: primary}
              from: {type: string}
              to: {type: string}
              step: {type: string, example: preparing}
              reason: {type: string, example: rebalance}
        errors:
          type: array
          description: Recent failures of the application's callbacks.
          items:
            type: object
            required: [shard, instance, callback, message]
            properties:
              shard: {type: integer}
              instance: {type: string}
              callback: {type: string}
              message: {type: string}
        shortages:
          type: array
          description: The copies that wait for capacity.
          items:
            type: object
            required: [shard, reason]
            properties:
              shard: {type: integer}
              reason: {type: string, example: unserved}
              from: {type: string}
        stale: {type: boolean, description: True if the server has no quorum or lags.}
    ShardEndpoint:
      type: object
      required: [name]
      properties:
        name: {type: string}
        addr: {type: string}
        zone: {type: string}
    Grant:
      type: object
      required: [handle, token, valid_ms]
      properties:
        handle: {type: string, description: An opaque secret that renews and releases the lock.}
        token: {type: integer, format: int64, description: "The fencing token, which increases with each holder."}
        valid_ms:
          type: integer
          format: int64
          description: For how many milliseconds the lock is held, from when the client sent the request.
    Holder:
      type: object
      required: [token, session]
      properties:
        value: {type: string, description: "The holder's value, if it is valid UTF-8."}
        value_base64: {type: string, format: byte, description: "The holder's value, if it is not valid UTF-8."}
        token: {type: integer, format: int64, description: The holder's fencing token.}
        session: {type: string, description: "The holder's session ID, in hexadecimal."}
    Written:
      type: object
      required: [path, version]
      properties:
        path: {type: string}
        version: {type: integer, format: int64, description: "The number of the new version, or -2 if it is unknown."}
    Version:
      type: object
      required: [version, time, who, size]
      properties:
        version: {type: integer, format: int64, description: "The version number, or -2 if it is unknown."}
        time: {type: string, format: date-time}
        who:
          type: array
          description: The identities of the writer.
          items: {type: string}
          example: ["digest:joe", "ip:10.0.0.7"]
        member: {type: string, description: The member that received the write.}
        message: {type: string}
        size: {type: integer, description: The size of the value in bytes.}
        deleted: {type: boolean, description: True if this version records the deletion of the znode.}
    Staged:
      type: object
      required: [name, state, why, stages, stage, while, paths, time, log]
      properties:
        name: {type: string}
        message: {type: string}
        by: {type: string, description: The user who started the rollout.}
        state: {type: string, enum: [gathering, running, paused, back]}
        why: {type: string, description: The reason why the rollout is in its current state.}
        stages:
          type: array
          description: The stages in rollout order. After the last stage, all hosts receive the release.
          items: {type: string}
        stage: {type: integer, description: "The index of the current stage, or -1 if no stage has started."}
        while:
          type: array
          description: Health conditions on application metrics. The release is rolled back if one fails.
          items: {type: string, example: errors<0.01}
        paths:
          type: array
          items: {type: string}
        time: {type: string, format: date-time, description: The time at which the rollout started.}
        log:
          type: array
          items:
            type: object
            required: [time, what]
            properties:
              time: {type: string, format: date-time}
              what: {type: string}
    Release:
      type: object
      required: [name, time, changes]
      properties:
        name: {type: string}
        message: {type: string}
        undid: {type: string, description: The name of the release that this release rolled back.}
        undone: {type: string, description: The name of the rollback that last reverted this release. It is omitted if a later rollback has restored the release.}
        time: {type: string, format: date-time}
        changes:
          type: array
          items:
            type: object
            required: [path, before, after]
            properties:
              path: {type: string}
              before: {type: integer, format: int64, description: "The version before the release, or -1 if there was none."}
              after: {type: integer, format: int64}
              created: {type: boolean}
              deleted: {type: boolean}
              forgets: {type: boolean, description: True if the path keeps no version history.}
