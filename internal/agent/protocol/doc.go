// Package protocol defines the wire format between agents and members, and the framed connection
// that carries it. Adjacent releases interoperate, so frame kinds, error numbers and the order of
// record fields never change.
//
// Each frame consists of:
//
//	length of the rest (4 bytes), kind (1), request number (8), records (see internal/wire)
//
// The frequent records list their fields once, in codec.go and response.go, for both encoding and
// decoding.
//
// Request numbers increase for the lifetime of a client. Each request gets at most one response,
// in any order. The member also sends watch events and session losses. An event precedes the
// response to anything that happened after it.
//
// Heartbeats and probes overtake other frames, so that a slow transfer delays neither; see [Link].
// Likewise, an agent delays its receipts while it is behind with the responses, and the member then
// pauses its requests; see [Welcome.Pauses]. The responses of a single session can wait too, while
// all other frames overtake them; see [Attach.Window].
//
// The first request is a [Hello]. Its response includes the contracts of all routes, and the
// member sends them again when they change. If paths may then show other znodes, the agent
// reconnects.
//
// A feed is opened by a request. Its batches carry that request's number and a timestamp on the
// server's clock, which the agent samples periodically. A feed is at most [FeedWindow] bytes ahead
// of its reader; a slow reader receives the latest state of each path. A complete batch carries the
// member's position, and [KindFeedProgress] requests one for an unchanged subtree.
//
// A relay forwards an agent's member connection without reading it. The agent opens a second
// connection to the relay itself for feeds, and requests from the member those that the relay
// refuses.
package protocol
