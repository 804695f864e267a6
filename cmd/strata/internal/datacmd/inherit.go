package datacmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/auth/aclinherit"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/tiers"
)

func newInherit() *cobra.Command {
	c := &aclCommand{}
	cmd := c.Register(&cobra.Command{
		Use:   "inherit [on|off]",
		Short: "Show or set whether ZooKeeper clients' znodes inherit ACLs",
		Long: `Show or change the cluster's ACL inheritance. While it is on, a znode that is created with the open
ACL, which is the default of ZooKeeper clients, derives its ACL from its parent. While it is off,
such a znode is open to every client, as in ZooKeeper. Existing znodes keep their ACLs.

A change requires a super user.`,
		Example: "  strata acl inherit on",
		Args:    cli.Args(0, 1),
		RunE:    c.Run(c.inherit),
	})
	cmd.ValidArgsFunction = cobra.FixedCompletions([]string{"on", "off"},
		cobra.ShellCompDirectiveNoFileComp)
	return cmd
}

func (c *aclCommand) inherit(
	ctx context.Context, t data.Tree, cmd *cobra.Command, args []string,
) error {
	if len(args) == 1 {
		if args[0] != "on" && args[0] != "off" {
			return fmt.Errorf("invalid argument %q: want on or off", args[0])
		}
		// A cluster without authentication has no super users, and accepts this claim instead. All
		// others ignore it.
		tier := tiers.As(t.Tier(), identity.Super())
		switch err := aclinherit.Set(ctx, tier, args[0] == "on"); {
		case errors.Is(err, tiers.ErrNoAuth): // not wrapped, because the usual hint advises a grant
			return errors.New("change ACL inheritance: permission denied: use the certificate of one of the members' --super-user identities")
		case err != nil:
			return fmt.Errorf("change ACL inheritance: %w", err)
		case args[0] == "on":
			cmd.PrintErrln(`Existing znodes keep their ACLs. Find open ones with "strata acl get -r /".`)
		}
	}
	_, err := t.Tier().Read(ctx, tiers.Query{Path: aclinherit.Path, Fresh: true})
	if err != nil && !errors.Is(err, tiers.ErrNoNode) {
		return err
	}
	on, text := err == nil, "off\n"
	if on {
		text = "on\n"
	}
	return c.Print(cmd, map[string]bool{"inherit": on}, text)
}
