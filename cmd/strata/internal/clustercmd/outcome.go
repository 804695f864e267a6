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

	"github.com/strata-coord/strata/admin"
	"github.com/strata-coord/strata/cmd/strata/internal/cli"
)

// outcomeCodes has the exit code of each outcome except "applied".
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
		Long: `Tell what became of a write to the replicated tree whose answer was lost. Any member can be asked,
also after elections and restarts.

The error of the Go API contains the ID: "outcome unknown: write 1-3-4711: ...". For a write of a
ZooKeeper client, give its session and its xid, the client's number of the request. Writes on
eventual routes, such as /services, are not recorded: the result does not apply to them.

  applied    it changed the tree                                exit code 0
  failed     it was decided and changed nothing: see the error            3
  never      it was not applied, and never will be                        4
  forgotten  it is older than what is remembered (65,536 writes)          5
  open       with --look only: it may still arrive                        6
  ambiguous  the session may have used the xid for several writes         7

Every result except open and ambiguous is final: a write that has not been applied yet is sealed,
and rejected if it arrives later.

Some clients, such as kazoo, restart their xids on every connection. Until a write of the new
connection is decided, the result and the seal apply only to the previous connections. Pass a
--within that starts after the reconnect, so that an earlier write is not mistaken for yours.`,
		Example: `  strata outcome 1-3-4711
  strata outcome --session 0x1000000a3ab0001 --xid 17 --within 10m`,
		Args: cli.Args(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			query := url.Values{}
			switch byXid := session != "" || xid != 0; {
			case len(args) == 1 && byXid || len(args) == 0 && !byXid:
				return errors.New("say which write is meant: its ID, or --session and --xid")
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
	cmd.Flags().StringVar(&session, "session", "", "the session's id in hexadecimal, `0x...`")
	cmd.Flags().Int32Var(&xid, "xid", 0, "the `NUMBER` that the client gave to the request")
	cmd.Flags().DurationVar(&within, "within", 0, "the write was sent at most this `DURATION` "+
		"ago: excludes older writes and distinguishes never from forgotten")
	cmd.Flags().BoolVar(&look, "look", false, "seal nothing: the answer may be open")
	cli.OutputFlag(cmd.Flags(), &output)
	return cmd
}

func printOutcome(w io.Writer, body io.Reader, output string) error {
	raw, err := io.ReadAll(body)
	if err != nil {
		return fmt.Errorf("read the member's answer: %w", err)
	}
	var o admin.Outcome
	if err := json.Unmarshal(raw, &o); err != nil {
		return fmt.Errorf("the member's answer is none: %w", err)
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
		return "never: it was not applied, and never will be"
	case "ambiguous":
		text := "ambiguous: the session may have used this xid for several writes; " +
			"adjust --within or read the znode"
		if o.Write != "" {
			text += " (the latest candidate is write " + o.Write + ")"
		}
		return text
	case "forgotten":
		return "forgotten: it is older than what is remembered, or --within would tell that " +
			"it is not"
	}
	return o.Fate + ": not applied up to now; ask without --look for an answer that is final"
}
