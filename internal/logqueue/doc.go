// Package logqueue keeps a protocol from waiting for a log or a tracer.
//
// A log blocks whenever its reader does, for example a container runtime with a full disk. The
// goroutines that replicate writes and expire sessions also log, so they would stop, although the
// process passes every probe. A [Log] therefore puts a bounded queue in front of a logger, and
// writes the records from another goroutine, in order and with their original times. A [Tracer]
// does the same for the ends of spans.
//
// # A full queue
//
// The queue has a [Share] for each class of records, so that a flood in one class cannot displace
// another. A record that does not fit is dropped and counted, and so is one that the output fails
// to write. The count is logged as soon as the output accepts it. Records that arise together
// can be queued as a [Batch], which needs less space. The count is always in records.
//
// # Nested components
//
// The binary passes its logger to a server, and the server passes it to a node. Each of them opens
// a Log, because each can also be used alone. A Log over a logger that is already queued shares
// that queue, so the process has one order of records and one count.
//
// # Closing
//
// [Log.Close] waits for the queued records while the output makes progress, for a few seconds at
// most. It then discards the remaining records, and all later ones. A write that has blocked cannot
// be interrupted, so its goroutine outlives Close until that one write returns.
package logqueue
