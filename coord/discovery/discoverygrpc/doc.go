// Package discoverygrpc has gRPC clients find the instances of a service, and checks instances by
// gRPC's health protocol.
//
//	conn, err := grpc.NewClient("strata:///services/api",
//		grpc.WithResolvers(&discoverygrpc.Builder{Node: node}), credentials)
//
// The client connects to each ready instance and redials a disconnected one every second. Calls are
// spread by weight, zone or load, as by [discovery.Watcher.Pick]. If no instance is ready, calls
// fail with codes.Unavailable.
package discoverygrpc
