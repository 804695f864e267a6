// Package routelabel replaces paths with route prefixes in the labels of metrics. Metrics need no
// credential, and an ACL can hide a path, whereas every client can look up the routes.
package routelabel

import "github.com/strata-coord/strata/tiers"

// Of returns the longest of the prefixes that contains path, or "/" if there is none.
func Of(prefixes []string, path string) string {
	label := "/"
	for _, prefix := range prefixes {
		if len(prefix) > len(label) && tiers.AtOrBelow(path, prefix) {
			label = prefix
		}
	}
	return label
}
