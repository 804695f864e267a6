package cli

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os/signal"
	"syscall"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/coord/data"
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

// ZnodeRecord is the JSON output for a znode or a watch event.
type ZnodeRecord struct {
	Event string `json:"event,omitempty"`
	Path  string `json:"path"`
	// At most one of Value and ValueBase64 is set.
	Value       *string `json:"value,omitempty"`
	ValueBase64 []byte  `json:"value_base64,omitempty"` // set if the value is not valid UTF-8
	Hidden      int     `json:"hidden,omitempty"`       // number of znodes skipped because of ACLs
	// Last and Zxid are the mark of a watch event, as in data.Event. Zxid is hexadecimal, and empty
	// unless the mark is consistent.
	Last bool   `json:"last,omitempty"`
	Zxid string `json:"zxid,omitempty"`
	// HasTTL marks a TTL znode. Only "strata stat" sets it, because a Stat does not include it.
	HasTTL bool `json:"has_ttl,omitempty"`
	*statRecord
}

type statRecord struct {
	Version     int32     `json:"version"`
	Size        int32     `json:"size"` // in bytes
	NumChildren int32     `json:"num_children"`
	Created     time.Time `json:"created"`
	Changed     time.Time `json:"changed"`
	// hexadecimal session ID of an ephemeral's owner
	Owner        string `json:"owner,omitempty"`
	CreatedZxid  string `json:"created_zxid"` // all zxids are hexadecimal
	ChangedZxid  string `json:"changed_zxid"`
	ChildrenZxid string `json:"children_zxid"`
}

// NewZnodeRecord returns the JSON record of a znode, without its value.
func NewZnodeRecord(path string, s *tiers.Stat) *ZnodeRecord {
	r := &ZnodeRecord{Path: path, statRecord: &statRecord{
		Version: s.Version, Size: s.DataLength, NumChildren: s.NumChildren,
		Created: time.UnixMilli(s.Ctime).UTC(), Changed: time.UnixMilli(s.Mtime).UTC(),
		CreatedZxid: s.Czxid.String(), ChangedZxid: s.Mzxid.String(),
		ChildrenZxid: s.Pzxid.String(),
	}}
	if s.EphemeralOwner != 0 {
		r.Owner = s.EphemeralOwner.String()
	}
	return r
}

// WithValue adds the value to r, in base64 if it is not valid UTF-8, and returns r.
func (r *ZnodeRecord) WithValue(value []byte) *ZnodeRecord {
	if utf8.Valid(value) {
		r.Value = new(string(value))
	} else {
		r.ValueBase64 = value
	}
	return r
}
