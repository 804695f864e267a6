// Package fleet runs an instance of a service whose identical instances decide among themselves
// which of them vote (ADR 27).
//
// An [Instance] without a vote only listens for its peers. When it is chosen, it has its [Host]
// start a [Member] beside it. The seeds choose the first voters by Paxos ([Acceptor]). After that,
// the leader's autopilot keeps the configured number of voters. Its decisions ([Next]) and the
// Paxos state machine use no clock and do no I/O.
package fleet
