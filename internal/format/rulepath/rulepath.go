// Package rulepath names the znodes that store validation rules. Package coord/config/rules reads
// and writes them, and members enforce them.
package rulepath

import (
	"strings"

	"github.com/strata-coord/strata/tiers"
)

// Root is the parent of the znodes that store validation rules. Each path prefix that has a rule
// has one znode, named by [Of].
const Root = tiers.OwnPath + "/rules"

var (
	toName   = strings.NewReplacer("%", "%25", "/", "%2F")
	fromName = strings.NewReplacer("%25", "%", "%2F", "/")
)

// Of returns the path of the znode that stores the validation rule for prefix and its descendants.
func Of(prefix string) string { return Root + "/" + toName.Replace(prefix) }

// Prefix is the inverse of [Of]. ok is false if path is not the path of a rule znode.
func Prefix(path string) (prefix string, ok bool) {
	name, ok := strings.CutPrefix(path, Root+"/")
	if !ok || strings.Contains(name, "/") {
		return "", false
	}
	prefix = fromName.Replace(name)
	return prefix, tiers.ValidPath(prefix)
}
