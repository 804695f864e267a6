// Package traffic defines the request records used for traffic analysis.
//
// Applications use [WithTag] to label their requests, so that "strata top", the console and rate
// limits can tell them apart. Servers report each [Request] to a [Sink], and a [Tracer] turns
// requests into trace spans.
//
// The subpackages trafficprom and trafficotel export metrics and traces, and slowlog logs slow
// requests. The other subpackages are low-level building blocks: book aggregates requests, advice
// detects inefficient access patterns, gate enforces rate limits, tally measures a client's own
// requests, and capture decodes requests from packets.
package traffic
