package jute

import "github.com/strata-coord/strata/internal/jute"

// Opcode is the type of a request.
type Opcode = jute.Opcode

// Code is the outcome in a reply's header. Zero means success.
type Code = jute.Code

// Decoder reads primitives from the start of a byte slice. It keeps the first error, and returns
// zero values from then on, so callers decode a whole record and then check Err.
type Decoder = jute.Decoder

// NullString is a string or null.
type NullString = jute.NullString

// Facts are the properties common to all request types, as returned by Decoder.Describe.
type Facts = jute.Facts

// ConnectRequest opens a connection. It is a client's only frame without a header.
type ConnectRequest = jute.ConnectRequest

// ConnectResponse is the reply to a ConnectRequest. The zero value reports an expired session.
type ConnectResponse = jute.ConnectResponse

// RequestHeader begins every request except a ConnectRequest.
type RequestHeader = jute.RequestHeader

// ReplyHeader begins every reply and every event.
type ReplyHeader = jute.ReplyHeader

// Stat is a znode's metadata.
type Stat = jute.Stat

// ACL is one entry of an access control list.
type ACL = jute.ACL

// WatcherEvent is the notification that a client receives when a watch fires.
type WatcherEvent = jute.WatcherEvent

// NodeOp is a request about one znode, alone or in a multi. Op decides which fields are used.
type NodeOp = jute.NodeOp

// MultiHeader precedes each operation in a multi request or reply. A final header with Done set
// terminates the list.
type MultiHeader = jute.MultiHeader

// AuthRequest adds a credential to the connection.
type AuthRequest = jute.AuthRequest

// SetWatches restores a client's watches after it reconnects.
type SetWatches = jute.SetWatches

// WatchParts decodes the watches of a setWatches request in batches, to limit memory use.
type WatchParts = jute.WatchParts

// PathInt is the record of addWatch (with a mode), and of checkWatches and removeWatches (with a
// type).
type PathInt = jute.PathInt

// ReconfigRequest requests a membership change.
type ReconfigRequest = jute.ReconfigRequest
