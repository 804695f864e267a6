// Package agentserver is the member's end of the agent protocol. Relays use it too, to serve feeds and
// chunks.
//
// [Server] accepts connections and broadcasts route and topology changes. Each connection has an
// agentConn, whose goroutine reads requests and hands them to the tier without waiting for the
// result. An authorizer limits the identities that the agent may assert and the events that it may
// see. A quota, shared by all connections of one agent, limits its resources.
//
// While the tier validates a transaction, later requests wait in the connection's backlog. The
// responses that a ZooKeeper client is not ready for wait in its sessionWindow.
//
// An agent sends the password of each digest login once per connection, and logins.go verifies it.
package agentserver
