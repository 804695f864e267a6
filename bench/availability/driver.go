package availability

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/strata-coord/strata/internal/testkit/netns"
	"github.com/strata-coord/strata/internal/testkit/process"
)

// The client libraries of the rolling deploy.
const (
	curator = "Curator"
	kazoo   = "kazoo"
	goAPI   = "Go"
	dnsAPI  = "DNS" // only for callers, which the driver of goAPI runs
)

// driver is a process that runs clients of one library, each with its own connection and default
// settings. It reads one command per line, and executes them concurrently:
//
//	Command                       Response          Action
//	instance NAME SERVICE HOSTS   registered NAME   keep /services/SERVICE/NAME registered
//	candidate NAME SERVICE HOSTS  registered NAME   likewise, and campaign at /locks/SERVICE
//	caller NAME SERVICE HOSTS     cache NAME ID...  cache the instances, and report each change
//	lookup NAME                   lookup NAME       list the instances with a request
//
// It prints "error NAME TEXT" if an attempt fails, and "lost NAME" if the library reports the loss
// of a session. Other lines are only logged. At the end of its input, it deregisters and exits.
type driver struct {
	*process.Process
	input    io.WriteCloser
	stopping bool
}

// driverCommand returns the command line of a library's driver, which bench/run has prepared.
func driverCommand(library string) ([]string, error) {
	source := os.Getenv("STRATA_BENCH_DRIVERS")
	switch library {
	case curator:
		java := filepath.Join(os.Getenv("STRATA_BENCH_WORK"), "java")
		return []string{
			"java", "-Xmx96m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData",
			"-Djdk.net.hosts.file=/etc/hosts", // the testbed has no DNS server
			"-Dlogback.configurationFile=" + filepath.Join(source, "logback.xml"),
			"-cp", java + "/classes:" + java + "/lib/*", "DeployDriver",
		}, nil
	case kazoo:
		return []string{"python3", filepath.Join(source, "deploy_driver.py")}, nil
	}
	self, err := os.Executable()
	return []string{self, DriverCommand}, err
}

func startDriver(
	ctx context.Context, h *netns.Host, library string, opts process.Options,
) (*driver, error) {
	argv, err := driverCommand(library)
	if err != nil {
		return nil, err
	}
	cmd := h.Command(ctx, argv...)
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	p, err := process.Start(cmd, opts)
	if err != nil {
		return nil, errors.Join(err, input.Close())
	}
	return &driver{Process: p, input: input}, nil
}

// stop starts the graceful shutdown of the driver's clients.
func (d *driver) stop() error {
	d.stopping = true
	return d.input.Close()
}

func (d *driver) send(words ...string) error {
	if _, err := fmt.Fprintln(d.input, strings.Join(words, " ")); err != nil {
		return fmt.Errorf("send %q to the driver %s: %w", words[0], d, err)
	}
	return nil
}
