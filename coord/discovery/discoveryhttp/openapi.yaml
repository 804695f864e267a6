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
      summary: Remove an instance that was registered by PUT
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
      summary: Take an instance out of use, without its program
      description: >-
        It finishes the calls that it has, and gets no new ones, until somebody gives it back or its
        program ends.
      operationId: drainInstance
      parameters:
        - {name: why, in: query, description: "The reason, which others see.", schema: {type: string}}
      responses:
        "200": {$ref: "#/components/responses/Done"}
        "400": {$ref: "#/components/responses/Bad"}
        "404": {$ref: "#/components/responses/None"}
        "503": {$ref: "#/components/responses/Later"}
    delete:
      summary: Give an instance back that was taken out of use
      operationId: undrainInstance
      responses:
        "200": {$ref: "#/components/responses/Done"}
        "400": {$ref: "#/components/responses/Bad"}
        "404": {$ref: "#/components/responses/None"}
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
          description: Another one after each change.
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
    Ports:
      type: object
      description: Further ports of the same host, by name.
      additionalProperties: {type: integer, minimum: 1, maximum: 65535}
    Metadata:
      type: object
      additionalProperties: {type: string}
