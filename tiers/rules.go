package tiers

import "strings"

// RulesPath is the parent of the znodes that store validation rules. Each path prefix that has a
// rule has one znode, named by [RulePath]. Package coord/config/rules reads and writes them.
const RulesPath = OwnPath + "/rules"

var (
	toRuleName   = strings.NewReplacer("%", "%25", "/", "%2F")
	fromRuleName = strings.NewReplacer("%25", "%", "%2F", "/")
)

// RulePath returns the path of the znode that stores the validation rule for prefix and its
// descendants.
func RulePath(prefix string) string { return RulesPath + "/" + toRuleName.Replace(prefix) }

// RulePrefix is the inverse of [RulePath]. ok is false if path is not the path of a rule znode.
func RulePrefix(path string) (prefix string, ok bool) {
	name, ok := strings.CutPrefix(path, RulesPath+"/")
	if !ok || strings.Contains(name, "/") {
		return "", false
	}
	prefix = fromRuleName.Replace(name)
	return prefix, ValidPath(prefix)
}
