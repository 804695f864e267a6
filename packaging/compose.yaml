# Three members on one host, for a trial. Build the image as docs/deployment.md describes, then run:
#
#   docker compose -f packaging/compose.yaml up --wait
#
# The members have no cluster key and trust every container on their network. Do not use this file
# in production.
name: strata

x-member: &member
  image: strata
  pull_policy: never
  restart: on-failure
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

services:
  one:
    <<: *member
    command: >-
      serve --name one --bind one:7400 --join one:7400,two:7400,three:7400 --bootstrap-expect 3
      --insecure-members --trust-loopback=false --zk-listen 0.0.0.0:2181 --zk-advertise 127.0.0.1:2181
      --admin-listen 0.0.0.0:8080
    environment: {STRATA_MEMBERS: "one:7400"}
    ports: ["127.0.0.1:2181:2181", "127.0.0.1:8081:8080"]
    volumes: ["one:/data"]
  two:
    <<: *member
    command: >-
      serve --name two --bind two:7400 --join one:7400,two:7400,three:7400 --bootstrap-expect 3
      --insecure-members --trust-loopback=false --zk-listen 0.0.0.0:2181 --zk-advertise 127.0.0.1:2182
      --admin-listen 0.0.0.0:8080
    environment: {STRATA_MEMBERS: "two:7400"}
    ports: ["127.0.0.1:2182:2181", "127.0.0.1:8082:8080"]
    volumes: ["two:/data"]
  three:
    <<: *member
    command: >-
      serve --name three --bind three:7400 --join one:7400,two:7400,three:7400 --bootstrap-expect 3
      --insecure-members --trust-loopback=false --zk-listen 0.0.0.0:2181 --zk-advertise 127.0.0.1:2183
      --admin-listen 0.0.0.0:8080
    environment: {STRATA_MEMBERS: "three:7400"}
    ports: ["127.0.0.1:2183:2181", "127.0.0.1:8083:8080"]
    volumes: ["three:/data"]

volumes: {one: {}, two: {}, three: {}}
