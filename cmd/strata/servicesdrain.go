package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/tiers"
)

func newServicesDrain(c *servicesCommand) *cobra.Command {
	why, undo := "", false
	cmd := &cobra.Command{
		Use:        "drain NAME ID",
		Short:      "Take an instance out of use: callers begin no new calls",
		SuggestFor: []string{"disable", "maintenance", "deregister", "unregister", "remove"},
		Long: `Take an instance out of use, without touching its program: it finishes the calls that it has, and
gets no new ones. That stays, also when the program loses its session, until you undo it or the
program ends.

Callers that know no states, such as ZooKeeper clients and release 0.1.0, still call it. An instance
of Curator, Spring Cloud or a server set is marked as these do it: without --why, and until its
program registers it again. One whose data is in no known form can't be marked.`,
		Example: `  strata services drain api 10.0.0.5:9090 --why "a new disk"
  strata services drain api 10.0.0.5:9090 --undo`,
		Args: arguments(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			dir, err := serviceDir(args[0])
			if err != nil {
				return err
			}
			return c.run(cmd, func(ctx context.Context, a discovery.Reader) error {
				ctx, cancel := context.WithTimeout(ctx, answerTime)
				defer cancel()
				state, done := discovery.Draining, "drains: callers begin no new calls"
				if undo {
					state, done = discovery.Passing,
						"takes calls again, if its check says that it is well"
				}
				err := discovery.Mark(ctx, a, dir, args[1], state,
					cmp.Or(os.Getenv("USER"), "an operator"), why)
				if errors.Is(err, tiers.ErrNoNode) {
					complain(cmd.ErrOrStderr(),
						fmt.Errorf("%s has no instance %s: \"strata services %s\" lists those "+
							"that there are", args[0], args[1], args[0]))
					return codeNoZnode
				}
				if err != nil {
					return err
				}
				if i, err := discovery.Get(ctx, a, dir, args[1]); err == nil &&
					i.Form != discovery.FormStrata {
					complain(cmd.ErrOrStderr(), fmt.Errorf("%s is registered in the form %q, which "+
						"says neither who nor why; its program may write over it", args[1], i.Form))
				}
				return printText(cmd.OutOrStdout(), fmt.Sprintf("%s %s\n", args[1], done))
			})
		},
	}
	cmd.Flags().StringVar(&why, "why", "", "the `REASON`, which others see")
	cmd.Flags().BoolVar(&undo, "undo", false, "give it back")
	return cmd
}
