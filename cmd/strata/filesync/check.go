package filesync

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
)

// maxCheckOutput is the number of trailing bytes kept of a check's output.
const maxCheckOutput = 64 << 10

// invalidContent is text that common configuration parsers reject. validate substitutes it for a
// file to test whether the check of the main configuration file also parses that file.
const invalidContent = "}]) strata include probe \x00 \"\n"

// validate runs the user's check command on the new version of each file before it is installed.
//
// A fragment, such as an nginx upstream block, is only valid as part of its main file, which is the
// first file of the set. A new file that fails on its own is therefore accepted if the main file
// passes with it and fails with invalidContent in its place. The second run shows that the check of
// the main file parses the fragment; without it, an invalid independent file would be installed.
func (s *Syncer) validate(ctx context.Context, changes []*change) error {
	if s.cfg.Check == "" {
		return nil
	}
	main := s.files[0].File
	shadow := &shadowTree{root: sidecarPath(changes[0].File, checkSidecar)}
	defer func() { _ = shadow.remove() }() // the next build removes any leftovers
	check := func(file string) *checkResult { return s.runCheck(ctx, file, shadow.path(file)) }
	// A single file can also be checked beside its target, under a temporary name. That works
	// without symbolic links, and resolves includes through directories that cannot be listed.
	checkBesideTarget := func() *checkResult { return s.runCheck(ctx, main, changes[0].candidate.name()) }
	if err := shadow.build(changes, main); err != nil {
		err = fmt.Errorf("prepare files for the check: %w", err)
		if len(s.files) > 1 {
			return err
		}
		s.cfg.Logger.Warn("file sync is checking the file under a temporary name", "file", main, "err", err)
		return s.reportCheck(checkBesideTarget())
	}
	result := check(main)
	if len(s.files) == 1 && shadow.partial && result.rejected() {
		if second := checkBesideTarget(); second.err == nil {
			result = second
		}
	}
	if err := s.reportCheck(result); err != nil {
		return err
	}
	for _, c := range changes {
		if err := ctx.Err(); err != nil {
			return err
		}
		if c.File == main {
			continue
		}
		result := check(c.File)
		if result.rejected() {
			if err := shadow.replace(c.File, invalidContent); err != nil {
				return updateError(c.File, err)
			}
			included := check(main).rejected()
			if err := shadow.copy(c.File, c.candidate.name()); err != nil {
				return updateError(c.File, err)
			}
			// Recheck the main file, to rule out that the check has started failing for an
			// unrelated reason.
			if included && check(main).err == nil {
				continue
			}
			result.err = fmt.Errorf("%w (if this is an included file, list the main file first and include it by a relative path)", result.err)
		}
		if err := s.reportCheck(result); err != nil {
			return err
		}
	}
	return nil
}

// checkResult is the outcome of one run of the check command.
type checkResult struct {
	target string
	output []byte
	err    error
}

// Write collects the command's output.
func (r *checkResult) Write(b []byte) (int, error) {
	r.output = append(r.output, b...)
	r.output = r.output[max(0, len(r.output)-maxCheckOutput):]
	return len(b), nil
}

// rejected reports whether the command exited with a failure, as opposed to being killed.
func (r *checkResult) rejected() bool {
	var exit *exec.ExitError
	return errors.As(r.err, &exit) && exit.Exited()
}

func (s *Syncer) runCheck(ctx context.Context, target, candidate string) *checkResult {
	r := &checkResult{target: target}
	r.err = s.runHook(ctx, s.cfg.Check, r, "STRATA_FILE="+candidate, "STRATA_TARGET="+target)
	return r
}

// reportCheck forwards the output of a check and returns its error.
func (s *Syncer) reportCheck(r *checkResult) error {
	_, _ = s.cfg.Output.Write(r.output) // a broken log must not block updates
	if r.err != nil {
		return updateError(r.target, fmt.Errorf("check failed: %w", r.err))
	}
	return nil
}
