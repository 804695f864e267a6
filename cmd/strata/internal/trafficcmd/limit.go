package trafficcmd

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/clusterquery"
	"github.com/strata-coord/strata/internal/text/confparse"
	"github.com/strata-coord/strata/internal/traffic/gate"
	"github.com/strata-coord/strata/internal/traffic/trafficjson"
	"github.com/strata-coord/strata/traffic"
)

// limitFields names the criteria that select the requests to which a rate limit applies. Each is
// both a flag and a parameter of /v1/limits.
var limitFields = []struct{ name, usage string }{
	{"client", "match requests from this IP `ADDRESS` or network, such as 10.0.0.0/24"},
	{"session", "match requests of the session with this `ID`"},
	{"identity", "match clients authenticated as `SCHEME:ID`, such as digest:alice"},
	{"tag", "match clients that identify themselves with this `TAG`"},
	{"path", "match requests for `PATH` and its descendants"},
	{"op", "match this `OPERATION`, such as getData, or the class read or write"},
}

// limitCommand holds the flags of "strata limit" or one of its subcommands.
type limitCommand struct {
	admin  *cli.AdminClient
	scope  scope
	output string
	flags  *pflag.FlagSet
	dry    bool
	during time.Duration
}

func NewLimit() *cobra.Command {
	admin := &cli.AdminClient{}
	c := &limitCommand{admin: admin, scope: scope{admin: admin}}
	cmd := &cobra.Command{
		Use:        "limit",
		Aliases:    []string{"limits"},
		SuggestFor: []string{"throttle", "quota", "ban", "block"},
		Short:      "Manage client rate limits",
		Long: `Set a rate limit that throttles clients on all members and agents, effective
immediately. Use "strata top" to find the busiest clients.

A rate limit consists of selectors and maximums. Requests that match all of the given selectors
(--client, --session, --identity, --tag, --path and --op) share the limit, which each member
enforces separately. Requests over the limit are delayed, not rejected, and sessions stay alive.
Clients beyond --sessions wait to connect. A new limit replaces one with the same selectors.`,
		Example: `  strata limit --client 10.0.0.7 --rate 100 --for 1h
  strata limit --tag nightly-report --path /config --op read --bytes 1MiB
  strata limit --client 10.0.0.0/24 --concurrent 10 --dry-run    # preview the throttled clients
  strata limit --client 10.0.0.7 --sessions 50 --watches 10000
  strata limit list
  strata limit rm --client 10.0.0.7`,
		Args: cli.Args(0, 0),
		RunE: c.set,
	}
	admin.Register(cmd.PersistentFlags())
	f := c.register(cmd)
	f.Float64("rate", 0, "allow `N` requests per second")
	f.Var(confparse.BytesFlag{Value: new(int64), Max: 1<<31 - 1}, "bytes",
		"allow this many `BYTES` per second, counting requests and responses")
	f.Int("concurrent", 0, "allow `N` in-flight requests")
	f.Int("watches", 0, "allow `N` active watches")
	f.Int("sessions", 0, "allow `N` connected sessions")
	cli.DurationVar(f, new(time.Duration), "for", 0,
		"remove the limit after `DURATION` (default: never)")
	f.BoolVar(&c.dry, "dry-run", false, "sample the requests of all members and report which clients the limit would throttle, without setting it")
	cli.DurationVar(f, &c.during, "during", 10*time.Second,
		"with --dry-run, sample requests for this `DURATION`")
	c.scope.register(f, "with --dry-run, ")
	cmd.AddCommand(newLimitList(admin), newLimitRemove(admin))
	return cmd
}

// register adds the flags that select the requests to which a rate limit applies.
func (c *limitCommand) register(cmd *cobra.Command) *pflag.FlagSet {
	c.flags = cmd.Flags()
	c.flags.SortFlags = false
	for _, f := range limitFields {
		c.flags.String(f.name, "", f.usage)
	}
	cli.OutputFlag(c.flags, &c.output)
	return c.flags
}

// query encodes the flags as query parameters.
func (c *limitCommand) query() url.Values {
	q := url.Values{}
	for _, f := range limitFields {
		if c.flags.Changed(f.name) {
			q.Set(f.name, c.flags.Lookup(f.name).Value.String())
		}
	}
	if q.Has("identity") {
		q.Set("identity", normalizeIdentity(q.Get("identity")))
	}
	for _, name := range []string{"rate", "bytes", "concurrent", "watches", "sessions",
		"for"} {
		if f := c.flags.Lookup(name); f != nil && f.Changed {
			q.Set(name, f.Value.String())
		}
	}
	return q
}

