package admin

import (
	"net/http"

	"github.com/strata-coord/strata/internal/httpjson"
)

// AccessAnswer is the response of /v1/access: the caller's name and role. Fields may be added.
type AccessAnswer struct {
	User string `json:"user"`
	Role string `json:"role"`
	// SignedIn is true if the caller authenticated as a user, and false if the caller was admitted
	// without credentials.
	SignedIn bool `json:"signed_in"`
}

func (h handler) access(w http.ResponseWriter, r *http.Request) {
	role, signedIn := h.cfg.Access.callerRole(r)
	httpjson.WriteIndented(w, AccessAnswer{User: UserOf(r), Role: role.String(), SignedIn: signedIn})
}

// callerRole returns the role of an authorized caller, and whether the caller is a signed-in user.
func (a *Access) callerRole(r *http.Request) (role Role, signedIn bool) {
	if a == nil {
		return Changes, false
	}
	if a.Users != nil {
		if users := a.Users(); len(users) > 0 {
			if u := identify(r, users); u != nil {
				return u.Role, true
			}
			return 0, false // the user was removed after the request was authorized
		}
	}
	if isLocal(r) {
		return Changes, false
	}
	return a.Strangers, false
}
