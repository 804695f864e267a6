package sessioncmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/admin"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/resolver"
	"github.com/strata-coord/strata/tiers"
)

// responseTimeout is how long a member may take to respond, apart from waiting for a lease. It
// exceeds the time after which a member without a quorum fails the request.
const responseTimeout = 15 * time.Second

// endCommand holds the flags of "strata sessions end".
type endCommand struct {
	admin  cli.AdminClient
	noWait bool
	output string
	// send makes one request. It is sendHTTP except in tests.
	send func(ctx context.Context, id tiers.SessionID, wait bool) (admin.SessionEnd, error)
}

// End returns the command "strata sessions end".
func End() *cobra.Command {
	c := new(endCommand)
	c.send = c.sendHTTP
	cmd := &cobra.Command{
		Use:   "end ID",
		Short: "End a session, and free its locks once its lease has run out",
		Long: `End a session without its client's cooperation. The session can no longer write,
reconnect or renew its lease. Its ephemeral znodes are deleted once that lease has run out, which
takes up to its timeout, so a lock never has two holders. A session without ephemeral znodes on
strong or readonly routes has no lease, and ends immediately.

The command lists the znodes, and waits until the session has ended. Interrupting it does not undo
the request, which also survives elections and restarts.

The client sees an ordinary expiry. It may open a new session, and queue for its locks again.`,
		Example: `  strata sessions end 0x1000010a3ab01`,
		Args:    cli.Args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := api.ParseSessionID(args[0])
			if err != nil {
				return err
			}
			if err := cli.CheckOutput(c.output); err != nil {
				return err
			}
			return c.run(cmd.Context(), id, cmd.OutOrStdout())
		},
	}
	c.admin.Register(cmd.Flags())
	cli.OutputFlag(cmd.Flags(), &c.output)
	cmd.Flags().BoolVar(&c.noWait, "no-wait", false,
		"return once the cluster has committed the request, before the session's lease has run out")
	return cmd
}

func (c *endCommand) run(ctx context.Context, id tiers.SessionID, stdout io.Writer) error {
	end, err := c.request(ctx, id, 0)
	if err != nil {
		return err
	}
	if c.output == "text" {
		if err := cli.PrintText(stdout, describeEnd(&end)); err != nil {
			return err
		}
	}
	var text string
	if !end.Ended && !c.noWait {
		// The session can expire between the two requests.
		if err := c.await(ctx, id, end); err != nil && !errors.Is(err, cli.ErrGone) {
			return fmt.Errorf("session %v will end when its lease has run out, but waiting for that failed: %w", id, err)
		}
		end.Ended, end.RemainingMS = true, 0
		text = fmt.Sprintf("session %v has ended\n", id)
	}
	return cli.PrintAs(stdout, c.output, end, text)
}

// await waits until the session has ended. An election can prolong that, so after a timeout it
// fails only if the member does not respond to an immediate request either.
func (c *endCommand) await(ctx context.Context, id tiers.SessionID, end admin.SessionEnd) error {
	for !end.Ended {
		_, err := c.request(ctx, id, time.Duration(max(end.RemainingMS, 1))*time.Millisecond)
		if !errors.Is(err, errNoResponse) {
			return err
		}
		if end, err = c.request(ctx, id, 0); err != nil {
			return err
		}
	}
	return nil
}

var errNoResponse = errors.New("the member did not respond: repeat the command at another member")

// request ends the session. If lease is not zero, the member responds once the session has ended,
// which is expected to take that long.
func (c *endCommand) request(
	ctx context.Context, id tiers.SessionID, lease time.Duration,
) (admin.SessionEnd, error) {
	limited, cancel := resolver.WithTimeout(ctx, lease+responseTimeout)
	defer cancel()
	end, err := c.send(limited, id, lease > 0)
	if err != nil && limited.Err() != nil && ctx.Err() == nil {
		err = errNoResponse
	}
	return end, err
}

func (c *endCommand) sendHTTP(
	ctx context.Context, id tiers.SessionID, wait bool,
) (end admin.SessionEnd, err error) {
	path := "/v1/sessions/" + id.String()
	body, err := c.admin.Do(ctx, http.MethodDelete, path,
		url.Values{"wait": {strconv.FormatBool(wait)}},
		http.Header{"Strata-Confirm": {"end-session"}}, nil)
	if err == nil {
		err = cli.DecodeResponse(body, path, &end)
	}
	return end, err
}

// describeEnd returns the state of the session, and the znodes that its end deletes.
func describeEnd(end *admin.SessionEnd) string {
	state, verb := "has ended", "deleted"
	if !end.Ended {
		remaining := time.Duration(end.RemainingMS) * time.Millisecond
		state = fmt.Sprintf("is no longer renewed, and ends in about %v, when its lease has run out",
			max(remaining.Round(time.Second), time.Second))
		verb = "will delete"
	}
	var text strings.Builder
	fmt.Fprintf(&text, "session %s %s\n", cli.Quote(end.Session), state)
	for _, path := range end.Ephemerals {
		fmt.Fprintf(&text, "  %s %s\n", verb, cli.Quote(path))
	}
	if more := end.EphemeralCount - len(end.Ephemerals); more > 0 {
		fmt.Fprintf(&text, "  and %d more\n", more)
	}
	return text.String()
}
