package sharding

import (
	"slices"
	"strconv"
	"strings"

	"github.com/strata-coord/strata/coord/lock/fence"
)

// A routed request has two token fields, as HTTP headers or gRPC metadata. The route field holds
// the primary's token, and the fencing field that of the caller's lock. The two are unrelated, so a
// client never sends the primary's token as a lock's. A server accepts it in either field.

// Tokens holds the values of a request's token fields.
type Tokens struct{ Route, Fencing []string }

// Admit passes the primary's token, or 0 if the request has none, to admit. If admit fails, it
// returns the values with which the response must mark the rejection. If the token is malformed,
// the error is fence.ErrNoToken.
func (t Tokens) Admit(admit func(token int64) error) (rejection []string, err error) {
	var tokens []int64
	if len(t.Route) > 0 {
		token, err := parseField(t.Route)
		if err != nil {
			return nil, err
		}
		tokens = append(tokens, token)
	}
	// The fencing field counts even beside a route field, because a client that sets only the
	// former may have forwarded the latter from another request. The fencing token comes first in a
	// rejection.
	switch token, err := parseField(t.Fencing); {
	case err == nil && !slices.Contains(tokens, token):
		tokens = slices.Insert(tokens, 0, token)
	case len(tokens) > 0:
	case len(t.Fencing) > 0:
		return nil, err
	default:
		tokens = []int64{0}
	}
	for _, token := range tokens {
		if err = admit(token); err == nil {
			return nil, nil
		}
		rejection = append(rejection, strconv.FormatInt(token, 10))
	}
	return rejection, err
}

func parseField(values []string) (int64, error) {
	if len(values) != 1 {
		return 0, fence.ErrNoToken
	}
	return fence.ParseToken(values[0])
}

// Routed returns the fields that an attempt at a shard's primary adds to its request.
func Routed(token int64) Tokens { return Tokens{Route: []string{strconv.FormatInt(token, 10)}} }

// Rejected reports whether the rejection values of a response refer to this attempt, which was then
// not executed. Otherwise, a handler has passed on the response to a request of its own.
func (t Tokens) Rejected(rejection []string) bool {
	// An HTTP proxy may have joined the values.
	values := strings.Fields(strings.ReplaceAll(strings.Join(rejection, " "), ",", " "))
	return slices.Contains(values, t.Route[0])
}
