package clustercmd

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/admin"
)

// outcomeCodes maps each outcome of a write, except "applied", to the command's exit code.
var outcomeCodes = map[string]cli.ExitCode{
	"failed": 3, "never": 4, "forgotten": 5, "open": 6, "ambiguous": 7,
}

func NewOutcome() *cobra.Command {
	c := &cli.AdminClient{}
	var session, output string
	var xid int32
	var within time.Duration
	look := false
	cmd := &cobra.Command{
		Use:   "outcome [ID]",
		Short: "Look up the outcome of a write whose response was lost",
		Long: `Look up the outcome of a write to the replicated tree whose response was lost. Any
member can report it, even after elections and restarts.

For a write through the Go API, pass the write ID from its error, such as 1-3-4711 in "outcome
unknown: write 1-3-4711: ...". For a write by a ZooKeeper client, pass the client's session ID with
--session, and the write's xid (the client's request number) with --xid.

Do not use this command for writes on eventual routes, such as /services. The cluster does not
record their outcomes, so a lookup by xid can report "never" for a write that was applied. Read the
znode instead.

  RESULT     MEANING                                                      EXIT CODE
  applied    the write changed the tree                                   0
  failed     the write was rejected with an error and changed nothing     3
  never      the write was not applied, and never will be                 4
  forgotten  the write is older than the retained outcomes                5
  open       the write may still be applied (only with --look)            6
  ambiguous  the session may have used the xid for several writes         7

Every result except "open" and "ambiguous" is final. To guarantee that, the command seals a write
that has not been applied yet: the cluster rejects the write if it arrives later.

Some ZooKeeper clients, such as kazoo, restart their xids on every connection. The cluster notices
the restart only when it commits a write from the new connection. Until then, a lookup by xid covers
only the previous connections: "applied" or "failed" can describe an earlier write with the same
xid, and "never" does not prevent a write on the new connection from being applied.

If a client that restarts its xids sent your write after reconnecting, choose a --within duration
that reaches back to the write, but not to the reconnect. An earlier write with the same xid then
gives the result "ambiguous", instead of being mistaken for yours.`,
		Example: `  strata outcome 1-3-4711
  strata outcome --session 0x1000000a3ab0001 --xid 17 --within 10m`,
		Args: cli.Args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			query := url.Values{}
			switch byXid := session != "" || xid != 0; {
			case len(args) == 1 && byXid || len(args) == 0 && !byXid:
				return errors.New("identify the write either by its ID, or by --session and --xid")
			case byXid:
				query.Set("session", session)
				query.Set("xid", strconv.Itoa(int(xid)))
			default:
				query.Set("write", args[0])
			}
			if within != 0 {
				query.Set("within", within.String())
			}
			method := http.MethodPost
			if look {
				method = http.MethodGet
			}
			body, err := c.Do(cmd.Context(), method, "/v1/outcome", query, nil, nil)
			if err != nil {
				return err
			}
			defer body.Close()
			err = printOutcome(cmd.OutOrStdout(), body, output)
			if len(args) == 0 && output == "text" && errors.Is(err, outcomeCodes["never"]) {
				cmd.PrintErrln("note: this result does not cover eventual routes, such as /services")
			}
			return err
		},
	}
	c.Register(cmd.Flags())
	cmd.Flags().StringVar(&session, "session", "",
		"hexadecimal `ID` of the ZooKeeper session that sent the write")
	cmd.Flags().Int32Var(&xid, "xid", 0,
		"request `NUMBER` (xid) that the ZooKeeper client assigned to the write")
	cli.DurationVar(cmd.Flags(), &within, "within", 0,
		"consider only writes sent within this `DURATION`, which also distinguishes \"never\" from \"forgotten\"")
	cmd.Flags().BoolVar(&look, "look", false,
		"do not seal a pending write against being applied later; the result may be \"open\"")
	cli.OutputFlag(cmd.Flags(), &output)
	return cmd
}

func printOutcome(w io.Writer, body io.Reader, output string) error {
	raw, err := io.ReadAll(body)
	if err != nil {
		return fmt.Errorf("look up the outcome of the write: read the admin API response: %w", err)
	}
	var o admin.Outcome
	if err := json.Unmarshal(raw, &o); err != nil {
		return fmt.Errorf("look up the outcome of the write: decode the admin API response: %w",
			err)
	}
	switch output {
	case "json":
		_, err = w.Write(raw)
	case "text":
		_, err = fmt.Fprintln(w, outcomeText(&o))
	default:
		return fmt.Errorf("--output %q: want text or json", output)
	}
	if code := outcomeCodes[o.Fate]; err == nil && code != 0 {
		return code
	}
	return err
}

// outcomeText formats an outcome as one line.
func outcomeText(o *admin.Outcome) string {
	at := ""
	if o.Time != nil {
		at = " at " + o.Time.Format(time.RFC3339)
	}
	switch o.Fate {
	case "applied":
		text := fmt.Sprintf("applied as zxid 0x%x%s", o.Zxid, at)
		if o.Path != "" {
			text += ", created " + o.Path
		}
		return text
	case "failed":
		return fmt.Sprintf("failed%s, and changed nothing: op %d on %s: %s", at, o.Op,
			o.Path, o.Error)
	case "never":
		return "never: the write was not applied, and never will be"
	case "ambiguous":
		text := "ambiguous: the session may have used this xid for several writes; adjust --within or read the znode"
		if o.Write != "" {
			text += " (the latest candidate is write " + o.Write + ")"
		}
		return text
	case "forgotten":
		return "forgotten: the write may be older than the retained outcomes; if it was sent recently, pass --within or shorten it"
	}
	return o.Fate + ": the write has not been applied yet; omit --look for a final result"
}
