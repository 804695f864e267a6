// Package transport carries Raft RPCs between members over the member's peer port. It extends
// hashicorp/raft's NetworkTransport as follows:
//
//   - Every incoming RPC, even a heartbeat, reaches Raft through its main loop. A member can filter
//     these RPCs and inject its own (inbox.go).
//   - A lagging follower catches up at the speed of the network, without a long backoff (append.go,
//     followers.go).
//   - Large requests are split into chunks, each with its own deadline (chunk.go).
//   - The leader replicates entries while it is still writing them to its own disk (pipeline.go).
//   - The number of requests in flight follows the round trip and the follower's disk
//     (pipelinewindow.go).
//   - Connections and votes are tied to a member's name rather than its address (address.go).
//
// The package never modifies a request that Raft sends. It also maintains the connections for the
// other RPCs between members (peers.go).
package transport
