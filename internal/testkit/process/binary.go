package process

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"

	"github.com/strata-coord/strata/internal/testkit/userenv"
)

// BinaryEnv is the environment variable that selects a prebuilt strata binary.
const BinaryEnv = "STRATA_BIN"

// Binary returns the absolute path of the strata binary to test. Unless [BinaryEnv] names one, it
// builds the checkout that contains the working directory, and puts the result in dir.
func Binary(dir string) (string, error) {
	if path := os.Getenv(BinaryEnv); path != "" {
		return filepath.Abs(path)
	}
	return Build(".", filepath.Join(dir, "strata"))
}

// Build compiles the strata binary of the checkout that contains the directory source. It returns
// the absolute path of output, with the suffix that Windows needs.
func Build(source, output string) (string, error) {
	output, err := filepath.Abs(output)
	if err != nil {
		return "", err
	}
	if runtime.GOOS == "windows" {
		output += ".exe"
	}
	// Without debug information, the binary links in half the time and keeps its stack traces.
	cmd := exec.Command("go", "build", "-ldflags=-w", "-o", output,
		"github.com/strata-coord/strata/cmd/strata")
	cmd.Dir = source
	if log, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build strata in %s: %w\n%s", source, err, log)
	}
	return output, nil
}

// WithBinary calls run with the result of [Binary], and then deletes any binary that it has built.
// It is meant for TestMain, and returns the exit code of run, or 1 if the build fails. It first
// calls [userenv.ClearSettings], so that the binary does not inherit the user's settings.
func WithBinary(run func(binary string) int) int {
	userenv.ClearSettings()
	dir, err := os.MkdirTemp("", "strata-binary")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer func() { _ = os.RemoveAll(dir) }() // a leftover directory is not a test failure
	binary, err := Binary(dir)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	return run(binary)
}
