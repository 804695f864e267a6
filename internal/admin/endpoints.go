package admin

import (
	"net/http"

	"github.com/strata-coord/strata/internal/admin/openapi"
	"github.com/strata-coord/strata/internal/recipe/confighttp"
	"github.com/strata-coord/strata/internal/recipe/servicejson"
)

// section is a group of rows, under its heading in the index and in the reference.
type section struct {
	title string
	rows  []row
}

// table returns the endpoints of the admin API. The columns are those of [row]:
//
//	pattern, privilege, kind, rate class, audit level, handler,
//		input, description
//
// After a change, regenerate the reference:
//
//	go test ./internal/admin -run TestHTTPReference -update
func (h *handler) table() []section {
	c, config := &h.cfg, h.cfg.Configuration.Endpoint
	specification := openapi.Handler()
	return []section{
		{"Console, probes and metrics", []row{
			{"GET /{$}", viewRoot, probe, operator, unaudited, h.root,
				anyInput, "Serves the console to browsers. Other clients need the `read` role and receive a list of endpoints."},
			{"GET /page/{file}", viewConsole, probe, operator, unaudited, serveConsole,
				anyInput, "Serves the console's scripts and style sheets."},
			{"POST /page/diff", backUp, probe, operator, unaudited, previewEdit,
				anyInput, "Compares two texts for the console's preview of an edit. It is not for other clients."},
			{"GET /healthz", anybody, probe, operator, unaudited, h.healthz,
				anyInput, "Returns 200 while the process is running, or 503 if an application has closed the embedded node."},
			{"GET /readyz", anybody, probe, operator, unaudited, h.readyz,
				anyInput, "Returns 200 if the process serves clients, or 503 with the reason. `for=discovery` requires only service discovery, `for=reads` also accepts cached reads, and `for=quorum` additionally requires a connection to a quorum."},
			{"OPTIONS /healthz", anybody, probe, operator, unaudited, h.healthz,
				anyInput, "Responds like `GET /healthz`."},
			{"OPTIONS /readyz", anybody, probe, operator, unaudited, h.readyz,
				anyInput, "Responds like `GET /readyz`. HAProxy's health checks use this method by default."},
			{"GET /metrics", anybody, probe, operator, unaudited, h.metrics,
				anyInput, "Returns the Prometheus metrics. See the [list of metrics](metrics.md)."},
		}},

		{"Status and diagnostics", []row{
			{"GET /v1/status", viewStatus, probe, operator, unaudited, h.status,
				noInput, "Returns the status of the process and its cluster. Only operators receive `refusals`, and the sources and problems of `files`."},
			{"GET /v1/access", viewAccess, probe, operator, unaudited, h.access,
				noInput, "Returns the caller's user name and role."},
			{"GET /v1/security", inspect, immediate, operator, unaudited, h.security,
				noInput, "Returns warnings about what is open to clients without credentials."},
			{"GET /v1/disk", viewStatus, probe, operator, unaudited, h.disk,
				noInput, "Returns the free disk space and fsync latency, or `null` if unknown."},
			{"GET /v1/debug", backUp, probe, operator, unaudited, h.debug,
				noInput, "Returns goroutine stacks, contended mutexes, memory usage and recent log messages. It responds even while the member is stalled."},
			{"GET /debug/pprof/{$}", backUp, probe, operator, unaudited, h.profileList,
				anyInput, "Lists the Go runtime profiles."},
			{"GET /debug/pprof/{name}", backUp, probe, operator, unaudited, h.profile,
				anyInput, "Returns a Go runtime profile. `seconds` (up to 300) is the sampling time of `profile`, `trace`, `block` and `mutex`. `debug=1` selects text output."},
		}},

		{"Cluster operations", []row{
			{"GET /v1/members", viewStatus, immediate, operator, unaudited, h.members,
				noInput, "Lists the members and their replication lag."},
			{"GET /v1/verify", backUp, immediate, operator, unaudited, h.withNode(verify),
				input{Single: "limit"}, "Compares the replicas of all members at one log index. `limit` is the maximum number of differing paths to list (default 100, up to 10000). The status is 200 even if members differ or cannot be compared."},
			{"POST /v1/members/{name}", administer, immediate, operator, audited, h.changeMember,
				input{Single: "change", Booleans: "force"}, "Changes a member with `change=remove`, `promote` or `demote`. `force=true` permits removing a live member or risking the quorum. Requires the header `Strata-Confirm: members`."},
			{"POST /v1/prepare-stop", administer, immediate, operator, audited, h.prepareStop,
				input{Booleans: "demote"}, "Responds once this member can stop without losing the quorum. With `demote=true`, the member first gives up its vote until it runs again. Requires `Strata-Confirm: prepare-stop`."},
			{"POST /v1/leave", administer, immediate, operator, audited, h.leave,
				input{Booleans: "force"}, "Permanently removes this member from the cluster and stops it. `force=true` skips the check that a quorum remains, and the wait until another member has its eventual znodes. Requires the header `Strata-Confirm: leave NAME` with the member's own name."},
			{"DELETE /v1/sessions/{id}", administer, immediate, operator, audited, h.withNode(endSession),
				input{Booleans: "wait"}, "Ends a session, whose ephemeral znodes are deleted once its lease has run out. `wait=true` delays the response until then. The status is 410 if the session does not exist or has expired. Requires the header `Strata-Confirm: end-session`."},
			{"POST /v1/finalize", administer, immediate, operator, audited, h.finalize,
				noInput, "Finalizes a migration from ZooKeeper. Requires the header `Strata-Confirm: finalize`."},
			{"GET /v1/upgrade", viewStatus, immediate, operator, unaudited, h.upgrade,
				noInput, "Returns the cluster's feature level, and the members that block raising it."},
			{"POST /v1/upgrade", administer, immediate, operator, audited, h.raiseLevel,
				noInput, "Raises the cluster's feature level. Requires the header `Strata-Confirm: upgrade`."},
			{"GET /v1/routes", viewStatus, immediate, operator, unaudited, h.routes,
				noInput, "Lists the routes from path prefixes to tiers."},
			{"POST /v1/routes", administer, immediate, operator, audited, h.requireNode(h.changeRoutes),
				input{Repeated: "set remove", Booleans: "dry hide move discard-hidden"}, "Changes routes with `set=PREFIX=TIER` and `remove=PREFIX`, which may be repeated. `hide=true` permits a change that hides existing znodes, and `move=true` moves them to or from the eventual tier instead. `discard-hidden=true` permits a move that deletes hidden znodes in its destination. Requires the header `Strata-Confirm: routes`, unless `dry=true` requests only a preview."},
			{"GET /v1/backup", backUp, immediate, operator, unaudited, h.backupEndpoint(h.withNode(h.backup)),
				input{Booleans: "stale"}, "Streams a backup of the replicated tree and the persistent znodes of eventual routes. `stale=true` uses the local replica without contacting a quorum."},
			{"POST /v1/backup/stored", backUp, immediate, operator, unaudited, h.backupEndpoint(h.requireNode(h.backupStored)),
				noInput, "Records that the caller has verified and stored a backup, in the metric `strata_last_backup_timestamp_seconds`."},
			{"GET /v1/restore", inspect, immediate, operator, unaudited, h.restoreEndpoint(h.withNode(restorePlan)),
				noInput, "Returns the number of lock holders that a restore would wait for, and the 1,000 with the longest session timeouts."},
			{"POST /v1/restore", administer, immediate, operator, audited, h.restoreEndpoint(h.requireNode(h.restore)),
				input{Single: "wait", Body: true, Hints: restoreHints}, "Replaces the replicated tree with the backup in the request body, after waiting for the leases of all lock holders (`wait=all`, the default). The response can therefore take as long as the longest session timeout of a holder. `wait=none` skips that wait. Requires the header `Strata-Confirm: restore`."},
			{"POST /v1/restore/subtree", administer, immediate, operator, audited, h.restoreEndpoint(h.withNode(h.restoreSubtree)),
				input{Single: "path", Booleans: "dry-run overwrite", Body: true}, "Restores the subtree at `path` from the backup in the request body, and reports the znodes and ACLs. `overwrite=true` also replaces existing znodes that differ. Check the field `failed`, which counts the znodes that the cluster has rejected. Requires the header `Strata-Confirm: restore-subtree`, unless `dry-run=true` requests only a preview."},
			{"GET /v1/outcome", inspect, immediate, operator, unaudited, h.withNode(outcome),
				input{Single: "write session xid within"}, "Reports whether a write was applied. Identify it with `write=ID`, or with `session=0x...` and `xid=N`. `within=10m` states how recently it was sent."},
			{"POST /v1/outcome", administer, immediate, operator, audited, h.withNode(outcome),
				input{Single: "write session xid within"}, "Reports the outcome like GET, and also guarantees that a write that has not been applied never will be."},
		}},

		{"Traffic analysis and rate limits", []row{
			{"GET /v1/traffic", inspect, immediate, operator, unaudited, c.Requests.ServeReport,
				input{Single: "last rows"}, "Returns the request statistics and advice of this process. `last` is the period (default 1m, up to 1h), and `rows` is the size of each table (default 10, up to 128)."},
			{"GET /v1/traffic/cluster", inspect, immediate, operator, unaudited, c.Requests.ServeClusterReport,
				input{Single: "last rows"}, "Like `/v1/traffic`, for all members. The field `via` of a row names its members and agents, and `coverage` names the members that did not respond. `agent_clients` has the address of each client behind an agent, by session. `rows=0` returns only totals. An agent covers only itself, and says so in `coverage`."},
			{"GET /v1/traffic/requests", inspect, stream, operator, unaudited, c.Requests.ServeRequests,
				input{Single: "path client op tag identity slower"}, "Streams the requests of this process as one JSON object per line. The parameters are filters, and `slower` is a minimum latency. The stream ends if its user loses access."},
			{"GET /v1/limits", inspect, immediate, operator, unaudited, c.Limits.ServeList,
				noInput, "Lists the rate limits and the requests that they throttled at this process."},
			{"GET /v1/limits/cluster", inspect, immediate, operator, unaudited, c.Limits.ServeClusterList,
				noInput, "Returns `limits` and `coverage`. The field `cluster` of each limit has its statistics at all members."},
			{"PUT /v1/limits", administer, immediate, operator, audited, c.Limits.ServeChange,
				input{Single: limitParameters}, "Sets a rate limit. The selectors are `client`, `session`, `identity`, `tag`, `path` and `op`. The maximums are `rate`, `bytes`, `concurrent`, `watches` and `sessions`. `for=1h` makes the limit expire."},
			{"DELETE /v1/limits", administer, immediate, operator, audited, c.Limits.ServeChange,
				input{Single: limitSelectors}, "Removes the rate limit that has the given selectors. As with PUT, an empty selector is refused."},
			{"GET /v1/limits/trial", inspect, late, operator, unaudited, c.Limits.ServeTrial,
				input{Single: limitParameters + " during"}, "Reports the clients that a limit would throttle at this process, without enforcing it. It takes the parameters of PUT, and observes traffic for `during` (default 10s, up to 10m)."},
			{"GET /v1/limits/cluster/trial", inspect, late, operator, unaudited, c.Limits.ServeClusterTrial,
				input{Single: limitParameters + " during"}, "Like `/v1/limits/trial`, for all members. Each client has the field `member`, and `coverage` names the members that did not respond."},
		}},

		{"Znodes and locks", []row{
			{"GET /v1/tree", readData, immediate, limited, unaudited, c.Tree.ServeZnode,
				input{Single: "path like prefix limit after", Booleans: "head values"}, "Returns the metadata, ACL and children of a znode."},
			{"GET /v1/tree/value", readData, immediate, limited, unaudited, c.Tree.ServeValue,
				input{Single: "path"}, "Returns the raw value of a znode."},
			{"GET /v1/tree/find", readData, immediate, limited, unaudited, c.Tree.ServeFind,
				input{Single: "below like", Booleans: "values"}, "Searches for znodes by path."},
			{watchPattern, readData, stream, limited, unaudited, c.Tree.ServeWatch,
				input{Single: "path"}, "Streams the state and the changes of a subtree."},
			{"GET /v1/tree/changes", readData, changesRequest, limited, unaudited, c.Tree.ServeChanges,
				input{Single: "path after wait"}, "Returns the commits after a zxid from a route's change log."},
			{"POST /v1/tree/txn", writeData, immediate, transaction, audited, c.Tree.ServeTxn,
				input{Body: true}, "Applies a list of operations atomically."},
			{"DELETE /v1/tree", writeData, immediate, limited, audited, c.Tree.ServeDelete,
				input{Single: "path version changed_zxid", Booleans: "below", Conditions: true}, "Deletes a znode."},
			{"GET /v1/locks", viewStatus, immediate, limited, unaudited, c.Locks.ServeHTTP,
				input{Single: "like"}, "Lists the locks with their holders and waiters."},
			{"GET /v1/sessions", inspect, immediate, operator, unaudited, c.Sessions.ServeHTTP,
				input{Single: "id client agent identity tag member path limit"}, "Lists the cluster's sessions by ID, with their clients and readable ephemeral znodes. `limit` is 100 by default and at most 1,000, and `count` includes the omitted sessions. The other parameters are filters. `coverage` names the members that did not respond."},
			{"GET /v1/shards", viewStatus, immediate, limited, unaudited, c.Shards.ServeHTTP,
				input{Single: "path below", Booleans: "health"}, "Lists the shard groups, or returns the state of one."},
		}},

		{"Lock holders", []row{
			{"GET /v1/locks/holder", readData, immediate, limited, unaudited, c.LockHolder.ServeHolder,
				input{Single: "path"}, "Returns the holder of a lock."},
			{"POST /v1/locks/holder", writeData, lockRequest, limited, audited, c.LockHolder.ServeAcquire,
				input{Single: "path ttl wait", Body: true}, "Acquires a lock."},
			{"PUT /v1/locks/holder", writeData, immediate, lease, renewal(http.StatusOK), c.LockHolder.ServeRenew,
				input{Single: "path"}, "Renews a lock."},
			{"DELETE /v1/locks/holder", writeData, immediate, lease, audited, c.LockHolder.ServeRelease,
				input{Single: "path"}, "Releases a lock."},
			{"GET /v1/locks/openapi.yaml", viewStatus, immediate, limited, unaudited, specification,
				noInput, "Responds like `GET /v1/openapi.yaml`."},
		}},

		{"Configuration", []row{
			{"GET /v1/config/value", readData, longPoll, limited, unaudited, config((*confighttp.Handler).ServeValue),
				input{Single: "path version index wait"}, "Returns the current or an earlier version of a value."},
			{"PUT /v1/config/value", writeData, immediate, limited, audited, config((*confighttp.Handler).ServePut),
				input{Single: "path message seen changed_zxid ttl", Body: true, Conditions: true, Hints: valueHints}, "Creates or updates a value."},
			{"GET /v1/config/values", readData, longPoll, limited, unaudited, config((*confighttp.Handler).ServeValues),
				input{Single: "path index wait changes"}, "Returns all values below a prefix."},
			{"GET /v1/config/log", readData, immediate, limited, unaudited, config((*confighttp.Handler).ServeLog),
				input{Single: "path"}, "Lists the versions of a value."},
			{"GET /v1/config/diff", readData, immediate, limited, unaudited, config((*confighttp.Handler).ServeDiff),
				input{Single: "path from to"}, "Compares two versions of a value."},
			{"PUT /v1/config/rollback", writeData, immediate, limited, audited, config((*confighttp.Handler).ServeRollback),
				input{Single: "path version message seen", Conditions: true}, "Rolls a value back to an earlier version."},
			{"GET /v1/config/releases", readData, immediate, limited, unaudited, config((*confighttp.Handler).ServeReleases),
				input{Single: "most"}, "Lists the releases."},
			{"GET /v1/config/releases/{name}", readData, immediate, limited, unaudited, config((*confighttp.Handler).ServeRelease),
				noInput, "Returns the changes of a release."},
			{"GET /v1/config/releases/{name}/diff", readData, immediate, limited, unaudited, config((*confighttp.Handler).ServeRolloutDiff),
				noInput, "Compares the values of an unfinished rollout with the current ones."},
			{"PUT /v1/config/releases/{name}/pause", changeData, immediate, limited, audited, config((*confighttp.Handler).ServePause),
				noInput, "Pauses a rollout."},
			{"PUT /v1/config/releases/{name}/resume", changeData, immediate, limited, audited, config((*confighttp.Handler).ServeResume),
				noInput, "Resumes a rollout."},
			{"PUT /v1/config/releases/{name}/rollback", changeData, immediate, limited, audited, config((*confighttp.Handler).ServeReleaseRollback),
				noInput, "Rolls back a release."},
			{"GET /v1/config/openapi.yaml", readData, immediate, limited, unaudited, specification,
				noInput, "Responds like `GET /v1/openapi.yaml`."},
		}},

		{"Service discovery", []row{
			{"GET /v1/services", viewStatus, immediate, limited, unaudited, c.Services.ServeHTTP,
				servicejson.ListInput, "Lists the services."},
			{"GET /v1/services/{service}", viewStatus, longPollOrStream, limited, unaudited, c.Services.ServeHTTP,
				servicejson.LookupInput, "Returns or watches the instances of a service."},
			{"GET /v1/services/{service}/{id}", viewStatus, immediate, limited, unaudited, c.Services.ServeHTTP,
				noInput, "Returns an instance."},
			{"PUT /v1/services/{service}/{id}", register, immediate, lease, renewal(http.StatusNoContent), c.Services.ServeHTTP,
				servicejson.RegisterInput, "Registers, updates or renews an instance."},
			{"DELETE /v1/services/{service}/{id}", register, immediate, lease, audited, c.Services.ServeHTTP,
				noInput, "Deregisters an instance."},
			{"GET /v1/services/{service}/-/settings", viewStatus, immediate, limited, unaudited, c.Services.ServeHTTP,
				noInput, "Returns the failure policy and the drained instances of a service."},
			{"GET /v1/http_sd", viewStatus, immediate, limited, unaudited, c.Services.ServeHTTP,
				servicejson.TargetsInput, "Lists instances as Prometheus scrape targets."},
			{"GET /v1/openapi.yaml", viewStatus, immediate, limited, unaudited, specification,
				noInput, "Returns the OpenAPI specification of the endpoints that applications use."},
			// These require the role Changes, so that an application that may register instances
			// cannot take other instances out of service.
			{"PUT /v1/services/{service}/{id}/drain", changeData, immediate, lease, audited, c.Services.ServeDrain,
				servicejson.DrainInput, "Drains an instance."},
			{"DELETE /v1/services/{service}/{id}/drain", changeData, immediate, lease, audited, c.Services.ServeDrain,
				servicejson.UndrainInput, "Lifts a drain."},
			{"PUT /v1/services/{service}/-/policy", changeData, immediate, lease, audited, c.Services.ServeHTTP,
				servicejson.PolicyInput, "Sets the failure policy of a service."},
			{"DELETE /v1/services/{service}", changeData, immediate, lease, audited, c.Services.ServeHTTP,
				noInput, "Removes a service that has no registered instances."},
		}},

		{"ZooKeeper AdminServer", append([]row{
			{"GET /commands", viewStatus, immediate, operator, unaudited, commandList,
				anyInput, "Lists the AdminServer commands."},
			{"GET /commands/{$}", viewStatus, immediate, operator, unaudited, commandList,
				anyInput, "Lists the commands, like `/commands`."},
			{"/commands/{name}", viewStatus, immediate, operator, unaudited, h.unknownCommand,
				anyInput, "Runs an AdminServer command. Some commands need a higher role, as listed below."},
			{"POST /commands/restore", administer, immediate, operator, audited, h.restoreCommand,
				input{Command: true}, "Restores the backup in the request body, and waits for lock holders as `POST /v1/restore` does. Requires the header `Content-Type: application/octet-stream`."},
			{"POST /commands/rest", administer, immediate, operator, audited, h.restoreCommand,
				input{Command: true}, ""},
		}, h.commandRows()...)},
	}
}

