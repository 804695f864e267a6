openapi: 3.0.3
info:
  title: Strata locks
  description: >-
    Acquire, renew, release and inspect exclusive locks. Every member and agent serves this API on
    its admin listener. Work only until `valid_ms` after you sent the last request that returned
    status 200. Stop immediately on status 410, and before DELETE.
  version: "1"
paths:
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
        default: {$ref: "#/components/responses/Error"}
    post:
      summary: Acquire a lock
      description: >-
        The caller holds the lock until `valid_ms` after it sent the request, so renew after a wait.
        A request that may wait counts as a long poll.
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
        content: {"*/*": {schema: {type: string, format: binary}}}
      responses:
        "200": {$ref: "#/components/responses/Grant"}
        "409":
          description: The lock is still held after `wait`, and the request has left the queue.
          content: {text/plain: {schema: {type: string}}}
        default: {$ref: "#/components/responses/Error"}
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
        default: {$ref: "#/components/responses/Error"}
    delete:
      summary: Release a lock
      operationId: release
      parameters:
        - {$ref: "#/components/parameters/handle"}
      responses:
        "204": {description: "The lock is released, or was already lost."}
        default: {$ref: "#/components/responses/Error"}
  /v1/locks/openapi.yaml:
    get:
      summary: Get the OpenAPI specification of the lock API
      operationId: describe
      responses:
        "200":
          description: The specification in OpenAPI 3 format.
          content: {application/yaml: {schema: {type: object}}}
components:
  parameters:
    handle:
      name: Strata-Handle
      in: header
      required: true
      description: The `handle` that POST returned for this path.
      schema: {type: string}
  responses:
    Grant:
      description: The caller holds the lock. The body has a secret `handle`, the fencing `token` and `valid_ms`.
      content:
        application/json:
          schema: {$ref: "#/components/schemas/Grant"}
    Error:
      description: >-
        The body explains the error. 400: the request is invalid, or the route does not support
        locks. 403: permission was denied. 413: the value exceeds its limit. 429: a GET or POST
        exceeded a rate limit. 503: retry at any server. That status neither extends nor ends the
        validity of a lock.
      content: {text/plain: {schema: {type: string}}}
  schemas:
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
