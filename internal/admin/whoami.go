package admin

import (
	"net/http"

	"github.com/strata-coord/strata/internal/admin/httpapi"
	"github.com/strata-coord/strata/internal/api/httpjson"
)

// AccessAnswer is the response of /v1/access: the caller's name and role. Fields may be added.
type AccessAnswer struct {
	User string `json:"user"`
	Role string `json:"role"`
	// SignedIn is true if the caller authenticated as a user, and false if the caller was admitted
	// without credentials.
	SignedIn bool `json:"signed_in"`
}

func (h *handler) access(w http.ResponseWriter, r *http.Request) {
	c := httpapi.CallerOf(r)
	httpjson.WriteIndented(w, AccessAnswer{User: c.Name, Role: c.Role, SignedIn: c.SignedIn})
}

// Security is the response of /v1/security. Fields may be added.
type Security struct {
	// Warnings describe what is open to clients without credentials, each with its remedy.
	Warnings []string `json:"warnings"`
}

func (h *handler) security(w http.ResponseWriter, r *http.Request) {
	httpjson.WriteIndented(w, Security{append([]string{}, h.cfg.SecurityWarnings(r.Context())...)})
}
