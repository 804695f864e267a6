#!/usr/bin/env bash
# Usage: with-lock.sh 'http://localhost:8080/v1/locks/holder?path=/locks/job' COMMAND...
# Runs COMMAND while it holds a lock; see docs/http.md. It needs Linux, curl and jq.
# shellcheck disable=SC2329 # a trap calls release
url=$1 job=
shift
[[ $1 == -- ]] && shift
[[ $url =~ ^https?://.*\? && $1 ]] || { echo "usage: with-lock.sh URL COMMAND..." >&2; exit 1; }
headers=${STRATA_ADMIN_TOKEN:+Authorization: Bearer $STRATA_ADMIN_TOKEN}

# call METHOD TIMEOUT URL [CURL-FLAG...] sets body. It fails if a retry can help, or else exits.
call() {
  # setpriv stops curl if this script is killed, so that a waiting request leaves the queue.
  body=$(exec setpriv --pdeathsig TERM curl -sS -w '%{http_code}' -H @- -X "$1" -m "${@:2}" <<< "$headers") || return
  local status=${body: -3}
  body=${body%???}
  [[ $status == 20[04] ]] && return
  [[ $status == 409 ]] || echo "$1 $url: $status $body" >&2
  [[ $status =~ 409|429|5.. ]] && return 1
  exit $((status == 410 ? 76 : 1))
}

now_ms() { read -r uptime _ < /proc/uptime && echo $((10#${uptime/./}0)); }
seconds() { printf '%d.%03d' $(($1 / 1000)) $(($1 % 1000)); }

# renew sets deadline to the time until which the job may run, with half a second to kill it. It
# fails unless it finishes before the previous deadline.
renew() {
  local sent
  sent=$(now_ms)
  call PUT "$timeout" "$url" || return
  local next=$((sent + $(jq .valid_ms <<< "$body") - 500)) now
  now=$(now_ms)
  ((now < deadline && now < next)) && deadline=$next
}

# watchdog JOB DEADLINE kills the job at the last deadline that it reads, or at the end of its input.
watchdog() {
  local deadline=$2 left
  while left=$((deadline - $(now_ms))) && ((left > 0)) && read -rt "$(seconds "$left")" deadline; do :; done
  kill -KILL -- "-$1"
}

release() {
  { kill -KILL -- "-$job"; wait "$job"; } 2> /dev/null # the job and its children stop first
  (call DELETE "$timeout" "$url")                      # if this fails, the lock expires
}

lost() { echo "lost the lock: no renewal succeeded in time" >&2; exit 76; }

until call POST 40 "$url&ttl=10s&wait=30s" -d "$HOSTNAME"; do sleep 1; done
headers+=$'\n'"Strata-Handle: $(jq -r .handle <<< "$body")"
token=$(jq .token <<< "$body")
validity=$(jq .valid_ms <<< "$body")
timeout=$(seconds $((validity / 3))) # leaves time to retry at another server
trap release EXIT

# The wait may have used up the validity. Failed renewals can prolong the lock, so give up in time.
deadline=$(($(now_ms) + validity))
until renew; do
  (($(now_ms) < deadline)) || lost
  sleep 0.1
done

trap 'kill -TERM -- "-$job"' INT TERM HUP # renewals continue while the job shuts down
STRATA_LOCK_TOKEN=$token setsid "$@" <&0 &
job=$!
# The watchdog has its own session, so that it works even if this script is stuck or killed.
exec 3> >(setsid bash -c "$(declare -f now_ms seconds watchdog); watchdog $job $deadline" 2> /dev/null)
trap '' PIPE
pause=1
while sleep "$pause"; kill -0 "$job" 2> /dev/null; do
  if renew; then pause=1; echo "$deadline" >&3; else pause=0.1; fi
done
wait "$job"
status=$?
((status == 137 && $(now_ms) >= deadline)) && lost
exit "$status"
