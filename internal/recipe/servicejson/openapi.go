package servicejson

import _ "embed"

// OpenAPI is the OpenAPI document of the service discovery API. Package discoveryhttp serves it as
// it is, and the admin API includes it in its own.
//
//go:embed openapi.yaml
var OpenAPI string
