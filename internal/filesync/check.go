package filesync

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
)

// maxCheckOutput is the number of trailing bytes kept of a check's output.
const maxCheckOutput = 64 << 10

// invalidContent is text that common configuration parsers reject. checkFragment substitutes it
// for a file to test whether the check of the main configuration file also parses that file.
const invalidContent = "}]) strata include probe \x00 \"\n"

// validate runs the user's check command on the new version of each file before it is installed.
//
// The command sees the files in a shadow tree in the temporary directory, where a service that
// loads its own directory recursively does not find them. However, a command that is confined, for
// example by AppArmor, may be unable to read that tree. A rejection is therefore final only if the
// installed files pass in the same place. Otherwise the check is repeated beside the target.
func (s *Syncer) validate(ctx context.Context, changes []*change) error {
	if s.cfg.Check == "" {
		return nil
	}
	files := s.filesToCheck(changes)
	tree, err := s.buildTempTree(files)
	if err != nil {
		return s.validateBesideTarget(ctx, changes, err)
	}
	defer tree.discard()

	result := s.checkCandidates(ctx, tree)
	if result.rejected() {
		tree.discard() // the temporary directory may be too small for two trees
		if doubt := s.checkInstalled(ctx, files); doubt != nil {
			return s.validateBesideTarget(ctx, changes, doubt)
		}
	}
	return s.reportCheck(result)
}

// filesToCheck returns the main file, which is the first of the set, and the other changed files.
// Even an unchanged main file needs a copy, because the command may resolve links before it looks
// for included files.
func (s *Syncer) filesToCheck(changes []*change) (files []shadowFile) {
	if main := s.files[0].File; changes[0].File != main {
		files = append(files, shadowFile{target: main, source: main})
	}
	for _, c := range changes {
		files = append(files, shadowFile{target: c.File, source: c.candidate.name()})
	}
	return files
}

// checkInstalled checks the installed versions of files in the temporary directory. It returns the
// reason to doubt that the command works there, or nil. A timeout is not such a reason.
func (s *Syncer) checkInstalled(ctx context.Context, files []shadowFile) error {
	var installed []shadowFile
	for _, f := range files {
		if fileExists(f.target) {
			installed = append(installed, shadowFile{target: f.target, source: f.target})
		}
	}
	if len(installed) == 0 {
		return errors.New("the check rejects the new content in the temporary directory, and no file is installed to compare with")
	}

	tree, err := s.buildTempTree(installed)
	if err != nil {
		return err
	}
	defer tree.discard()
	if s.checkTree(ctx, tree).rejected() {
		return errors.New("the check rejects both the new and the installed content in the temporary directory")
	}
	return nil
}

// validateBesideTarget is like validate, but builds the tree in the directory of a changed file.
func (s *Syncer) validateBesideTarget(ctx context.Context, changes []*change, reason error) error {
	file, files := changes[0].File, s.filesToCheck(changes)
	s.cfg.Logger.Warn("file sync is checking new content below the file's own directory, where a service that reads subdirectories can load it: if this also happens with valid content, make sure that TMPDIR names a writable directory that the check can read",
		"file", file, "temp_dir", s.tempDir, "reason", reason)

	tree, err := buildShadowTree(sidecarPath(file, checkSidecar), files)
	if err != nil {
		err = fmt.Errorf("prepare files for the check: %w", err)
		if len(s.files) > 1 {
			return err
		}
		s.cfg.Logger.Warn("file sync is checking the file under a temporary name", "file", file, "err", err)
		return s.reportCheck(s.checkWithoutTree(ctx, files[0]))
	}
	defer tree.discard()
	return s.reportCheck(s.checkCandidates(ctx, tree))
}

// checkCandidates is like checkTree, but a single file may also pass without an incomplete tree.
func (s *Syncer) checkCandidates(ctx context.Context, tree *shadowTree) *checkResult {
	result := s.checkTree(ctx, tree)
	if len(s.files) == 1 && tree.partial && result.rejected() {
		if second := s.checkWithoutTree(ctx, tree.files[0]); second.err == nil {
			return second
		}
	}
	return result
}

// checkWithoutTree checks a candidate beside its target, under its temporary name. That works
// without symbolic links, and resolves includes through directories that cannot be listed.
func (s *Syncer) checkWithoutTree(ctx context.Context, f shadowFile) *checkResult {
	return s.runCheck(ctx, f.target, f.source)
}

// checkTree checks the files of a tree until one fails. The result has the output for all of them.
func (s *Syncer) checkTree(ctx context.Context, tree *shadowTree) *checkResult {
	main := tree.files[0].target
	result := s.runCheck(ctx, main, tree.path(main))
	for _, f := range tree.files[1:] {
		if result.err != nil {
			break
		}
		next := s.checkFragment(ctx, tree, f)
		result = &checkResult{target: f.target, output: append(result.output, next.output...), err: next.err}
	}
	return result
}

// checkFragment checks a file other than the main file, which has already passed.
//
// A fragment, such as an nginx upstream block, is only valid as part of its main file. A file that
// fails on its own is therefore accepted if the main file passes with it and fails with
// invalidContent in its place. The second run shows that the check of the main file parses the
// fragment; without it, an invalid independent file would be installed.
func (s *Syncer) checkFragment(ctx context.Context, tree *shadowTree, f shadowFile) *checkResult {
	check := func(file string) *checkResult { return s.runCheck(ctx, file, tree.path(file)) }
	result := check(f.target)
	if !result.rejected() {
		return result
	}

	main := tree.files[0].target
	if err := tree.replace(f.target, invalidContent); err != nil {
		return &checkResult{target: f.target, err: err}
	}
	included := check(main).rejected()
	if err := tree.copy(f.target, f.source); err != nil {
		return &checkResult{target: f.target, err: err}
	}

	// Recheck the main file, to rule out that the check has started failing for an unrelated reason.
	if included && check(main).err == nil {
		return &checkResult{target: f.target}
	}
	result.err = fmt.Errorf("%w (if this is an included file, list the main file first and include it by a relative path)", result.err)
	return result
}

// checkResult is the outcome of the check command.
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
	exit, ok := errors.AsType[*exec.ExitError](r.err)
	return ok && exit.Exited()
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
