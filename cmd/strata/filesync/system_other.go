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

type pendingFile struct{}

func newPendingFile(string, attributes, func(io.Writer) error) (*pendingFile, error) {
	return nil, errSystem
}

func (*pendingFile) name() string { return "" }

func (*pendingFile) install() error { return errSystem }

func (*pendingFile) discard() {}

func attributesOf(i fs.FileInfo) attributes { return attributes{mode: i.Mode().Perm()} }

func (*attributes) setOwner(string) error { return errSystem }

func parseSignal(string) (os.Signal, error) { return nil, errSystem }

func processAlive(int) bool { return false }

func killGroupOnCancel(*exec.Cmd) {}

func isMountPointError(error) bool { return false }
