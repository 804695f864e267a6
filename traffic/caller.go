package traffic

import (
	"context"
	"net/netip"
	"strings"
)

// MaxTag is the maximum length of a tag, in bytes.
const MaxTag = 256

// Caller describes the client on whose behalf a request is made.
type Caller struct {
	Client netip.AddrPort // the client's address, or zero for this process itself
	Tag    string         // the application or purpose, such as "shop-frontend"
	// Identities are the client's authenticated identities without secrets, such as "user:alice".
	// Traffic reports show the first one.
	Identities []string
	// Untold excludes the caller's requests from traffic statistics, because they are internal or
	// are part of a request that is already recorded.
	Untold bool
}

type callerKey struct{}

// WithTag returns a context that labels requests with tag. The tag appears in traffic reports, logs
// and configuration history, and grants no permissions. It is truncated to [MaxTag] bytes, and
// invalid UTF-8 is removed.
func WithTag(ctx context.Context, tag string) context.Context {
	c := CallerOf(ctx)
	c.Tag = tag
	return WithCaller(ctx, c)
}

// WithCaller is like [WithTag], but for a server that makes requests on behalf of another client.
func WithCaller(ctx context.Context, c Caller) context.Context {
	c.Tag = strings.ToValidUTF8(c.Tag[:min(len(c.Tag), MaxTag)], "")
	return context.WithValue(ctx, callerKey{}, c)
}

// CallerOf returns the Caller stored in ctx, or the zero Caller if there is none.
func CallerOf(ctx context.Context) Caller {
	c, _ := ctx.Value(callerKey{}).(Caller)
	return c
}
