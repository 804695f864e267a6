// Package discoveryhttp serves service discovery over HTTP, so that clients in any language can
// look up, watch and register instances. It also provides Prometheus HTTP service discovery.
//
//	services, err := discoveryhttp.New(discoveryhttp.Config{Node: node})
//	if err != nil {
//		return err
//	}
//	defer services.Close()
//	mux.Handle("/v1/", services)
//
// node is a *coord.Node or an *agent.Agent. The [Handler] does not authenticate requests: any
// client that reaches it can register and remove instances, so the application must restrict
// access. The strata command serves it on the admin listener, subject to that listener's roles.
//
// GET /v1/openapi.yaml returns the API specification.
package discoveryhttp
