package configcmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord/config/rules"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/document"
	"github.com/strata-coord/strata/tiers"
)

func newConfigRule() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "rule",
		Aliases: []string{"rules"},
		Short:   "Manage validation rules for values",
		Long: `Manage validation rules. A rule applies to a znode and its descendants. Members
reject writes that violate it, whether they come from this command, an agent, a Go application or a
ZooKeeper client.

A rule consists of a JSON Schema, CEL conditions, or both. It applies equally to JSON, YAML and TOML
documents.`,
		Args: cli.Args(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newRuleSet(), newRuleGet(), newRuleList(), newRuleRemove(), newRuleTest())
	return cmd
}

// ruleFlags hold the definition of a rule.
type ruleFlags struct {
	schema, format   string
	checks, messages []string
	keep, dry        bool
}

func newRuleSet() *cobra.Command {
	c, f := &configCommand{}, &ruleFlags{}
	cmd := c.Register(&cobra.Command{
		Use:        "set PATH",
		Short:      "Set or replace the validation rule of a path",
		SuggestFor: []string{"add", "create"},
		Long: `Set the validation rule of a path, replacing any existing rule. Existing values are
validated first. If any violate the rule, the command lists them, changes nothing and exits with 4.
When it exits with 0, every member enforces the rule.

The command can validate only the existing values that you may read. It skips the others and prints
their number on stderr. The rule still applies to their next write.

Setting a rule requires the ACL permission admin on PATH, and on every znode below it that has
children. Childless znodes are exempt, because the administrator of their parent could replace them
anyway.

A check is a CEL expression with the variables "value" (the parsed document), "text" (the raw value)
and "path" (the znode's path).`,
		Example: `  strata config rule set /config/limits --schema limits.schema.json
  strata config rule set /config/limits --check 'value.min <= value.max' \
    --message 'min is above max'
  strata config rule set /config --check 'size(text) < 100000'
  strata config rule set /config/app --format yaml --dry-run`,
		Args: cli.Args(1, 1),
		RunE: c.Run(func(
			ctx context.Context, t data.Tree, cmd *cobra.Command, args []string,
		) error {
			return c.setRule(ctx, t, cmd, args[0], f)
		}),
	})
	fs := cmd.Flags()
	fs.StringVar(&f.schema, "schema", "",
		"`FILE` containing a JSON Schema in JSON or YAML, or - for stdin")
	fs.StringArrayVar(&f.checks, "check", nil,
		"CEL `CONDITION` that values must satisfy; repeatable")
	fs.StringArrayVar(&f.messages, "message", nil,
		"error `TEXT` for a failed check; the nth --message belongs to the nth --check; empty selects the default text")
	fs.StringVar(&f.format, "format", "", "document `FORMAT`: json, yaml, toml, dotenv, or text to disable parsing (default: detected for each value)")
	fs.BoolVar(&f.keep, "keep", false,
		"set the rule even if existing values violate it; it applies to their next write")
	fs.BoolVar(&f.dry, "dry-run", false,
		"list the values that violate the rule, without setting it")
	return cmd
}

func (f *ruleFlags) rule(stdin io.Reader) (r rules.Rule, err error) {
	r.Format = rules.Format(f.format)
	if len(f.messages) > len(f.checks) {
		return r, errors.New("there are more --message flags than --check flags")
	}
	for i, x := range f.checks {
		check := rules.Check{CEL: x}
		if i < len(f.messages) {
			check.Message = f.messages[i]
		}
		r.Checks = append(r.Checks, check)
	}
	if f.schema == "" {
		return r, nil
	}
	from := "@" + f.schema
	if f.schema == "-" {
		from = f.schema
	}
	text, err := cli.ReadArgOrFile(from, stdin)
	if err == nil && !json.Valid(text) {
		text, err = document.YAMLToJSON(text)
	}
	if err != nil {
		return r, fmt.Errorf("--schema: %w", err)
	}
	r.Schema = text
	return r, nil
}

// violationRecord is the JSON output for a value that violates a validation rule.
type violationRecord struct {
	Path   string `json:"path"`
	Line   int    `json:"line,omitempty"`
	Key    string `json:"key,omitempty"`
	Reason string `json:"reason"`
}

func violationRecords(all []rules.BadValue) []violationRecord {
	list := []violationRecord{}
	for _, b := range all {
		r := violationRecord{Path: b.Path, Reason: b.Err.Error()}
		if e, ok := errors.AsType[*tiers.ValueError](b.Err); ok {
			r.Line, r.Key, r.Reason = e.Line, e.Key, e.Reason
		}
		list = append(list, r)
	}
	return list
}

func (c *configCommand) setRule(
	ctx context.Context, t data.Tree, cmd *cobra.Command, path string, f *ruleFlags,
) error {
	if err := checkPath(path); err != nil {
		return err
	}
	r, err := f.rule(cmd.InOrStdin())
	if err != nil {
		return err
	}

	var hidden int
	opts := []rules.Option{rules.CountHidden(&hidden)}
	switch {
	case f.dry:
		opts = append(opts, rules.DryRun())
	case f.keep:
		opts = append(opts, rules.KeepValues())
	}
	bad, err := rules.Set(ctx, t, path, r, opts...)
	refused := errors.Is(err, rules.ErrValues)
	if err != nil && !refused {
		return err
	}

	if c.Output == "json" {
		err = errors.Join(err, cli.PrintJSONLine(cmd.OutOrStdout(), struct {
			Path   string            `json:"path"`
			Set    bool              `json:"set"`
			Bad    []violationRecord `json:"bad"`
			Hidden int               `json:"hidden,omitempty"`
		}{path, !refused && !f.dry, violationRecords(bad), hidden}))
	} else {
		for _, b := range bad {
			fmt.Fprintf(cmd.OutOrStdout(), "%s: %v\n", b.Path, b.Err)
		}
	}
	cli.ReportHidden(cmd, hidden)
	if refused {
		return cli.Fail(cmd, cli.ExitRefused, err)
	}
	return err
}

