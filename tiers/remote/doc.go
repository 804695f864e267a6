// Package remote implements both ends of the connection between an agent and a cluster member.
//
// This is a low-level package that connects other packages of Strata. Applications should use
// package agent, or package coord with the agent role. Its API stays compatible, but is not
// extended for applications.
//
// A member serves agents with [Serve]. An agent uses a [Client], which implements [tiers.Tier] and
// provides [tiers.SafeSessions]. When its member fails, the client connects to another one,
// reattaches its sessions, rearms its watches and determines the outcome of unanswered writes. It
// resends writes that were never applied, so while a quorum exists, callers rarely notice a
// failover.
package remote
