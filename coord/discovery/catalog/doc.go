// Package catalog provides on-demand access to the services below one path, for servers that
// publish them to unauthenticated clients, such as a DNS server.
//
//	services, err := catalog.Open(catalog.Config{Node: node})
//	defer services.Close()
//	api, err := services.Service(ctx, "api") // once per query
//	instance, err := api.Pick()
//
// A [Catalog] is like a [discovery.Directory], but exposes only world-readable services and
// instances, regardless of the permissions of its node.
package catalog
