// Package discoverygrpc integrates service discovery with gRPC. [Builder] resolves and
// load-balances a service's instances, and [Health] checks an instance with the gRPC health
// protocol.
//
//	conn, err := grpc.NewClient("strata:///services/api",
//		grpc.WithResolvers(&discoverygrpc.Builder{Node: node}), credentials)
//
// The client connects to each ready instance and redials a disconnected one every second. Calls are
// distributed by weight, zone or load, as with [discovery.Watcher.Pick]. If no instance is ready,
// calls fail with codes.Unavailable. A change of the ready addresses applies immediately. In a
// large service, changes of loads, weights and zones are batched for up to a second.
//
// As with [discovery.Transport], an instance is ejected for 10 to 30 seconds if a call reaches its
// deadline while the instance responds to no other call. It then receives one trial call with a
// deadline, and its share of the calls without one. A call that has received headers, a message or
// a status was answered, and a canceled call never ejects an instance. gRPC reports a stream's
// outcome only when the stream ends.
//
// An ejected instance still gets a call with a deadline if its replacement is at least as busy and
// has done no better, as after a stall of all instances. If all connected instances are ejected,
// all are used.
package discoverygrpc
