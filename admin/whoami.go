package admin

import (
	"net/http"

	"github.com/strata-coord/strata/internal/httpjson"
)

// AccessAnswer is the body of /v1/access: what the caller may do. Fields may be added.
type AccessAnswer struct {
	User string `json:"user"`
	Role string `json:"role"`
	// SignedIn says that the caller is one of the users. Without users, it is somebody who reaches
	// the listener.
	SignedIn bool `json:"signed_in"`
}

func (h handler) access(w http.ResponseWriter, r *http.Request) {
	role, signedIn := h.cfg.Access.standing(r)
	httpjson.WriteIndented(w, AccessAnswer{User: UserOf(r), Role: role.String(), SignedIn: signedIn})
}

// standing returns the role of a caller who was admitted, and whether that is a user's.
func (a *Access) standing(r *http.Request) (role Role, signedIn bool) {
	if a == nil {
		return Changes, false
	}
	if a.Users != nil {
		if users := a.Users(); len(users) > 0 {
			if u := identify(r, users); u != nil {
				return u.Role, true
			}
			return 0, false // the users have just changed
		}
	}
	if local(r) {
		return Changes, false
	}
	return a.Strangers, false
}
