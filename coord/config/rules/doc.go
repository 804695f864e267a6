// Package rules defines validation rules for configuration values, using JSON Schema and CEL.
// Members reject invalid values before they are written, whether the writer is a Go application,
// the strata command, an agent or a ZooKeeper client.
//
//	limits := rules.Rule{
//		Schema: []byte(`{"type": "object", "properties": {"max": {"type": "integer"}}}`),
//		Checks: []rules.Check{{CEL: "value.min <= value.max", Message: "min exceeds max"}},
//	}
//	bad, err := rules.Set(ctx, node, "/config/limits", limits)
//
// A rule applies to the znode at its path and to all descendants. Rules require a strong or
// readonly route. If several rules cover a znode, its value must satisfy all of them. The same rule
// can check JSON, YAML and TOML documents. A znode may be created empty, as parent znodes are, but
// an empty value cannot replace an existing one.
//
// Applications that only read and write configuration need not import this package. A rejected
// write returns a *tiers.ValueError with the offending line and key.
//
// A rule also rejects JSON with duplicate keys, a miscapitalized key, and a value that exceeds 1
// MiB or takes too much work to check. Work is counted in steps, so the result does not depend on
// the speed of a member. The limit corresponds to a few seconds, and the values of one
// transaction may together take six times as much. A rule on / does not apply to the system znodes
// under /zookeeper.
package rules
