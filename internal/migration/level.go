package migration

import "fmt"

// ProtectedLevel is the lowest feature level at which commands and Go calls derive the ACL of a new
// znode from its parent's. An imported cluster is below it until the finalization.
const ProtectedLevel = 3

// LevelWarning describes the risk of a feature level below ProtectedLevel, and its remedy.
func LevelWarning(level int) string {
	return fmt.Sprintf(`at feature level %d, commands and Go calls create open znodes below protected parents: run "strata upgrade --yes"`, level)
}
