package httpapi

import (
	"net/http"

	"github.com/strata-coord/strata/internal/api/httpjson"
	"github.com/strata-coord/strata/internal/api/longpoll"
)

// LimitWaiting is middleware that counts long polls and event streams against limit. The handlers'
// own limits cannot protect a listener, because it has handlers for several APIs and identities.
func LimitWaiting(limit longpoll.Limit, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet && waitsForChange(r) {
			if err := limit.Acquire(); err != nil {
				httpjson.Error(w, err)
				return
			}
			defer limit.Release()
		}
		next.ServeHTTP(w, r)
	})
}
