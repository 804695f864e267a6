// Package zkcompat implements the server side of the ZooKeeper 3.9 client protocol on top of a
// [tiers.Tier]. Unmodified ZooKeeper clients see a single tree, a single session and in-order
// replies, regardless of which tiers serve their paths.
//
// Most applications should use package server, which configures this listener for a coord.Node,
// including readiness, read-only mode and reconfiguration. Use zkcompat directly to serve a custom
// tier, or to control each setting.
//
// # Usage
//
// Fill in a [Config] with a listener, a tier and a session table, and call [Listen]. The returned
// [Server] serves clients in the background until [Server.Close]. [TLS], [SASL] and
// [Config.EnforceAuth] configure encryption and authentication. Four-letter words such as "ruok"
// and "mntr" are served on the client port, and [Server.Command] runs the commands of ZooKeeper's
// AdminServer. See docs/zk-compat.md for the differences from ZooKeeper.
//
// # Implementation
//
// Each connection has a reader, which decodes requests and passes them to the tier in order,
// without waiting for the results. Every request reserves a slot in the connection's output queue,
// and its result fills that slot. A shared pool of writer goroutines sends the watch events and the
// filled slots at the head of the queue. On Linux, epoll event loops act as the readers of
// plaintext connections, so an idle client needs neither a goroutine nor a buffer.
//
// All connections share one memory limit, and each active connection gets a fair share of the
// requests in flight.
package zkcompat
