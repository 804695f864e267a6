package strata_test

// allowsMechanism reports whether dir is a shared mechanism that the package in importer may use
// without listing it in its import rule.
func allowsMechanism(importer, dir string) bool {
	// Examples must compile outside this module, and the other packages are self-contained.
	if importer == "tiers" || in(importer, "examples", "tiers/eventual/crdt", "zkcompat/jute") {
		return false
	}
	switch dir {
	case "internal/atomicfile", "internal/notify", "internal/retry":
		return true
	case "internal/httpjson":
		return in(importer, "admin", "cmd", "server", "coord/config/confighttp",
			"coord/discovery/discoveryhttp")
	}
	return false
}
