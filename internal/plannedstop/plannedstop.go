// Package plannedstop carries the options of "strata prepare-stop" from the admin API to a member.
package plannedstop

import "context"

type demotionKey struct{}

// WithDemotion marks a call of coord.Node.PrepareStop as an explicit request to give up the
// member's vote.
func WithDemotion(ctx context.Context) context.Context {
	return context.WithValue(ctx, demotionKey{}, true)
}

// WantsDemotion reports whether ctx was derived from WithDemotion.
func WantsDemotion(ctx context.Context) bool { return ctx.Value(demotionKey{}) != nil }