// ruleRecord is the JSON output for a validation rule.
type ruleRecord struct {
	Path string `json:"path"`
	rules.Rule
	Changed time.Time `json:"changed"`
	// Enforced is false while a lagging member may still accept values that violate the rule.
	Enforced  bool `json:"enforced"`
	Malformed bool `json:"malformed,omitempty"`
}

func ruleRecordOf(s *rules.Stored) ruleRecord {
	return ruleRecord{s.Prefix, s.Rule, s.Changed.UTC(), s.Enforced, s.Malformed}
}

func newRuleGet() *cobra.Command {
	c := &configCommand{}
	return c.Register(&cobra.Command{
		Use:     "get PATH",
		Short:   "Print the validation rule of a path",
		Long:    "Print the rule that was set for a path, as JSON.",
		Example: "  strata config rule get /config/limits",
		Args:    cli.Args(1, 1),
		RunE: c.Run(func(
			ctx context.Context, t data.Tree, cmd *cobra.Command, args []string,
		) error {
			s, err := rules.Get(ctx, t, args[0])
			if err != nil {
				return err
			}
			if c.Output == "json" {
				return cli.PrintJSONLine(cmd.OutOrStdout(), ruleRecordOf(&s))
			}
			e := json.NewEncoder(cmd.OutOrStdout())
			e.SetEscapeHTML(false)
			e.SetIndent("", "  ")
			return cli.WrapWriteError(e.Encode(s.Rule))
		}),
	})
}

func newRuleList() *cobra.Command {
	c := &configCommand{}
	return c.Register(&cobra.Command{
		Use:   "ls",
		Short: "List all validation rules",
		Long:  "List the paths that have a validation rule, with a one-line summary of each rule.",
		Args:  cli.Args(0, 0),
		RunE: c.Run(func(
			ctx context.Context, t data.Tree, cmd *cobra.Command, _ []string,
		) error {
			all, err := rules.List(ctx, t)
			if err != nil {
				return err
			}
			records, text := []ruleRecord{}, ""
			for i := range all {
				records = append(records, ruleRecordOf(&all[i]))
				text += ruleLine(&all[i])
			}
			return c.Print(cmd, records, text)
		}),
	})
}

func ruleLine(s *rules.Stored) string {
	if s.Malformed {
		return s.Prefix + "  this validation rule is malformed: replace or remove it\n"
	}
	var has []string
	if s.Format != "" {
		has = append(has, string(s.Format))
	}
	if len(s.Schema) > 0 {
		has = append(has, "schema")
	}
	switch n := len(s.Checks); n {
	case 0:
	case 1:
		has = append(has, "1 check")
	default:
		has = append(has, fmt.Sprintf("%d checks", n))
	}
	if !s.Enforced {
		has = append(has, "not yet enforced by all members: set the rule again")
	}
	return s.Prefix + "  " + strings.Join(has, ", ") + "\n"
}

func newRuleRemove() *cobra.Command {
	c := &configCommand{}
	return c.Register(&cobra.Command{
		Use:        "rm PATH",
		Short:      "Remove the validation rule of a path",
		SuggestFor: []string{"delete", "del", "unset"},
		Long:       "Remove the validation rule of a path. Rules set on other paths still apply.",
		Example:    "  strata config rule rm /config/limits",
		Args:       cli.Args(1, 1),
		RunE: c.Run(func(
			ctx context.Context, t data.Tree, _ *cobra.Command, args []string,
		) error {
			return rules.Remove(ctx, t, args[0])
		}),
	})
}

func newRuleTest() *cobra.Command {
	c := &configCommand{}
	cmd := c.Register(&cobra.Command{
		Use:        "test PATH VALUE",
		Short:      "Validate a value without writing it",
		SuggestFor: []string{"check", "try", "validate"},
		Long: `Check a value against the cluster's validation rules without writing it. VALUE is the
literal value, "-" to read stdin, or @FILE to read a file. If a rule rejects the value, the command
prints the reason to stderr and exits with 4.`,
		Example: "  strata config rule test /config/limits @limits.yaml",
		Args:    cli.Args(2, 2),
		RunE: c.Run(func(
			ctx context.Context, t data.Tree, cmd *cobra.Command, args []string,
		) error {
			if err := checkPath(args[0]); err != nil {
				return err
			}
			value, err := cli.ReadArgOrFile(args[1], cmd.InOrStdin())
			if err != nil {
				return err
			}
			err = rules.CheckValue(ctx, t, args[0], value)
			if errors.Is(err, tiers.ErrBadValue) {
				return cli.Fail(cmd, cli.ExitRefused, err)
			}
			return err
		}),
	})
	return cmd
}
