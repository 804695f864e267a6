// Package traffic defines the request records, statistics and rate limits of traffic analysis.
//
// Applications use [WithTag] to label their requests, so that "strata top", the console and rate
// limits can tell them apart. Servers report each [Request] to a [Sink], and a [Tracer] turns
// requests into trace spans.
//
// [Stats] describes the requests of one node or agent, and a [Limit] throttles requests. The
// subpackages trafficprom and trafficotel export metrics and traces.
package traffic
