package configcmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/document"
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/tiers"
)

// maxDraftBytes limits the total size of the values in a generated release file.
const maxDraftBytes = 32 << 20

const draftHint = `save the value with "strata get" and list the file under "files"`

func newReleaseDraft() *cobra.Command {
	c := &configCommand{}
	name, recursive, noVersions, includeProtected := "", false, false, false
	cmd := c.Register(&cobra.Command{
		Use:   "draft PATH...",
		Short: "Print a release file with the current values, to edit or export",
		Long: `Print a release file with the current values of the paths, for editing. The file records
their versions, so the release is refused if another client changes a value first.

Applying an unedited draft changes nothing. Binary values are printed in base64, and paths that do
not exist are listed under "delete". A draft holds at most 32 MiB of values.

With --recursive, the draft has the values at and below each PATH, which must exist. Each subtree is
read from one state. Ephemeral and TTL znodes are skipped, and so are empty znodes that have
children. The command fails if a znode is unreadable, or if the values exceed one release: 1,000
values, of which those under 1 MiB may total 4 MiB.

With --no-versions, the release overwrites any version, so you can keep the file in Git and apply it
to another cluster. The file then has no name, unless you pass --name. A release file has no ACLs.
With --recursive or --no-versions, the command therefore refuses values that are not world-readable,
unless you pass --include-protected.`,
		Example: `  strata config release draft /config/limits /config/features --name sale > sale.yaml
  vi sale.yaml
  strata config release apply sale.yaml
  strata config release draft /config/shop --recursive --no-versions > shop.yaml`,
		Args: cli.Args(1, 1000),
		RunE: c.Run(func(
			ctx context.Context, t data.Tree, cmd *cobra.Command, args []string,
		) error {
			var r release.Release
			var err error
			if recursive {
				r, err = draftSubtrees(ctx, t, name, args)
			} else {
				r, err = draftRelease(ctx, t, name, args, nil)
			}
			if err == nil && (recursive || noVersions) && !includeProtected {
				err = refuseProtected(ctx, t, &r)
			}
			if err != nil {
				return err
			}
			if noVersions {
				omitVersions(&r)
				if !cmd.Flags().Changed("name") {
					r.Name = "" // the file is applied repeatedly, and each release needs a new name
				}
			}

			text, err := formatDraft(&r)
			if err == nil && c.Output == "json" {
				text, err = draftAsJSON(&r, text)
			}
			if err == nil {
				_, err = cmd.OutOrStdout().Write(text)
			}
			return err
		}),
	})
	cmd.Flags().StringVar(&name, "name", time.Now().Format("2006-01-02-1504"),
		"`NAME` of the release (default: the current date and time, or none with --no-versions)")
	cmd.Flags().Lookup("name").DefValue = "" // keeps the help independent of the clock
	cmd.Flags().BoolVarP(&recursive, "recursive", "r", false,
		"include the values of all descendants")
	cmd.Flags().BoolVar(&noVersions, "no-versions", false,
		"omit the versions, so that the file can be applied to another cluster")
	cmd.Flags().BoolVar(&includeProtected, "include-protected", false,
		"also export values that are not world-readable, without their ACLs")
	return cmd
}

// omitVersions makes r apply to any version of its values.
func omitVersions(r *release.Release) {
	for i := range r.Changes {
		r.Changes[i].Base = nil
	}
}

// draftRelease returns a configuration release that contains the current values of the given paths,
// for the user to edit. For the paths in earlier, it uses that znode data instead.
func draftRelease(
	ctx context.Context, t data.Tree, name string, paths []string, earlier map[string][]byte,
) (release.Release, error) {
	r := release.Release{Name: name}
	for _, path := range paths { // the plan only reads the values, and any znode can be deleted
		r.Changes = append(r.Changes, release.Change{Path: path, Delete: true})
	}
	p, err := release.Prepare(ctx, t, r)
	if err != nil {
		return r, err
	}
	var total int64
	for i := range p.Steps {
		s, c := &p.Steps[i], &r.Changes[i]
		if was, ok := earlier[s.Path]; ok && (!s.Exists || !bytes.Equal(was, s.Was)) {
			// The draft is already outdated. An older version makes "release apply" report that.
			s.Exists, s.Was = true, was
			s.Before.Number--
		}
		total += lengthOf(s.Path, s.Was)
		if total > maxDraftBytes {
			return r, fmt.Errorf("draft %s: %w: a draft holds at most %d MiB: %s", s.Path,
				tiers.ErrTooLarge, maxDraftBytes>>20, draftHint)
		}
		c.Delete, c.Base = !s.Exists, &s.Before.Number
		if c.Value, err = large.Read(ctx, t.Tier(), s.Path, s.Was, nil); err != nil {
			return r, err
		}
	}
	return r, nil
}

// formatDraft encodes r, and fails unless the result parses to the same values.
func formatDraft(r *release.Release) ([]byte, error) {
	text, err := release.Format(r)
	if err != nil {
		return nil, err
	}
	return text, verifyDraft(r, text)
}

// draftAsJSON converts the YAML draft of r to JSON, which "release apply" also accepts.
func draftAsJSON(r *release.Release, draft []byte) ([]byte, error) {
	text, err := document.YAMLToJSON(draft)
	if err != nil || verifyDraft(r, text) != nil {
		return nil, errors.New("draft release: JSON cannot represent the values: omit -o json")
	}
	return append(text, '\n'), nil
}

// verifyDraft returns an error unless the generated release file parses back to the values of r.
func verifyDraft(r *release.Release, text []byte) error {
	parsed, err := release.Parse(text, nil) // A draft references no files.
	if err != nil {
		return fmt.Errorf("draft release: %w: %s", err, draftHint)
	}
	values := make(map[string][]byte, len(parsed.Changes))
	for _, c := range parsed.Changes {
		values[c.Path] = c.Value
	}
	for _, c := range r.Changes {
		if !bytes.Equal(values[c.Path], c.Value) {
			return fmt.Errorf("draft release of %s: YAML would alter the value: %s", c.Path, draftHint)
		}
	}
	return nil
}
