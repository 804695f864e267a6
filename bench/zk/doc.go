// Package zk generates load for any server of ZooKeeper's client protocol. Its sessions are plain
// TCP connections without pings, reconnects or queues between goroutines. Each session's goroutine
// reads replies and sends the next requests in one write, so that the generator takes little CPU
// time from the servers.
//
// Sessions request a timeout of 40 seconds. Only the watcher workloads stay idle long enough to
// need pings. [RunClients] is the exception: its clients imitate the Java client.
package zk
