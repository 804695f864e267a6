// Package zkclient is a minimal ZooKeeper client for tests and benchmarks. It never pings,
// reconnects or retries by itself.
//
// [Conn] pipelines requests on one connection and reports each reply with its zxid. Tests that
// need to control every byte use the functions that Conn is built on: [Handshake], [Request],
// [Frames], [ReadFrame] and [ReadMessage].
package zkclient