func (c *limitCommand) set(cmd *cobra.Command, _ []string) error {
	if err := cli.CheckOutput(c.output); err != nil {
		return err
	}
	q := c.query()
	if err := api.CheckLimitSelectors(q); err != nil {
		return err
	}
	l, err := api.ParseLimit(q, time.Now())
	if err == nil {
		err = gate.Complete(&l)
	}
	if err != nil {
		err = fmt.Errorf("%w: see %q", err, cmd.CommandPath()+" --help")
		if l.Name() == "" {
			err = fmt.Errorf("%w, or run %q to show the existing limits", err,
				cmd.CommandPath()+" list")
		}
		return err
	}
	if c.dry {
		return c.dryRun(cmd, q)
	}
	if c.scope.local {
		return errors.New("--local requires --dry-run: a rate limit always applies to all members and agents")
	}
	err = endpoint{"/v1/limits", &l}.call(cmd.Context(), c.admin, http.MethodPut, q)
	if err != nil {
		return err
	}
	if c.output == "json" {
		return cli.PrintJSON(cmd.OutOrStdout(), l)
	}
	until := "until removed with \"strata limit rm\""
	if !l.Until.IsZero() {
		until = "until " + l.Until.Local().Format(time.DateTime)
	}
	return cli.PrintText(cmd.OutOrStdout(), fmt.Sprintf("%s: %s per member, %s\n",
		cli.Quote(l.Name()),
		maximumsText(&l), until))
}

func (c *limitCommand) dryRun(cmd *cobra.Command, q url.Values) error {
	q.Set("during", c.during.String())
	if cli.IsTerminal(cmd.ErrOrStderr()) {
		fmt.Fprintf(cmd.ErrOrStderr(), "sampling requests for %v\n", c.during)
	}
	var a trafficjson.Trial
	err := c.scope.get(cmd.Context(), q, endpoint{"/v1/limits/cluster/trial", &a},
		endpoint{"/v1/limits/trial", &a}, &a.Coverage)
	if err != nil {
		return err
	}
	if a.Coverage.Scope == clusterquery.ScopeCluster || !isAgent(cmd.Context(), c.admin) {
		a.AgentsNote = agentsNote(q)
	}
	forwarded := func(v gate.Victim) bool { return v.Agent != "" }
	if q.Get("identity") != "" && slices.ContainsFunc(a.Clients, forwarded) {
		a.Notes = append(a.Notes, identityNote)
	}
	if c.output == "json" {
		return cli.PrintJSON(cmd.OutOrStdout(), a)
	}
	return printTrial(cmd.OutOrStdout(), &a)
}

// maximumsText formats what a rate limit allows, such as "100 requests/s, 50 sessions".
func maximumsText(l *traffic.Limit) string {
	var all []string
	if l.Rate > 0 {
		all = append(all, strconv.FormatFloat(l.Rate, 'f', -1, 64)+" requests/s")
	}
	if l.Bytes > 0 {
		all = append(all, cli.FormatBytes(l.Bytes)+"/s")
	}
	if l.Concurrent > 0 {
		all = append(all, strconv.Itoa(l.Concurrent)+" concurrent requests")
	}
	all = append(all, formatCounts(l, l.Watches, l.Sessions)...)
	return cmp.Or(strings.Join(all, ", "), "nothing")
}

// formatCounts formats the numbers of watches and sessions, omitting those that l does not limit.
func formatCounts(l *traffic.Limit, watches, sessions int) (all []string) {
	count := func(n int, one, many string) {
		if n != 1 {
			one = many
		}
		all = append(all, strconv.Itoa(n)+" "+one)
	}
	if l.Watches > 0 {
		count(watches, "watch", "watches")
	}
	if l.Sessions > 0 {
		count(sessions, "session", "sessions")
	}
	return all
}

func newLimitRemove(admin *cli.AdminClient) *cobra.Command {
	c := &limitCommand{admin: admin}
	cmd := &cobra.Command{
		Use:        "rm",
		SuggestFor: []string{"delete", "unset", "clear"},
		Short:      "Remove a rate limit",
		Long:       "Remove a rate limit. Pass the same selectors that were used to set it.",
		Example:    "  strata limit rm --client 10.0.0.7",
		Args:       cli.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := cli.CheckOutput(c.output); err != nil {
				return err
			}
			var l traffic.Limit
			q := c.query()
			if err := api.CheckLimitSelectors(q); err != nil {
				return err
			}
			err := endpoint{"/v1/limits", &l}.call(cmd.Context(), c.admin, http.MethodDelete, q)
			// A stored limit can have the identity as it was written, as the HTTP API keeps it.
			written := c.flags.Lookup("identity").Value.String()
			if err != nil && written != q.Get("identity") {
				q.Set("identity", written)
				err = endpoint{"/v1/limits", &l}.call(cmd.Context(), c.admin, http.MethodDelete, q)
			}
			if err != nil {
				return err
			}
			if c.output == "json" {
				return cli.PrintJSON(cmd.OutOrStdout(), l)
			}
			return nil
		},
	}
	c.register(cmd)
	return cmd
}

// normalizeIdentity converts the value of --identity to the form that servers match.
func normalizeIdentity(text string) string {
	if subject, ok := strings.CutPrefix(text, "x509:"); ok {
		return "x509:" + identity.NormalizeSubject(subject)
	}
	return text
}
