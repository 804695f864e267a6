// Package audit records who changed which znode.
//
// Every write enters the cluster at exactly one member, which knows the identities that it checks
// against ACLs. That member passes the transaction to its [Log], whatever the protocol and the
// tier. The decision is thus never left to a client or an agent, and needs nothing from the agent
// protocol or the Raft log.
//
// # What is recorded
//
// An administrator is a client that has authenticated as a super user, or an HTTP caller with the
// role change. An administrator's writes are always recorded, and those of other clients only on
// request.
//
// Code in a member's process, and an agent that is trusted without credentials, can claim the super
// identity without authenticating. Applications do that to read and write their own data, so the
// claim does not make them administrators. Its use below /zookeeper is nevertheless recorded,
// because that is how a cluster without authentication changes its settings.
//
// Each operation has one record, so a search for a path finds it. The exception is an HTTP request,
// which the admin listener logs itself: its first operations become part of that record, through a
// [Request].
//
// # Secrets
//
// A record is assembled from allowed fields. It never receives an operation's data, a transaction's
// note, or the text of an error, which can quote a value.
//
// # A slow log
//
// A result usually arrives on the goroutine that applies the Raft log, which must not wait for I/O.
// The member's logger is therefore queued; see package logqueue. Administrators have their own
// share of the queue, so other clients cannot displace their records. A transaction is one item of
// the queue, and its records are built only when they are written, so a burst of multis fits.
package audit
