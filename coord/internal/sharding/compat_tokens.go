package sharding

import (
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/strata-coord/strata/coord/lock/fence"
)

// A routed request has two token fields, as HTTP headers or gRPC metadata. The route field holds
// the primary's token, and the fencing field that of the caller's lock. Release 0.3.0 has only the
// fencing field, and expects the primary's token there. This file reconciles the two formats.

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
	// The fencing field counts even beside a route field, which a 0.3.0 client may have forwarded
	// from another request. Such a client reads only the first value of a rejection.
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

// TokenSender chooses the tokens that a client sends. It remembers the primaries that run release
// 0.3.0, which reject a lock's token. The zero value is ready to use, also concurrently.
type TokenSender struct {
	oldPrimaries sync.Map // the primary's token, by shard
}

// SentTokens holds the token fields of one attempt.
type SentTokens struct {
	Tokens
	// Withheld reports that the caller's fencing token was omitted for a 0.3.0 primary.
	Withheld bool

	sender *TokenSender
	shard  int
}

// WithheldReason explains why a server that requires a fencing token did not receive one.
const WithheldReason = "the primary runs Strata 0.3.0, which cannot receive a lock's fencing token with a routed request: upgrade it"

// Prepare returns the fields for an attempt at a shard's primary. caller holds the fields that the
// request already has.
func (s *TokenSender) Prepare(caller Tokens, shard int, token int64) SentTokens {
	route := []string{strconv.FormatInt(token, 10)}
	sent := SentTokens{Tokens: Tokens{route, caller.Fencing}, sender: s, shard: shard}
	if len(caller.Fencing) == 0 || slices.Equal(caller.Fencing, caller.Route) {
		// There is no lock's token, but at most this copy in a forwarded request.
		sent.Fencing = slices.Clone(route)
	} else if old, _ := s.oldPrimaries.Load(shard); old == route[0] {
		// Sending the primary's token instead would let a stale holder pass the server's fencing
		// check. Without a token, only handlers that have no such check run.
		sent.Fencing, sent.Withheld = nil, true
	}
	return sent
}

// Rejected reports whether the rejection values of a response refer to this attempt, which was then
// not executed. Otherwise, a handler has passed on the response to a request of its own.
func (t SentTokens) Rejected(rejection []string) bool {
	// An HTTP proxy may have joined the values.
	values := strings.Fields(strings.ReplaceAll(strings.Join(rejection, " "), ",", " "))
	switch {
	case slices.Contains(values, t.Route[0]):
		return true
	case t.Withheld:
		return slices.Equal(values, []string{"0"})
	case slices.Equal(values, t.Fencing):
		t.sender.oldPrimaries.Store(t.shard, t.Route[0])
		return true
	}
	return false
}
