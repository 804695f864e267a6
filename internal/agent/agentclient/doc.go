// Package agentclient is the agent's end of the agent protocol.
//
// When its member fails, a client connects to another one, reattaches its sessions, rearms its
// watches and determines the outcome of unanswered writes. It resends writes that were never
// applied, so while a quorum exists, callers rarely notice a failover.
//
// [Client] owns these components:
//
//   - connector selects and dials members and relays. clusterPin and adoption restrict it to one
//     cluster.
//   - dispatcher numbers requests, and retains them until they are answered.
//   - inbox runs response and event callbacks in order.
//   - sessionTable, watchTable and feedTable hold the sessions, watches and feeds.
//   - routeTable and topology cache the contracts and member addresses.
//   - loginTable sends the passwords of digest logins, once per connection.
//   - chunkReader reads chunks of large values over a second connection.
//   - stallMeter measures for how long writes have not been reaching the leader.
//
// For each new connection, a recovery reattaches sessions, restores watches and settles unanswered
// writes, in that order. Only then does the dispatcher send other requests on it.
//
// Open starts Client.run, which owns the connection, inbox.run, sessionTable.run and, with a
// PinStore, clusterPin.persist. Close joins them. Client.serve starts and joins the goroutines of
// one connection.
package agentclient
