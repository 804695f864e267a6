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

func ownershipOf(fs.FileInfo) ownership { return ownership{-1, -1} }

func isChownRefused(error) bool { return false }

func (*ownership) parse(string) error { return errSystem }

func parseSignal(string) (os.Signal, error) { return nil, errSystem }

func processAlive(int) bool { return false }

func killGroupOnCancel(*exec.Cmd) {}

func runWithOutput(*exec.Cmd, io.Writer) error { return errSystem }

func isMountPointError(error) bool { return false }

func openEntry(string) (*os.File, error) { return nil, errSystem }

func tryLock(string) (*os.File, error) { return nil, errSystem }
