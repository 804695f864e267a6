// Package fleet implements Role Auto. A fleet is the set of identical instances of a service, which
// decide among themselves which of them are Raft voters (ADR 27).
//
// An [Instance] without a vote only listens for its peers. When it is chosen, it has its [Host]
// start a [Member] beside it. The instances at the Join addresses, called seeds, choose the first
// voters by Paxos ([Acceptor]). After that, the leader's autopilot keeps the configured number of
// voters. Its decisions ([Next]) and the Paxos state machine use no clock and do no I/O.
package fleet
