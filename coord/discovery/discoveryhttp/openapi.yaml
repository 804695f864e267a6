openapi: 3.0.3
info:
  title: Strata services
  description: >-
    Who offers a service, and how to register. The admin listener of every member and agent answers
    this. An answer other than 2xx has a line for people as its text. 429 means that a limit holds the
    caller back: Retry-After says for how many seconds.
  version: "1"
paths:
  /v1/services:
    get:
      summary: The names of all services
      operationId: listServices
      parameters:
        - name: like
          in: query
          description: Only those whose name has this text.
          schema: {type: string}
        - name: counts
          in: query
          description: Also tell how they are, of the first 500.
          schema: {type: boolean}
      responses:
        "200":
          description: The names, sorted. A service may have no instances now.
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
                        ready: {type: integer, description: Those that get calls.}
                        rule: {type: string, description: As in Service.}
                        index: {type: integer, format: int64, description: As in Service.}
                        error: {type: string, description: Why it could not be read.}
        "503": {$ref: "#/components/responses/Later"}
  /v1/services/{service}:
    parameters:
      - {$ref: "#/components/parameters/service"}
    get:
      summary: The instances of a service
      description: >-
        With index, the answer comes when the service has another index than that, or at the end of
        the wait. With the header "Accept: text/event-stream" it is a stream of server-sent events,
        each with a Service: first as a whole, then what has changed.
      operationId: getService
      parameters:
        - name: index
          in: query
          description: The index of the last answer.
          schema: {type: integer, format: int64, minimum: 0}
        - name: wait
          in: query
          description: For how long to wait for another index, with its unit; at most 10m.
          schema: {type: string, default: 30s}
          example: 1m
      responses:
        "200":
          description: The service. One that nobody has registered has no instances.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Service"}
            text/event-stream:
              schema: {type: string}
        "400": {$ref: "#/components/responses/Bad"}
        "503": {$ref: "#/components/responses/Later"}
    delete:
      summary: Remove a dead service
      description: >-
        Callers drop its retained instances, and its znode, policy and drains are deleted. Requires
        the role change.
      operationId: removeService
      responses:
        "204": {description: The service was removed.}
        "400": {$ref: "#/components/responses/Bad"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "404":
          description: The service does not exist.
          content: {text/plain: {schema: {type: string}}}
        "409":
          description: The service has registered instances or nested services.
          content: {text/plain: {schema: {type: string}}}
        "503": {$ref: "#/components/responses/Later"}
  /v1/services/{service}/{id}:
    parameters:
      - {$ref: "#/components/parameters/service"}
      - name: id
        in: path
        required: true
        description: The instance's id, unique in the service. Its address is a good one.
        schema: {type: string, maxLength: 255}
        example: 10.0.0.5:9090
    get:
      summary: One instance
      operationId: getInstance
      responses:
        "200":
          description: The instance.
          content:
            application/json:
              schema: {$ref: "#/components/schemas/Instance"}
        "400": {$ref: "#/components/responses/Bad"}
        "404": {$ref: "#/components/responses/None"}
        "503": {$ref: "#/components/responses/Later"}
    put:
      summary: Register an instance, change it or renew it
      description: >-
        It stays registered for its ttl. The same request again renews it: send it three times within
        each ttl, to any member or agent.
      operationId: putInstance
      requestBody:
        description: May be left out if the id is the address.
        content:
          application/json:
            schema: {$ref: "#/components/schemas/Registration"}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        "201": {$ref: "#/components/responses/Done"}
        "204": {description: "It is renewed, and nothing has changed."}
        "400": {$ref: "#/components/responses/Bad"}
        "409": {$ref: "#/components/responses/Taken"}
        "413": {$ref: "#/components/responses/Large"}
        "503": {$ref: "#/components/responses/Later"}
    delete:
      summary: Remove an instance that was registered by PUT, or a dead one that is retained
      operationId: deleteInstance
      responses:
        "204": {description: It is removed.}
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
        The instance finishes its current calls and receives no new ones until the drain is lifted,
        even if it registers again. Requires the role change.
      operationId: drainInstance
      parameters:
        - {name: why, in: query, description: "The reason, which any client can read.", schema: {type: string}}
        - {name: force, in: query, description: Drain the ID even if it is not registered., schema: {type: boolean}}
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
        The instance returns to its own state. It need not be registered. Requires the role change.
      operationId: undrainInstance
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
      summary: The policy and the drains of a service
      operationId: getSettings
      responses:
        "200":
          description: The settings. An unknown service has the defaults.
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
      summary: Set the policy of a service
      description: The service need not exist. Requires a quorum and the role change.
      operationId: setPolicy
      parameters:
        - {name: policy, in: query, required: true, schema: {$ref: "#/components/schemas/Policy"}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        "400": {$ref: "#/components/responses/Bad"}
        "403": {$ref: "#/components/responses/Forbidden"}
        "409": {$ref: "#/components/responses/Unsupported"}
        "413": {$ref: "#/components/responses/SettingsFull"}
        "503": {$ref: "#/components/responses/Later"}
  /v1/http_sd:
    get:
      summary: Targets for Prometheus
      description: The url of an http_sd_config.
      operationId: listTargets
      parameters:
        - name: service
          in: query
          description: Only those of this service. It may be given several times.
          schema:
            type: array
            items: {type: string}
        - name: port
          in: query
          description: The name of the port to scrape. Instances without it are left out.
          schema: {type: string}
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
        "503": {$ref: "#/components/responses/Later"}
  /v1/openapi.yaml:
    get:
      summary: This description
      operationId: describe
      responses:
        "200":
          description: OpenAPI 3.
          content:
            application/yaml:
              schema: {type: object}
components:
  parameters:
    service:
      name: service
      in: path
      required: true
      description: The name of the service. A slash in it is written as %2F.
      schema: {type: string, maxLength: 255}
      example: api
  responses:
    Done:
      description: It is registered, or has changed.
      content: {text/plain: {schema: {type: string}}}
    Marked:
      description: The drain was set or lifted.
      headers:
        Strata-Durable:
          description: >-
            False if only the instance's data was changed, for example without a quorum. A restart
            or health change of the instance can then revert the change. The text gives the cause.
          schema: {type: boolean}
      content: {text/plain: {schema: {type: string}}}
    Unsupported:
      description: The cluster is below feature level 2 and cannot store service settings.
      content: {text/plain: {schema: {type: string}}}
    SettingsFull:
      description: The settings of the service would exceed 256 KiB. Lift unused drains.
      content: {text/plain: {schema: {type: string}}}
    Forbidden:
      description: The user's role or the service's ACL denies the request.
      content: {text/plain: {schema: {type: string}}}
    Bad:
      description: The request can't be served, whoever is asked. The text says what to change.
      content: {text/plain: {schema: {type: string}}}
    None:
      description: There is no such instance.
      content: {text/plain: {schema: {type: string}}}
    Taken:
      description: Somebody else has registered the instance. The text says who.
      content: {text/plain: {schema: {type: string}}}
    Large:
      description: The body is too long.
      content: {text/plain: {schema: {type: string}}}
    Later:
      description: The cluster can't be reached, or too much is going on here. Try again later or elsewhere.
      content: {text/plain: {schema: {type: string}}}
  schemas:
    Service:
      type: object
      required: [service, index, rule]
      additionalProperties: false
      properties:
        service: {type: string}
        index:
          type: integer
          format: int64
          description: A hash of the content, the same at every member and agent. Compare it only for equality.
        rule:
          type: string
          enum: [live, kept-lost, kept-cut]
          description: >-
            live: what is registered. kept-lost: most instances have vanished at once, and stay.
            kept-cut: the cluster can't be reached, and this is what was last known.
        rule_since: {type: string, format: date-time}
        rule_why: {type: string}
        instances:
          type: array
          description: All instances. If it is missing, changed and removed say what is new.
          items: {$ref: "#/components/schemas/Instance"}
        changed:
          type: array
          items: {$ref: "#/components/schemas/Instance"}
        removed:
          type: array
          description: Ids.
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
        ready: {type: boolean, description: "It gets calls. If nobody is ready, try any."}
        since: {type: string, format: date-time, description: When the state began.}
        by: {type: string, description: Who says so. Missing if it is the instance's program.}
        why: {type: string}
        ports: {$ref: "#/components/schemas/Ports"}
        metadata: {$ref: "#/components/schemas/Metadata"}
        weight: {type: number}
        zone: {type: string}
        version: {type: string}
        load: {type: number}
        retained: {type: boolean, description: "The registration is lost, and mass-loss protection keeps the instance."}
        ttl: {type: string, description: Within which its program renews it.}
    Registration:
      type: object
      properties:
        address: {type: string, description: "HOST:PORT; by default the id."}
        ttl: {type: string, default: 30s, description: From 1s to 24h.}
        state:
          type: string
          default: passing
          enum: [passing, warning, starting, draining, critical]
        why: {type: string, description: "The reason of the state, for people."}
        ports: {$ref: "#/components/schemas/Ports"}
        metadata: {$ref: "#/components/schemas/Metadata"}
        weight: {type: number, default: 1, minimum: 0.001, maximum: 1000}
        zone: {type: string}
        version: {type: string}
        load: {type: number, minimum: 0, description: "0 is idle, 1 as much as it can take."}
    Policy:
      type: string
      enum: [fail-open, fail-closed]
      description: >-
        fail-open: callers keep the last known instances after a mass loss or during a partition.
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
    Ports:
      type: object
      description: Further ports of the same host, by name.
      additionalProperties: {type: integer, minimum: 1, maximum: 65535}
    Metadata:
      type: object
      additionalProperties: {type: string}