// rows returns the rows of all sections of the table.
func (h *handler) rows() (all []row) {
	for _, s := range h.table() {
		all = append(all, s.rows...)
	}
	return all
}

// fallbacks returns the rows for the requests that match no endpoint, which get status 404 or 405.
// Within the APIs listed here, a caller without access is refused instead. Package discoveryhttp
// responds for its own paths, because it explains how to encode a service's name.
func (h *handler) fallbacks(unknown http.HandlerFunc) []row {
	services := h.cfg.Services.ServeHTTP
	config := h.cfg.Configuration.Endpoint(
		func(_ *confighttp.Handler, w http.ResponseWriter, r *http.Request) { unknown(w, r) })
	return []row{
		{"/", anybody, probe, operator, unaudited, unknown, anyInput, ""},
		{"GET /v1/traffic/", inspect, immediate, operator, unaudited, unknown, anyInput, ""},
		{"GET /v1/limits/", inspect, immediate, operator, unaudited, unknown, anyInput, ""},
		{"/v1/limits/", administer, immediate, operator, audited, unknown, anyInput, ""},
		{"/v1/limits", administer, immediate, operator, audited, unknown, anyInput, ""},
		{"GET /v1/config/", readData, immediate, limited, unaudited, config, anyInput, ""},
		{"/v1/config/", changeData, immediate, limited, audited, config, anyInput, ""},
		{"GET /v1/services/", viewStatus, immediate, limited, unaudited, services, anyInput, ""},
		{"/v1/services/", register, immediate, lease, audited, services, anyInput, ""},
		{"/v1/services", register, immediate, limited, audited, services, anyInput, ""},
		{"/v1/http_sd", register, immediate, limited, audited, services, anyInput, ""},
		{"/v1/openapi.yaml", register, immediate, limited, audited, services, anyInput, ""},
	}
}

const (
	watchPattern = "GET /v1/tree/watch"

	limitSelectors  = "client session identity tag path op"
	limitParameters = limitSelectors + " rate bytes concurrent watches sessions for"

	useSeen    = "for a conditional write, pass seen=VERSION or the header If-Match"
	useSubtree = "this request replaces the data of the entire cluster, so use POST /v1/restore/subtree"
)

var (
	valueHints   = map[string]string{"version": useSeen, "cas": useSeen}
	restoreHints = map[string]string{"path": useSubtree, "dry-run": useSubtree}
)
