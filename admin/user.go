package admin

import (
	"context"
	"net/http"
)

type userKey struct{}

// user identifies the caller of a request.
type user struct {
	name     string
	signedIn bool
}

// UserOf returns the name of the caller of a request that was passed to one of the handlers in
// [Config]. It returns "" if the caller is unknown.
func UserOf(r *http.Request) string {
	u, _ := r.Context().Value(userKey{}).(user)
	return u.name
}

// SignedIn reports whether the caller authenticated as one of Access.Users, as opposed to being
// admitted without credentials.
func SignedIn(r *http.Request) bool {
	u, _ := r.Context().Value(userKey{}).(user)
	return u.signedIn
}

func withUser(r *http.Request, u user) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), userKey{}, u))
}
