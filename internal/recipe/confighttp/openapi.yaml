openapi: 3.0.3
info:
  title: Strata configuration
  description: >-
    Read, write and roll back versioned configuration values and releases. Every member and agent
    serves this API on its admin listener. Error responses contain one line of plain text. Status 429
    means that the client exceeded a rate limit, and Retry-After gives the delay in seconds.
    Configuration data can be secret, so GET requests require an admin user with the role `app`,
    `write`, `backup` or `change`. Writing or rolling back a value requires the role `write` or
    `change`, and changing a release requires `change`. A write that does not list
    `dry`, `dry-run`, `seen` or If-Match refuses it with status 400.
  version: "1"
paths:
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
        With the index parameter, the request is a long poll: it returns the current version when
        the value is changed, deleted or recreated, or when the wait expires. It can skip
        intermediate versions. The caller's permissions are checked again before the response.
        While no quorum is reachable, a request without the version parameter returns the value
        that the server has, with the field staleness_ms. If the server cannot read the value's
        history, the version is -2, the author is omitted, and a deleted value has status 404.
      operationId: getValue
      parameters:
        - name: version
          in: query
          description: The version number. The default is the current version.
          schema: {type: integer, format: int64, minimum: 0}
        - name: index
          in: query
          description: >-
            The index field of the previous response. The request waits until the index changes.
            Pass 0 at first and after status 404, which waits only while the path has no version.
            It cannot be combined with the version parameter.
          schema: {type: integer, format: int64, minimum: 0}
        - {$ref: "#/components/parameters/wait"}
      responses:
        "200":
          description: >-
            The version's metadata and data. If the read of a large value fails after the response has started,
            the body is shorter than its Content-Length.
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
                          Present only if the value was read without a quorum. The response reflects
                          every write that was committed more than this many milliseconds earlier.
                      value: {type: string, description: The data as text. Omitted if this version is a deletion or is not UTF-8.}
                      value_base64: {type: string, description: The data in Base64 if it is not valid UTF-8.}
        default: {$ref: "#/components/responses/Error"}
    put:
      summary: Create or update a value
      operationId: putValue
      parameters:
        - {$ref: "#/components/parameters/message"}
        - {$ref: "#/components/parameters/seen"}
        - name: changed_zxid
          in: query
          description: >-
            Makes the write conditional. Pass the `changed_zxid` from GET /v1/tree. If the znode has
            been changed, deleted or recreated since, nothing is written and the status is 409. Use
            it for a path without a version history, where a recreated znode reuses its versions.
          schema: {type: string}
          example: "0x1f"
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
        description: The raw value, up to 64 MiB.
        content: {"*/*": {schema: {type: string, format: binary}}}
      responses:
        "200": {$ref: "#/components/responses/Written"}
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
        single value. While no quorum is reachable, the response has the field staleness_ms. An
        offline agent responds from one cached subtree that contains the prefix, or with status 503.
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
            written, or the list changes. Pass 0 at first and after status 404, which waits only
            while the prefix does not exist.
          schema: {type: integer, format: int64, minimum: 0}
        - {$ref: "#/components/parameters/wait"}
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
        "200": {$ref: "#/components/responses/Written"}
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
        without changing anything if any of the values was modified after the release. If the
        release is being rolled out in stages and has reached only some hosts, the rollout stops and
        those hosts return to the previous values.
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
      summary: Get the OpenAPI specification of the configuration API
      operationId: describe
      responses:
        "200":
          description: >-
            The specification in OpenAPI 3 format.
          content: {application/yaml: {schema: {type: object}}}
components:
  parameters:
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
      description: How long to wait for a change, as a duration with a unit. The maximum is 10m.
      schema: {type: string, default: 30s}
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
    ifMatch:
      name: If-Match
      in: header
      description: >-
        Makes the write conditional. Pass the ETag of GET /v1/tree/value, which is the number for
        `seen` in double quotes, or `*` to require that the znode exists. If the condition does not
        hold, nothing is written and the status is 412. The ETag of an unknown version, `"-2"`,
        satisfies neither this header nor If-None-Match.
      schema: {type: string}
      example: '"3"'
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
    Written:
      description: The value was written.
      content:
        application/json:
          schema:
            type: object
            required: [path, version]
            properties:
              path: {type: string}
              version: {type: integer, format: int64, description: "The number of the new version, or -2 if it is unknown."}
    Error:
      description: >-
        The body explains the error. 400: the request is invalid. 403: permission
        was denied. 404: the znode, version or release does not exist. 409: the value was modified
        concurrently, its route keeps no version history or does not support the request, or the
        rollout's state does not allow the request. 412: If-Match or If-None-Match does not
        hold. 413: the data exceeds a size limit. 422: a validation rule rejected the value. 503: the cluster is unavailable, or the
        server is stopping or has too many long polls.
      content: {text/plain: {schema: {type: string}}}
  schemas:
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
        undone: {type: string, description: The name of the latest release that rolled this release back.}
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
