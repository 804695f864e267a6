// Package discoverydns is an authoritative DNS server for the services of a cluster:
//
//	services, err := catalog.Open(catalog.Config{Node: node})
//	server, err := discoverydns.Listen("127.0.0.1:8600", discoverydns.Config{Services: services})
//	defer server.Close()
//
// The instances registered below /services/api are served at these names:
//
//	api.services.strata.               A, AAAA, SRV
//	_api._tcp.services.strata.         SRV; _udp is equivalent to _tcp
//	_admin._tcp.api.services.strata.   SRV for the port named "admin"
//	api.b.zone.services.strata.        for clients in zone b; works with all of the above
//
// A response contains every instance that [discovery.Set.Pick] could return. If the records exceed
// the client's UDP payload size, the response is marked as truncated. If they exceed the 64 KiB of
// a TCP message, it contains a subset that is the same for all queries and servers.
//
// Instances registered by host name are resolved with [net.DefaultResolver]. Queries for other
// domains are refused. Only world-readable services and instances are served.
//
// A query for a service that the server cannot read yet waits up to two seconds, and then gets
// SERVFAIL. It does not delay other queries, even those on the same TCP connection.
package discoverydns
