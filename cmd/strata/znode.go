package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/tiers"
)

// znodeHelp ends the help of the commands on znodes.
const znodeHelp = `

It asks a member of the cluster: see --members, or STRATA_MEMBERS. Exit codes: 0, 3 if the znode
does not exist, 1 for any other failure.`

// znodeCommand is a command that is about the znode of its first argument.
type znodeCommand struct {
	cluster clusterClient
	output  string
	login   string           // the file of --login
	who     []tiers.Identity // whom it names; set by run
}

// register adds the flags that all of them have.
func (c *znodeCommand) register(cmd *cobra.Command) *cobra.Command {
	cmd.Long += znodeHelp
	c.cluster.register(cmd.Flags())
	loginFlag(cmd.Flags(), &c.login)
	outputFlag(cmd.Flags(), &c.output)
	return cmd
}

// run connects to the cluster, for what do does, until SIGTERM or SIGINT.
func (c *znodeCommand) run(
	do func(ctx context.Context, t data.Tree, cmd *cobra.Command, args []string) error,
) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		if err := checkOutput(c.output); err != nil {
			return err
		}
		ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGTERM, syscall.SIGINT)
		defer stop()
		a, err := c.cluster.connect(ctx)
		if err != nil {
			return err
		}
		defer a.Close()
		t, who, err := logIn(a, c.login, slog.New(slog.DiscardHandler))
		if err != nil {
			return err
		}
		c.who = who
		err = do(showProgress(ctx, cmd.ErrOrStderr(), cmd.Name()), t, cmd, args)
		if errors.Is(err, tiers.ErrNoNode) {
			complain(cmd.ErrOrStderr(), err)
			return codeNoZnode
		}
		return err
	}
}

// record is a znode, or an event, in JSON.
type record struct {
	Event string `json:"event,omitempty"`
	Path  string `json:"path"`
	// Value is there for those who asked for it, as one of these.
	Value       *string `json:"value,omitempty"`
	ValueBase64 []byte  `json:"value_base64,omitempty"` // of a value that is not in UTF-8
	Hidden      int     `json:"hidden,omitempty"`       // see data.Event
	*statRecord
}

type statRecord struct {
	Version      int32     `json:"version"`
	Size         int32     `json:"size"` // bytes
	NumChildren  int32     `json:"num_children"`
	Created      time.Time `json:"created"`
	Changed      time.Time `json:"changed"`
	Owner        string    `json:"owner,omitempty"` // of an ephemeral: its session, hexadecimal
	CreatedZxid  string    `json:"created_zxid"`    // hexadecimal, as those below
	ChangedZxid  string    `json:"changed_zxid"`
	ChildrenZxid string    `json:"children_zxid"`
}

func recordOf(path string, s *tiers.Stat) *record {
	r := &record{Path: path, statRecord: &statRecord{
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

func (r *record) with(value []byte) *record {
	if utf8.Valid(value) {
		text := string(value)
		r.Value = &text
	} else {
		r.ValueBase64 = value
	}
	return r
}

// printLine writes v as one line of JSON.
func printLine(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	return written(e.Encode(v))
}

func printText(w io.Writer, text string) error {
	_, err := io.WriteString(w, text)
	return written(err)
}

func written(err error) error {
	if err != nil {
		return fmt.Errorf("write to stdout: %w", err)
	}
	return nil
}

// statText is for people, one property a line.
func statText(path string, s *tiers.Stat) string {
	r := recordOf(path, s)
	text := fmt.Sprintf("path      %s\nversion   %d, of %s, zxid %s\ncreated   %s, zxid %s\n"+
		"size      %s\nchildren  %d, last changed by zxid %s\n",
		path, r.Version, r.Changed.Format(time.RFC3339), r.ChangedZxid,
		r.Created.Format(time.RFC3339), r.CreatedZxid, size(int64(r.Size)), r.NumChildren,
		r.ChildrenZxid)
	if r.Owner != "" {
		text += fmt.Sprintf("ephemeral of session %s\n", r.Owner)
	}
	return text
}

// eventText is one line for people and pipes. A value that would not fit on it, or that could be
// taken for a quoted one, is quoted as in Go.
func eventText(e *data.Event) string {
	if e.Kind != data.Present {
		return e.Kind.String() + " " + e.Path + "\n"
	}
	value := string(e.Value)
	plain := func(r rune) bool { return unicode.IsPrint(r) && r != utf8.RuneError }
	if strings.HasPrefix(value, `"`) || slices.ContainsFunc([]rune(value),
		func(r rune) bool { return !plain(r) }) {
		value = strconv.Quote(value)
	}
	return strings.TrimSuffix(e.Kind.String()+" "+e.Path+" "+value, " ") + "\n"
}

// outputFlag adds -o, which checkOutput validates.
func outputFlag(f *pflag.FlagSet, format *string) {
	f.StringVarP(format, "output", "o", "text", "`FORMAT`: text or json")
}

// printAs prints v as JSON if format is "json", and otherwise text.
func printAs(w io.Writer, format string, v any, text string) error {
	if err := checkOutput(format); err != nil {
		return err
	}
	if format == "json" {
		return printLine(w, v)
	}
	return printText(w, text)
}
