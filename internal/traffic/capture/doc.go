// Package capture decodes ZooKeeper requests from captured packets. It works passively with any
// ZooKeeper-compatible server and client. It implements "strata traffic --pcap".
//
//	b := book.New()
//	stats, err := capture.Read(ctx, file, capture.Config{Request: b.Add})
//
// The capture must include both directions. A connection that predates the capture is decoded from
// its first recognizable packet. TLS connections cannot be decoded.
package capture
