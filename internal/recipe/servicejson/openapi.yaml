openapi: 3.0.3
info:
  title: Strata services
  description: >-
    Look up, watch and register service instances. Every member and agent serves this API on its
    admin listener. Error responses contain one line of plain text. Status 429 means that the client
    exceeded a rate limit, and Retry-After gives the delay in seconds. Removing a service, setting
    its policy, and draining an instance or lifting its drain require an admin user with the
    `change` role. Writes refuse `dry`, `dry-run`, `seen` and If-Match with status 400.
  version: "1"
paths:
  /v1/services:
    get:
      summary: List services
      operationId: listServices
      parameters:
        - name: below
          in: query
          description: >-
            Return only the services at or below this path, which may be relative to /services. The
            caller needs no permission above it.
          schema: {type: string}
          example: /services/red
        - name: like
          in: query
          description: Return only the services whose names contain this text.
          schema: {type: string}
        - name: counts
          in: query
          description: Include instance counts for the first 500 services.
          schema: {type: boolean}
      responses:
        "200":
          description: The sorted service names. The list may include services without instances.
          content:
            application/json:
              schema:
                type: object
                required: [services]
                properties:
                  services:
                    type: array
                    items: {type: string}
                  hidden: {type: integer, description: The number of services whose instances are hidden by ACLs.}
                  counts:
                    type: array
                    items:
                      type: object
                      required: [service, instances, ready, rule, index]
                      properties:
                        service: {type: string}
                        instances: {type: integer}
                        ready: {type: integer, description: "The number of passing or warning instances. It excludes unreachable ones, even if callers use them as a last resort."}
                        rule: {type: string, description: See the rule property of the Service schema.}
                        withheld: {type: boolean, description: "See the withheld property of the Service schema. If it is true, instances and ready are 0."}
                        index: {type: integer, format: int64, description: See the index property of the Service schema.}
                        error: {type: string, description: The error if the service could not be read.}
        "400": {$ref: "#/components/responses/Bad"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "503": {$ref: "#/components/responses/Later"}
  /v1/services/{service}:
    parameters:
      - {$ref: "#/components/parameters/service"}
    get:
      summary: Get or watch the instances of a service
      description: >-
        With the index parameter, the request is a long poll: it returns when the service's index
        differs from the given one, or when the wait expires. With the header
        "Accept: text/event-stream", the response is a stream of server-sent events. The first event
        contains the complete service, and later events contain the changes.
      operationId: getService
      parameters:
        - name: meta
          in: query
          description: >-
            Selects the instances whose metadata has this value, as KEY=VALUE. The keys version and
            zone select by those fields. Repeat the parameter to require several values, with at
            most 16 keys and 1024 bytes of keys and values. An empty key or value, or a repeated
            key, gets status 400. The index and the events then cover only the selection.
          schema: {type: array, maxItems: 16, items: {type: string}}
          example: [version=2]
        - name: index
          in: query
          description: >-
            The index field of the previous response, which is a hash of the service. The request
            waits until the index changes.
          schema: {type: integer, format: int64, minimum: 0}
        - name: wait
          in: query
          description: >-
            How long to wait for a change, as a duration with a unit. It requires the index
            parameter. The default is 30s, and the maximum is 10m.
          schema: {type: string} # generated clients would send a default even without an index
          example: 1m
      responses:
        "200":
          description: The service. An unknown service is returned with no instances.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Service"}
            text/event-stream:
              schema: {type: string}
        "400": {$ref: "#/components/responses/Bad"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "503": {$ref: "#/components/responses/Later"}
    delete:
      summary: Remove a service that has no registered instances
      description: >-
        When the sessions of a service's last ready instances expire, callers keep using those
        instances as a last resort. This request makes callers drop them. It
        also deletes the service's znode, its fail-open or fail-closed policy, and the records of
        its drained instances.
      operationId: removeService
      responses:
        "204": {description: The service was removed.}
        "400": {$ref: "#/components/responses/Bad"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404":
          description: The service does not exist.
          content: {text/plain: {schema: {type: string}}}
        "409":
          description: >-
            The service still has registered instances, or another service is nested below it, as
            team/api is below team.
          content: {text/plain: {schema: {type: string}}}
        "503": {$ref: "#/components/responses/Later"}
  /v1/services/{service}/{id}:
    parameters:
      - {$ref: "#/components/parameters/service"}
      - name: id
        in: path
        required: true
        description: The instance ID, which is unique within the service. The instance's address is a good choice.
        schema: {type: string, maxLength: 255}
        example: 10.0.0.5:9090
    get:
      summary: Get an instance
      operationId: getInstance
      responses:
        "200":
          description: The instance.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Instance"}
        "400": {$ref: "#/components/responses/Bad"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/None"}
        "503": {$ref: "#/components/responses/Later"}
    put:
      summary: Register, update or renew an instance
      description: >-
        The registration expires after its TTL. To renew it, repeat the request about three times
        per TTL, at any member or agent.
      operationId: putInstance
      requestBody:
        description: The registration as JSON. It may be omitted if the instance ID is the address.
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Registration"}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        "201": {$ref: "#/components/responses/Done"}
        "204": {description: "The registration was renewed without changes."}
        "400": {$ref: "#/components/responses/Bad"}
        "409": {$ref: "#/components/responses/Taken"}
        "413": {$ref: "#/components/responses/Large"}
        "503": {$ref: "#/components/responses/Later"}
    delete:
      summary: Deregister an instance that was registered over HTTP, or remove a dead instance
      description: >-
        A dead instance has lost its registration, but callers still use it as a last resort.
      operationId: deleteInstance
      responses:
        "204": {description: The instance was removed.}
        "400": {$ref: "#/components/responses/Bad"}
        "404": {$ref: "#/components/responses/None"}
        "409": {$ref: "#/components/responses/Taken"}
        "503": {$ref: "#/components/responses/Later"}
  /v1/services/{service}/{id}/drain:
    parameters:
      - {$ref: "#/components/parameters/service"}
      - name: id
        in: path
        required: true
        schema: {type: string, maxLength: 255}
    put:
      summary: Drain an instance
      description: >-
        The instance finishes its current calls and receives no new ones, even if it registers
        again, until a DELETE request to the same path lifts the drain. A drain that is not forced
        also ends after the instance has been unregistered for an hour. If the service's stored
        drains are full, the oldest drains of unregistered instances are dropped, except forced
        ones.
      operationId: drainInstance
      parameters:
        - {name: why, in: query, description: "The reason for the drain, which any client can read.", schema: {type: string}}
        - {name: force, in: query, description: "Drain the ID even if it is not registered, and keep the drain until it is lifted.", schema: {type: boolean}}
      responses:
        "200": {$ref: "#/components/responses/Marked"}
        "400": {$ref: "#/components/responses/Bad"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/None"}
        "409": {$ref: "#/components/responses/Unsupported"}
        "413": {$ref: "#/components/responses/SettingsFull"}
        "503": {$ref: "#/components/responses/Later"}
    delete:
      summary: Lift a drain
      description: >-
        The drained instance receives calls again, provided that it is registered and healthy. You
        can also lift the drain of an instance that is not currently registered.
      operationId: undrainInstance
      parameters:
        - {name: why, in: query, description: "The reason, for the audit log.", schema: {type: string}}
      responses:
        "200": {$ref: "#/components/responses/Marked"}
        "400": {$ref: "#/components/responses/Bad"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404": {$ref: "#/components/responses/None"}
        "503": {$ref: "#/components/responses/Later"}
  /v1/services/{service}/-/settings:
    parameters:
      - {$ref: "#/components/parameters/service"}
    get:
      summary: Get the failure policy and the drained instances of a service
      description: >-
        The failure policy, fail-open or fail-closed, decides whether callers keep using instances
        that may be stale. A drained instance is one that an operator has stopped from receiving new
        calls.
      operationId: getSettings
      responses:
        "200":
          description: >-
            The service's failure policy and drained instances. An unknown service has the policy
            fail-open and no drained instances.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Settings"}
        "400": {$ref: "#/components/responses/Bad"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "503": {$ref: "#/components/responses/Later"}
  /v1/services/{service}/-/policy:
    parameters:
      - {$ref: "#/components/parameters/service"}
    put:
      summary: Set the failure policy of a service
      description: >-
        The policy decides whether callers keep using instances that may be stale. The service need
        not exist yet, but the cluster must have a quorum.
      operationId: setPolicy
      parameters:
        - name: policy
          in: query
          required: true
          description: >-
            With fail-open, the default policy, callers keep using the last known instances when
            all of their sessions expire or the cluster is unreachable. With fail-closed,
            callers get no instance rather than one that may be stale.
          schema: {$ref: "#/components/schemas/Policy"}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        "400": {$ref: "#/components/responses/Bad"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "409": {$ref: "#/components/responses/Unsupported"}
        "413": {$ref: "#/components/responses/SettingsFull"}
        "503": {$ref: "#/components/responses/Later"}
  /v1/http_sd:
    get:
      summary: List instances as Prometheus scrape targets
      description: Use this endpoint as the url of an http_sd_config.
      operationId: listTargets
      parameters:
        - name: service
          in: query
          description: Return only the instances of this service. The parameter may be repeated.
          schema:
            type: array
            items: {type: string}
        - name: below
          in: query
          description: >-
            Return only the instances of the services at or below this path, which may be relative to /services. The
            caller needs no permission above it. It cannot be combined with service.
          schema: {type: string}
          example: /services/red
        - name: port
          in: query
          description: The name of the port to scrape. Instances without it are omitted.
          schema: {type: string}
        - name: meta
          in: query
          description: >-
            Selects the instances whose metadata has this value, as KEY=VALUE, with the same rules
            as the lookup of a service.
          schema: {type: array, maxItems: 16, items: {type: string}}
          example: [version=2]
      responses:
        "200":
          description: A target group for each instance.
          headers:
            Strata-Hidden:
              description: The number of services hidden by ACLs.
              schema: {type: integer}
          content:
            application/json:
              schema:
                type: array
                items:
                  type: object
                  required: [targets, labels]
                  properties:
                    targets:
                      type: array
                      items: {type: string}
                    labels:
                      type: object
                      additionalProperties: {type: string}
        "400": {$ref: "#/components/responses/Bad"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "503": {$ref: "#/components/responses/Later"}
  /v1/openapi.yaml:
    get:
      summary: Get the OpenAPI specification of the endpoints that applications use
      operationId: describe
      responses:
        "200":
          # No content is listed, because generators warn about application/yaml.
          description: The OpenAPI 3 document, in YAML.
        "400": {$ref: "#/components/responses/Bad"}
components:
  parameters:
    service:
      name: service
      in: path
      required: true
      description: The name of the service. Encode slashes as %2F.
      schema: {type: string, maxLength: 255}
      example: api
  responses:
    Done:
      description: The change was applied.
      content: {text/plain: {schema: {type: string}}}
    Marked:
      description: The instance was drained (by PUT), or its drain was lifted (by DELETE).
      headers:
        Strata-Durable:
          description: >-
            False if only the instance's data was changed, for example without a quorum. A restart
            or health change of the instance can then revert the change. The text gives the cause.
          schema: {type: boolean}
      content: {text/plain: {schema: {type: string}}}
    Unsupported:
      description: >-
        The tier of /zookeeper/strata cannot store drains and failure policies, because it lacks
        conditional writes or transactions.
      content: {text/plain: {schema: {type: string}}}
    SettingsFull:
      description: >-
        The service's stored drains and policy would exceed 256 KiB, so nothing was changed. The text
        gives the cause. To free space, lift obsolete drains with
        DELETE /v1/services/{service}/{id}/drain.
      content: {text/plain: {schema: {type: string}}}
    Forbidden:
      description: The user's role or the service's ACL denies the request.
      content: {text/plain: {schema: {type: string}}}
    Bad:
      description: The request is invalid, and retrying will not help. The body explains the error.
      content: {text/plain: {schema: {type: string}}}
    None:
      description: The instance does not exist.
      content: {text/plain: {schema: {type: string}}}
    Taken:
      description: Another client has registered this instance ID. The body describes the conflict.
      content: {text/plain: {schema: {type: string}}}
    Large:
      description: The request body exceeds 64 KiB.
      content: {text/plain: {schema: {type: string}}}
    Later:
      description: >-
        The cluster is unreachable or the server is overloaded. Retry later or at another server.
        The response has no Retry-After if the outcome of a write is unknown.
      content: {text/plain: {schema: {type: string}}}
  schemas:
    Service:
      type: object
      required: [service, index, rule]
      additionalProperties: false
      properties:
        service: {type: string}
        meta:
          type: object
          description: The selection that the meta parameters requested.
          additionalProperties: {type: string}
        index:
          type: integer
          format: int64
          description: A hash of the content, the same at every member and agent. Compare it only for equality.
        rule:
          type: string
          enum: [live, kept-lost, kept-cut]
          description: >-
            live: the instances are the registered ones. kept-lost: the last ready instances are
            unreachable, and serve as a last resort. kept-cut: the cluster is unreachable, and
            these are the last known instances.
        rule_since: {type: string, format: date-time}
        rule_why: {type: string}
        withheld:
          type: boolean
          description: >-
            True if no instances are listed because the service's policy is fail-closed and the rule
            is kept-cut. Instances may still be registered.
        instances:
          type: array
          description: All instances. Omitted in an incremental update, which uses changed and removed instead.
          items: {$ref: "#/components/schemas/Instance"}
        changed:
          type: array
          items: {$ref: "#/components/schemas/Instance"}
        removed:
          type: array
          description: The IDs of the removed instances.
          items: {type: string}
    Instance:
      type: object
      required: [id, address, state, ready, weight]
      additionalProperties: false
      properties:
        id: {type: string}
        address: {type: string, description: "HOST:PORT"}
        state:
          type: string
          enum: [passing, warning, starting, draining, critical, unreachable]
        ready: {type: boolean, description: "True if callers should use the instance. If no instance is ready, try any."}
        since: {type: string, format: date-time, description: The time at which the instance entered its state.}
        by: {type: string, description: The operator or observer that set the state. Omitted if the instance set it itself.}
        why: {type: string}
        ports: {$ref: "#/components/schemas/Ports"}
        metadata: {$ref: "#/components/schemas/Metadata"}
        weight: {type: number}
        zone: {type: string}
        version: {type: string}
        load: {type: number}
        retained: {type: boolean, description: "The registration is lost, and the instance is a last resort."}
        ttl: {type: string, description: The time within which the client must renew the registration.}
    Registration:
      type: object
      properties:
        address: {type: string, description: "The address as HOST:PORT. The default is the instance ID."}
        ttl: {type: string, default: 30s, description: The time after which the registration expires unless it is renewed. The range is 1s to 24h.}
        state:
          type: string
          default: passing
          enum: [passing, warning, starting, draining, critical]
        why: {type: string, description: "A human-readable reason for the state."}
        ports: {$ref: "#/components/schemas/Ports"}
        metadata: {$ref: "#/components/schemas/Metadata"}
        weight: {type: number, default: 1, minimum: 0.001, maximum: 1000}
        zone: {type: string}
        version: {type: string}
        load: {type: number, minimum: 0, description: "The utilization of the instance: 0 is idle, and 1 is full capacity."}
    Policy:
      type: string
      enum: [fail-open, fail-closed]
      description: >-
        fail-open: callers keep the last known instances if all expire or during a partition.
        fail-closed: callers get no instance rather than a stale one.
    Settings:
      type: object
      required: [service, policy, drains]
      additionalProperties: false
      properties:
        service: {type: string}
        policy: {$ref: "#/components/schemas/Policy"}
        drains:
          type: array
          items:
            type: object
            required: [id, since]
            additionalProperties: false
            properties:
              id:
                type: string
                description: >-
                  The instance's ID, or a hash if the instance is not registered and the service is
                  not world-readable. Either lifts the drain.
              since: {type: string, format: date-time}
              by: {type: string}
              why: {type: string}
              forced: {type: boolean, description: "True if the drain lasts until it is lifted."}
    Ports:
      type: object
      description: Additional named ports on the same host.
      additionalProperties: {type: integer, minimum: 1, maximum: 65535}
    Metadata:
      type: object
      additionalProperties: {type: string}
