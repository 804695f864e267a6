//go:build !unix

package filesync

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"os/exec"
)

var errSystem = errors.New("file sync is only supported on Unix")

func attributesOf(i fs.FileInfo) attributes { return attributes{mode: i.Mode().Perm()} }

func (*attributes) setOwner(string) error { return errSystem }

func parseSignal(string) (os.Signal, error) { return nil, errSystem }

func processAlive(int) bool { return false }

func killGroupOnCancel(*exec.Cmd) {}

func runWithOutput(*exec.Cmd, io.Writer) error { return errSystem }

func isMountPointError(error) bool { return false }

func tryLock(string) (*os.File, error) { return nil, errSystem }
