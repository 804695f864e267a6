package admin

import (
	"fmt"
	"net/http"
)

// privilege is what an endpoint requires of its caller. The table gives each endpoint the least
// privilege that protects its data.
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

	open    bool // the caller is not identified, and needs no role
	console bool // browsers get the console, whose static files need only an allowed Host header
}

var (
	anybody     = privilege{open: true}
	viewConsole = privilege{open: true, console: true}
	viewRoot    = privilege{role: Reads, local: true, console: true}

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

// of returns the privilege that the request r requires.
func (p privilege) of(r *http.Request) privilege {
	if p == viewRoot && wantsConsole(r) {
		return viewConsole
	}
	return p
}

// permitsChanges reports whether p is the privilege of an endpoint that modifies state.
func (p privilege) permitsChanges() bool {
	return p.role == Registers || p.role == Writer || p.role == Changes
}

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
