// Package blackbox tests whole deployments under random faults, in the style of Jepsen. It checks
// what clients observe against docs/guarantees.md. It requires Linux, root and the build tag
// foreign; docs/internals/fault-testing.md describes its faults and checks.
//
// # Drivers
//
// Each client library runs in a driver process that executes requests concurrently. Workloads and
// timestamps stay in the test process, so they are the same for all libraries. A request is a line
// "ID OPERATION ARGUMENT..." on stdin. Its response is a line "ID STATUS RESULT..." on stdout,
// where STATUS is ok, failed (no effect) or unknown. Drivers never retry a data write.
//
//	get PATH                returns the value and version, or "missing -1"
//	set PATH VALUE VERSION  returns the new version
//	create PATH VALUE MODE  MODE is open, protected (by a digest ACL) or sequential
//	delete PATH
//	list PATH               returns the names of the children
//	cache ROOT              returns NAME=VALUE for each child, from a watch-driven cache
//	acquire HANDLE PATH S   returns the fencing token; S names a session, idle or busy
//	holds HANDLE            succeeds if the client still considers itself the holder
//	release HANDLE
//	reconnect               breaks the connection of the data session
//
// A descheduled ZooKeeper client has an outdated connection state. For these clients, holds
// therefore also requires the server to respond to a read that needs no quorum.
//
// The Go driver additionally implements config.Bind, shard, setup and operator requests. It has
// only one session, because its heartbeats do not queue behind requests.
package blackbox
