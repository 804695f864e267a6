package clustercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/admin"
	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord"
)

// leaver holds the flags of "strata leave".
type leaver struct {
	admin cli.AdminClient
	force bool
	yes   bool
}

func NewLeave() *cobra.Command {
	v := &leaver{}
	cmd := &cobra.Command{
		Use:   "leave",
		Short: "Remove the local member from its cluster permanently",
		Long: `Remove a running member from its cluster for good. It hands over the leadership if it leads, gives
up its vote, and stops. Its clients move to the other members with their sessions. Its directory
is marked and can't be used again; with an empty directory, the member may join again.

Without --yes the command only describes what it would do. A voter can't leave if the others have
no majority without it: first remove members that will never come back ("strata members remove").
--force is for others that answer slowly. If they are in fact gone, strong routes stand still
until they are back. The last voter can't leave.`,
		Example: `  strata leave          # who would leave, and what would stay
  strata leave --yes`,
		Args: cli.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return v.run(cmd.Context(), cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	f := cmd.Flags()
	f.SortFlags = false
	v.admin.RegisterFor(f, "the admin listener of the member that shall leave, `URL`")
	f.BoolVar(&v.force, "force", false, "also if no majority of the others answers in time")
	f.BoolVar(&v.yes, "yes", false, "do it")
	return cmd
}

func (v *leaver) run(ctx context.Context, stdout, stderr io.Writer) error {
	var s admin.Status
	if err := v.admin.Get(ctx, "/v1/status", &s); err != nil {
		return err
	}
	list, err := v.admin.Members(ctx)
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintf(stderr, "leave: %s\n", prospect(s.Member, list)); err != nil {
		return err
	}
	if !v.yes {
		return fmt.Errorf("this takes %s out of its cluster for good, and stops it: say --yes "+
			"to do it", s.Member)
	}
	query := url.Values{}
	if v.force {
		query.Set("force", "true")
	}
	body, err := v.admin.Do(ctx, http.MethodPost, "/v1/leave", query,
		http.Header{"Strata-Confirm": {"leave " + s.Member}}, nil)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(stdout, "%s: has left; it stops, and its directory does not start again\n",
		s.Member)
	return errors.Join(err, body.Close())
}

// prospect describes the leaving member and the quorum that remains.
func prospect(name string, list []admin.MemberStatus) string {
	role, voters, answer := "no part of the cluster", 0, 0
	var rest []string
	for _, m := range list {
		votes := m.Role == string(coord.Voter)
		switch {
		case m.Name == name && m.Role == "":
		case m.Name == name:
			if role = m.Role; m.Leader {
				role += ", the leader"
			}
		case m.Role != "":
			rest = append(rest, m.Name)
			if votes {
				voters++
				if m.Behind != nil {
					answer++
				}
			}
		}
	}
	if len(rest) == 0 {
		return fmt.Sprintf("%s (%s); nobody stays", name, role)
	}
	needed := voters/2 + 1
	return fmt.Sprintf("%s (%s) leaves; who stays: %s; votes then: %d, needed: %d, "+
		"answering now: %d", name, role, strings.Join(rest, ", "), voters, needed, answer)
}
