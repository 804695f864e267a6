// Package admin implements the HTTP admin API and web console of a member or agent: health probes,
// Prometheus metrics, status, diagnostics, backups and membership changes.
//
// Package server connects this package to a node, and the CLI decodes responses such as [Status].
// [Handler] obtains its data from [Config], runs cluster operations on a [Node], and authorizes
// requests with [Access].
//
// The main endpoints are listed below. docs/reference/http-api.md describes all of them.
//
//	GET  /healthz          200 while the process and its node are running
//	GET  /readyz           200 if clients are served, otherwise 503 with the reason
//	GET  /metrics          Prometheus metrics
//	GET  /v1/status        member and cluster status; see [Status]
//	GET  /v1/debug         goroutines, memory and recent log messages; see [Debug]
//	GET  /v1/backup        a backup of the replicated tree
//	GET  /v1/restore       the lock holders that a restore would wait for
//	POST /v1/restore       replace the replicated tree with a backup; see [Restored]
//	GET  /v1/members       members and their replication lag; see [MemberStatus]
//	POST /v1/members/NAME  remove, promote or demote a member
//	POST /v1/prepare-stop  wait until this member can stop without losing the quorum
//	POST /v1/leave         remove this member from the cluster and stop it
//	GET  /commands/NAME    ZooKeeper AdminServer commands
//
// Probes, metrics, /v1/status and /v1/debug keep responding while the member is stalled, for
// example by a deadlock or a hung disk, and report what it is blocked on.
package admin
