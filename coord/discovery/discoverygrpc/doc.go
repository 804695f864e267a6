// Package discoverygrpc integrates service discovery with gRPC. [Builder] resolves and
// load-balances a service's instances, and [Health] checks an instance with the gRPC health
// protocol.
//
//	conn, err := grpc.NewClient("strata:///services/api",
//		grpc.WithResolvers(&discoverygrpc.Builder{Node: node}), credentials)
//
// The client connects to each ready instance and redials a disconnected one every second. Calls are
// distributed by weight, zone or load, as with [discovery.Watcher.Pick]. If no instance is ready,
// calls fail with codes.Unavailable.
package discoverygrpc
