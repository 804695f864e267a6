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

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/admin"
)

// leaveCommand holds the flags of "strata leave".
type leaveCommand struct {
	admin cli.AdminClient
	force bool
	yes   bool
}

func NewLeave() *cobra.Command {
	v := &leaveCommand{}
	cmd := &cobra.Command{
		Use:   "leave",
		Short: "Remove the local member from its cluster permanently",
		Long: `Remove a running member from its cluster permanently. The member transfers leadership
if it is the leader, gives up its vote, and exits. Its clients fail over to other members and keep
their sessions. Its data directory cannot be used again, but the member may rejoin with an empty
one. If the command is interrupted and the member still runs, repeat the command.

The member first waits, for at most a minute, until another member has its znodes on eventual
routes. With --force it does not, and znodes that no other member has can be lost.

Without --yes, the command only previews the change. The last voter cannot leave. Neither can a
voter without which too few voters could write, because they are down or their disks are full or
failing: first repair those, or remove them with "strata members remove". Use --force if the other
voters are merely slow to respond. If they actually cannot write, strong routes are unavailable
until they recover.`,
		Example: `  strata leave          # preview the change
  strata leave --yes`,
		Args: cli.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return v.run(cmd.Context(), cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	f := cmd.Flags()
	f.SortFlags = false
	v.admin.RegisterFor(f, "`URL` of the admin API of the member to remove")
	v.admin.PinMember()
	f.Lookup("members").Usage = "`HOST:PORT` of the member to remove (its --bind), instead of --admin"
	f.BoolVar(&v.force, "force", false,
		"leave even if a quorum of the remaining voters does not respond in time, or cannot write")
	f.BoolVar(&v.yes, "yes", false, "confirm that the member should leave the cluster permanently")
	return cmd
}

func (v *leaveCommand) run(ctx context.Context, stdout, stderr io.Writer) error {
	var s admin.Status
	if err := v.admin.Get(ctx, "/v1/status", &s); err != nil {
		return err
	}
	list, err := v.admin.Members(ctx)
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintf(stderr, "leave: %s\n", previewLeave(s.Member, list)); err != nil {
		return err
	}
	if !v.yes {
		return fmt.Errorf("this removes %s from its cluster permanently and stops it: pass --yes to confirm", s.Member)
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
	_, err = fmt.Fprintf(stdout,
		"%s: has left the cluster and is stopping; its data directory cannot be reused\n",
		s.Member)
	return errors.Join(err, body.Close())
}

// previewLeave describes the leaving member and the quorum that would remain.
func previewLeave(name string, list []admin.MemberStatus) string {
	role, voters, answer := "not in the cluster", 0, 0
	var rest []string
	for _, m := range list {
		votes := m.Role == string(coord.Voter)
		switch {
		case m.Name == name && m.Role == "":
		case m.Name == name:
			role = m.Role
			if m.Leader {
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
		return fmt.Sprintf("%s (%s); no members would remain", name, role)
	}
	needed := voters/2 + 1
	return fmt.Sprintf("%s (%s) would leave; remaining members: %s; voters: %d, quorum: %d, responding: %d", name, role, strings.Join(rest, ", "), voters, needed, answer)
}
