package routing

import (
	"fmt"
	"strings"
)

// Unfinished describes the step that a route change has reached, and its effect on clients. It
// returns "" if no route change is in progress.
func (s *Settings) Unfinished() string {
	if s.Move == nil {
		if len(s.Closed) == 0 {
			return ""
		}
		return fmt.Sprintf("a route change of %s is in progress: requests there fail until the leader completes or abandons it",
			strings.Join(s.Closed, ", "))
	}
	const cleanup = "its unused copy is not deleted yet, which blocks further moves: the cleanup needs every member, so restart or remove failed members"
	prefixes := strings.Join(s.Move.prefixes(), ", ")
	switch {
	case len(s.Closed) > 0:
		return fmt.Sprintf("the move of %s to another tier is in progress: writes there fail until every member has the copy, or the leader abandons the move",
			prefixes)
	case s.switched():
		return fmt.Sprintf("the move of %s has switched the route, but %s", prefixes, cleanup)
	}
	return fmt.Sprintf("the move of %s was abandoned, and %s; then repeat the move", prefixes, cleanup)
}
