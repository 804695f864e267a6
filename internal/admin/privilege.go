package admin

import (
	"fmt"
	"net/http"
)

// privilege is what an endpoint requires of its caller. The table in paths.go gives each endpoint
// the least privilege that protects its data. The zero value denies every caller.
//
// Most privileges are just a role. Two properties refine that, because some endpoints apply ACLs
// and others cannot:
//
//   - An endpoint that returns only the status, or applies the caller's ACL identities, gives a
//     caller without a credential no more than the ZooKeeper port does. By default, such callers
//     may use it over loopback, and have the permissions of world:anyone.
//   - An endpoint that returns paths or session IDs regardless of ACLs is for operators. It refuses
//     the roles of applications, although these include [Reads].
type privilege struct {
	role      Role
	local     bool // by default, loopback callers need no credential
	operators bool // see caller.isOperator
}

var (
	viewStatus = privilege{role: Reads, local: true} // also the lists that follow ACLs
	register   = privilege{role: Registers, local: true}
	readData   = privilege{role: App, local: true}
	writeData  = privilege{role: Writer, local: true}
	changeData = privilege{role: Changes, local: true}

	// viewAccess is not local, so that a local caller learns from the refusal how to sign in.
	viewAccess = privilege{role: Reads}
	inspect    = privilege{role: Reads, operators: true}
	backUp     = privilege{role: BacksUp}
	administer = privilege{role: Changes}
)

// admits reports whether the role of c grants p.
func (p privilege) admits(c caller) bool {
	return c.role.satisfies(p.role) && (!p.operators || c.isOperator())
}

// requirement names the least privileged roles that grant p, in quotes.
func (p privilege) requirement() string {
	switch {
	case p.operators:
		return fmt.Sprintf("%q, %q or %q", Reads, BacksUp, Changes)
	case p.role == App: // neither role includes the other
		return fmt.Sprintf("%q or %q", App, BacksUp)
	}
	return fmt.Sprintf("%q", p.role)
}

// commandPrivilege returns the privilege that an AdminServer command requires. Some commands modify
// state even when they are sent with GET. A command that is not listed is for operators.
func commandPrivilege(r *http.Request) privilege {
	switch aliases[r.PathValue("name")] {
	case "", // the response only says that the command is unknown
		"ruok", "server_stats", "monitor", "configuration", "dirs", "environment", "hash",
		"get_trace_mask", "initial_configuration", "is_read_only", "last_snapshot", "leader",
		"observers", "system_properties", "voting_view", "watch_summary", "zabstate":
		return viewStatus
	case "snapshot":
		return backUp
	case "restore":
		if r.Method == http.MethodPost {
			return administer
		}
	case "set_trace_mask", "stat_reset", "connection_stat_reset", "observer_connection_stat_reset":
		return administer
	}
	return inspect
}
