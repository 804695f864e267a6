// Package jute implements the wire format of ZooKeeper's client protocol: primitives, headers, and
// the records of requests, replies and watch events. Encoding appends to a byte slice, and decoding
// reads from one, without reflection or I/O.
//
// All integers are big-endian.
//
//	frame   int length | body                       (both directions)
//	request body: int xid | int opcode | record
//	reply   body: int xid | long zxid | int code | record, only if the code is OK
//	bool    1 byte, anything but 0 is true
//	buffer  int length | bytes                      (length -1: null, which is not empty)
//	string  a buffer of UTF-8
//	vector  int count | elements                    (count -1: null)
//
// A [Decoder] never panics, and never allocates more than a small multiple of its input.
package jute
