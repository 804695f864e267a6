// Package transport carries Raft's messages between members, over the one port that each member
// has. It is hashicorp/raft's network transport with what that lacks:
//
//   - Messages are cut by bytes, and each part has a deadline of its own: see chunk.go.
//   - A follower that was away gets its next message at once, not after raft's growing pause: see
//     append.go.
//   - Entries are sent while the leader still writes them: see pipeline.go.
//   - Connections and votes belong to a member, not to its address: see address.go.
//   - A member can hand messages to its own raft that came by other streams.
//
// It also keeps the connections by which members ask each other all the rest: see peers.go.
package transport
