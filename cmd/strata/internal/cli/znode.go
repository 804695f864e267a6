package cli

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/admin/watchjson"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/tiers"
)

// ZnodeHelp is appended to the help text of every command that operates on znodes.
const ZnodeHelp = `

The command connects to the cluster given by --members or STRATA_MEMBERS. It exits with 0 on
success, 3 if a znode that it requires does not exist, and 1 on any other failure that has no exit
code of its own.`

// ZnodeCommand holds the connection and the common flags of a command on znodes.
type ZnodeCommand struct {
	Cluster ClusterClient
	Output  string
	login   string           // the file name given by --login
	Who     []tiers.Identity // the identity of --login; set by Run
	Member  string           // the member that accepted the connection; set by Run
}

// Register adds the common flags and help text to cmd, and returns it.
func (c *ZnodeCommand) Register(cmd *cobra.Command) *cobra.Command {
	cmd.Long += ZnodeHelp
	c.Cluster.CompletePaths(cmd)
	c.Cluster.Register(cmd.Flags())
	LoginFlag(cmd.Flags(), &c.login)
	OutputFlag(cmd.Flags(), &c.Output)
	return cmd
}

// Run returns a cobra RunE function that connects to the cluster, logs in and calls the given
// function. SIGTERM and SIGINT cancel that function's context.
func (c *ZnodeCommand) Run(
	do func(ctx context.Context, t data.Tree, cmd *cobra.Command, args []string) error,
) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		if err := CheckOutput(c.Output); err != nil {
			return err
		}
		ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGTERM, syscall.SIGINT)
		defer stop()
		if stdin, ok := cmd.InOrStdin().(fs.File); ok {
			cmd.SetIn(timedInput{stdin, ctx})
		}

		a, err := c.Cluster.Connect(ctx)
		if err != nil {
			return err
		}
		defer a.Close()
		t, who, err := LogIn(a, c.login, slog.New(slog.DiscardHandler))
		if err != nil {
			return err
		}
		c.Who, c.Member = who, a.Member()
		err = do(ShowProgress(ctx, cmd.ErrOrStderr(), cmd.Name()), t, cmd, args)
		if errors.Is(err, tiers.ErrNoNode) {
			return Fail(cmd, ExitNotFound, err)
		}
		return err
	}
}

// Print prints v as JSON, or else text, as --output selects.
func (c *ZnodeCommand) Print(cmd *cobra.Command, v any, text string) error {
	return PrintAs(cmd.OutOrStdout(), c.Output, v, text)
}

// ZnodeRecord is the JSON output for a znode or a watch event. It extends the record of the HTTP
// API with the remaining metadata.
type ZnodeRecord struct {
	watchjson.Record
	// HasTTL marks a TTL znode. Only "strata stat" sets it, because a Stat does not include it.
	HasTTL bool `json:"has_ttl,omitempty"`
	*statRecord
}

// statRecord has the fields of a Stat that api.Znode lacks.
type statRecord struct {
	NumChildren  int32     `json:"num_children"`
	Created      time.Time `json:"created"`
	Changed      time.Time `json:"changed"`
	ChildrenZxid string    `json:"children_zxid"`
}

func newStatRecord(s *tiers.Stat) *statRecord {
	return &statRecord{
		NumChildren: s.NumChildren, ChildrenZxid: s.Pzxid.String(),
		Created: time.UnixMilli(s.Ctime).UTC(), Changed: time.UnixMilli(s.Mtime).UTC(),
	}
}

// NewZnodeRecord returns the JSON record of a znode, without its value.
func NewZnodeRecord(path string, s *tiers.Stat) *ZnodeRecord {
	z := api.NewZnode(nil, s)
	z.Value = nil // even if the value is empty
	return &ZnodeRecord{Path: path, Znode: z, statRecord: newStatRecord(s)}
}

// NewEventRecord returns the JSON record of a watch event.
func NewEventRecord(e *data.Event) *ZnodeRecord {
	r := &ZnodeRecord{Record: watchjson.NewRecord(e)}
	if e.Kind == data.Present {
		r.statRecord = newStatRecord(&e.Stat)
	}
	return r
}

// WithValue adds the value to r, in base64 if it is not valid UTF-8, and returns r.
func (r *ZnodeRecord) WithValue(value []byte) *ZnodeRecord {
	r.SetValue(value)
	return r
}
