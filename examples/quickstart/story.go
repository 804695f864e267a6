package main

import (
	"context"
	"fmt"
	"io"
	"time"
)

// story prints the demo's progress, with the elapsed time.
type story struct {
	out   io.Writer
	begin time.Time
}

func (s *story) chapter(title string) { fmt.Fprintf(s.out, "\n%s\n", title) }

func (s *story) logf(format string, args ...any) {
	fmt.Fprintf(s.out, "%6.2fs  %s\n", time.Since(s.begin).Seconds(), fmt.Sprintf(format, args...))
}

// formatDuration rounds d for display.
func formatDuration(d time.Duration) string {
	switch {
	case d < 10*time.Microsecond:
		return d.String()
	case d < time.Millisecond:
		return d.Round(time.Microsecond).String()
	case d < time.Second:
		return d.Round(time.Millisecond).String()
	}
	return d.Round(10 * time.Millisecond).String()
}

// waitUntil blocks until holds returns true. It reevaluates holds each time changed receives.
func waitUntil(ctx context.Context, what string, changed <-chan struct{}, holds func() bool) error {
	for !holds() {
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("waiting for %s: %w", what, context.Cause(ctx))
		}
	}
	return nil
}
