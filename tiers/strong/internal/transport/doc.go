// Package transport carries Raft RPCs between members over the member's peer port. It extends
// hashicorp/raft's NetworkTransport as follows:
//
//   - Large requests are split into chunks, each with its own deadline (chunk.go).
//   - A follower that returns after an outage is served without a long backoff (append.go).
//   - The leader replicates entries while it is still writing them to its own disk (pipeline.go).
//   - Connections and votes are tied to a member's name rather than its address (address.go).
//   - A member can inject RPCs into its own Raft instance (transport.go).
//
// The package also maintains the connections for the other RPCs between members (peers.go).
package transport
