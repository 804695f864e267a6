package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/admin"
	"github.com/strata-coord/strata/coord"
)

func newUpgrade() *cobra.Command {
	c, yes, output := &adminClient{}, false, ""
	cmd := &cobra.Command{
		Use:   "upgrade",
		Short: "Raise the cluster's feature level",
		Long: `Let the cluster use the features of its new version, once all members run it.

Members of neighbouring versions work together. The cluster then works at the level of the older
version, and each member can go back to it. This command raises the level for good: afterwards, no
member can go back to the older version.

Without --yes it only shows the cluster's level, and which members can't follow yet. The level
can't be raised while there are any, even if they are away.`,
		Example: `  strata upgrade          # can it be done?
  strata upgrade --yes`,
		Args: arguments(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := checkOutput(output); err != nil {
				return err
			}
			u, err := c.outlook(cmd.Context())
			if err != nil {
				return err
			}
			raises := yes && u.Level != u.Newest && len(u.Waits) == 0
			if output == "text" || !raises { // JSON output is one document, with the final level
				err = printAs(cmd.OutOrStdout(), output, u, "level "+describe(u)+"\n")
			}
			if err != nil || u.Level == u.Newest {
				return err
			}
			switch {
			case len(u.Waits) > 0:
				return errors.New("the level stays: " + strings.Join(u.Waits, "; "))
			case !yes:
				return errors.New("after this no member can go back to the version before: say " +
					"--yes to do it")
			}
			body, err := c.do(cmd.Context(), http.MethodPost, "/v1/upgrade", nil,
				http.Header{"Strata-Confirm": {"upgrade"}}, nil)
			if err != nil {
				return err
			}
			u.Level = u.Newest
			err = printAs(cmd.OutOrStdout(), output, u, fmt.Sprintf("raised to level %d\n", u.Level))
			return errors.Join(err, body.Close())
		},
	}
	c.register(cmd.Flags())
	outputFlag(cmd.Flags(), &output)
	cmd.Flags().BoolVar(&yes, "yes", false, "do it")
	return cmd
}

// outlook asks a member for its view.
func (c *adminClient) outlook(ctx context.Context) (*admin.Upgrade, error) {
	var s admin.Status
	if err := c.get(ctx, "/v1/status", &s); err != nil {
		return nil, err
	}
	if s.Role == admin.RoleAgent {
		return nil, errors.New("this is an agent: ask a member")
	}
	if s.Upgrade == nil {
		return nil, fmt.Errorf("member %s, of version %s, knows of no levels yet: start it with a "+
			"newer version, or ask another one", s.Member, s.Version)
	}
	return s.Upgrade, nil
}

// describe is a line about the cluster's level.
func describe(u *admin.Upgrade) string {
	switch {
	case u.Level == u.Newest:
		return fmt.Sprintf("%d, the newest that its members know", u.Level)
	case len(u.Waits) > 0:
		return fmt.Sprintf("%d, and %d once all members can follow: %s", u.Level, u.Newest,
			strings.Join(u.Waits, "; "))
	}
	return fmt.Sprintf("%d; all members can follow to %d: \"strata upgrade\"", u.Level, u.Newest)
}

// levelLine is that of strata status; members that know of no levels have none.
func levelLine(s *admin.Status) string {
	if s.Upgrade == nil {
		return ""
	}
	return fmt.Sprintf("level     %s\n", describe(s.Upgrade))
}

// upgrade raises the cluster's level, for admin.
func (v *memberBackend) upgrade(ctx context.Context) error {
	node, err := v.opened()
	if err != nil {
		return err
	}
	_, err = node.Upgrade(ctx)
	return err
}

// upgradeStatus is a node's outlook as admin tells it.
func upgradeStatus(u coord.Upgrade) *admin.Upgrade {
	return &admin.Upgrade{Level: u.Level, Newest: u.Newest, Waits: append([]string{}, u.Waits...)}
}
