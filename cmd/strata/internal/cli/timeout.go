package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
)

// longRunning lists the commands that a time limit must not interrupt: servers, and commands that
// hold a lock or a registration, or that supervise other processes.
var longRunning = []string{
	"strata serve", "strata agent", "strata lock", "strata migrate", "strata config sync",
	"strata services register",
}

// AddTimeouts adds --timeout to every command at or below cmd that sends requests to a cluster.
func AddTimeouts(cmd *cobra.Command) {
	if slices.Contains(longRunning, cmd.CommandPath()) {
		return
	}
	for _, sub := range cmd.Commands() {
		AddTimeouts(sub)
	}
	run := cmd.RunE
	if run == nil || cmd.Flag("members") == nil && cmd.Flag("admin") == nil {
		return
	}
	var limit time.Duration
	cmd.Flags().DurationVar(&limit, "timeout", 0,
		"stop the command after this `DURATION`, such as 10s (default: no overall limit)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if limit < 0 {
			return fmt.Errorf("--timeout %v: want a positive duration, or 0 for no limit", limit)
		} else if limit == 0 {
			return run(cmd, args)
		}
		ctx, cancel := context.WithTimeout(cmd.Context(), limit)
		defer cancel()
		cmd.SetContext(ctx)
		err := run(cmd, args)
		if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return fmt.Errorf("timed out after %v (--timeout): %w", limit, err)
		}
		return err
	}
}
