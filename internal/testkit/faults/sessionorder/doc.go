// Package sessionorder checks the session ordering rules of docs/guarantees.md against the messages
// that ZooKeeper and Go clients send and receive. The section "Session order" numbers the rules,
// and "Exceptions to session order" and "Offline agents" list their exceptions. The checker also
// models "Ordering details", "Unrestored watches" and "Closed and expired sessions" in
// docs/reference/zookeeper-protocol.md.
//
// [Run] drives a [Deployment] with seeded clients and faults, and records a history. The checker is
// a pure function of that history. It does not order by zxids: each written value and created name identifies
// its write, and the order of the writes is known independently (see type group).
//
// TestSessionOrder in package server runs the scenarios on fake time, and e2e/faults/sessionorder
// runs them against real processes. The guide is docs/internals/fault-testing.md.
package sessionorder
