package servicejson

import "github.com/strata-coord/strata/internal/api/httpinput"

// The inputs of the service discovery endpoints. Package discoveryhttp checks them, because an
// application may serve it directly, and the admin API's table of endpoints lists them.
var (
	ListInput    = httpinput.Input{Single: "below like", Booleans: "counts"}
	LookupInput  = httpinput.Input{Single: "index wait", Repeated: "meta", Hints: selectionHints}
	TargetsInput = httpinput.Input{Single: "below port", Repeated: "service meta", Hints: selectionHints}
	DrainInput   = httpinput.Input{Single: "why", Booleans: "force"}
	UndrainInput = httpinput.Input{Single: "why"}
	PolicyInput  = httpinput.Input{Single: "policy"}

	RegisterInput = httpinput.Input{
		Body: true, Hints: map[string]string{"ttl": `put it in the body, as in {"ttl": "30s"}`},
	}
)

var selectionHints = map[string]string{
	"version": "select a version with meta=version=VALUE",
	"tag":     "select instances by their metadata, with meta=KEY=VALUE",
	"passing": `the field "ready" of a service's instances shows which of them to call`,
}
