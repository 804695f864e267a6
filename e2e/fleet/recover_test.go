//go:build long && unix

package fleet

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/e2e/ports"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/internal/testkit/process"
)

type instance struct {
	settings
	*process.Process
}

func must[T any](t *testing.T, get func() (T, error)) T {
	t.Helper()
	value, err := get()
	if err != nil {
		t.Fatal(err)
	}
	return value
}

func (x *instance) start(t *testing.T) {
	t.Helper()
	cmd := exec.Command(must(t, os.Executable))
	text := must(t, func() ([]byte, error) { return json.Marshal(&x.settings) })
	cmd.Env = append(os.Environ(), instanceVariable+"="+string(text))
	x.Process = process.StartForTest(t, cmd, process.Options{Name: x.Bind})
}

func (x *instance) wipe(t *testing.T) {
	t.Helper()
	if err := os.RemoveAll(x.Dir); err != nil {
		t.Fatal(err)
	}
}

// get requests a path from the instance. An error contains the body of the response.
func (x *instance) get(path string) (string, error) {
	resp, err := (&http.Client{Timeout: 3 * time.Second}).Get("http://" + x.Probe + path)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = errors.New(string(body))
	}
	return string(body), err
}

func until(t *testing.T, description string, check func() error) {
	t.Helper()
	polltest.UntilNoError(t, description, 100*time.Millisecond, time.Minute, check)
}

// await returns the first successful response for a path.
func (x *instance) await(t *testing.T, path string) (body string) {
	t.Helper()
	until(t, x.Bind+" serves "+path, func() (err error) {
		body, err = x.get(path)
		return err
	})
	return body
}

// startFleet starts five instances, and returns the three voters and the others.
func startFleet(t *testing.T) (voters, others []*instance) {
	all, join := make([]*instance, 5), []string(nil)
	for i := range all {
		all[i] = &instance{
			Dir: filepath.Join(t.TempDir(), "data"), Bind: must(t, ports.Free), Probe: must(t, ports.Free),
		}
		join = append(join, all[i].Bind)
	}
	for _, x := range all {
		x.Join = join
		x.start(t)
	}
	until(t, "three instances vote", func() error {
		voters, others = nil, nil
		for _, x := range all {
			x.await(t, "/ready")
			if x.await(t, "/role") != "" {
				voters = append(voters, x)
			} else {
				others = append(others, x)
			}
		}
		if len(voters) != 3 {
			return fmt.Errorf("%d instances run a member", len(voters))
		}
		return nil
	})
	return voters, others
}

// procedure returns the three commands in the manual's section on recovering a fleet.
func procedure(t *testing.T) (inspect, rebuild, restore string) {
	page := must(t, func() ([]byte, error) { return os.ReadFile("../../docs/backup.md") })
	_, section, _ := strings.Cut(string(page), "\n### Recover a fleet\n")
	section, _, _ = strings.Cut(section, "\n#")
	found := regexp.MustCompile(`(?m)^ +strata (.*)$`).FindAllStringSubmatch(section, -1)
	if len(found) != 3 {
		t.Fatalf("commands in the procedure = %q, want three", found)
	}
	return found[0][1], found[1][1], found[2][1]
}

func TestDocumentedProcedureRecoversFleet(t *testing.T) {
	inspect, rebuild, restore := procedure(t)
	for name, command := range map[string]string{"recover": rebuild, "restore": restore} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			voters, others := startFleet(t)
			chosen, work := voters[0], t.TempDir()
			run := func(command string) {
				t.Helper()
				cmd := exec.Command(binary, strings.Fields(strings.ReplaceAll(command, "/var/lib/api", chosen.Dir))...)
				cmd.Dir = work
				if out, err := cmd.CombinedOutput(); err != nil {
					t.Fatalf("strata %s: %v\n%s", command, err, out)
				}
			}
			chosen.await(t, "/put")
			backup := chosen.await(t, "/backup")
			if err := os.WriteFile(filepath.Join(work, "monday.strata"), []byte(backup), 0o600); err != nil {
				t.Fatal(err)
			}
			for _, x := range voters {
				x.Kill()
			}
			leasesEnded := time.After(sessionTimeout)
			others[0].Kill()
			others[0].wipe(t)
			others[0].start(t) // inherits the lost cluster's ID
			until(t, "a new instance names the procedure", func() error {
				if _, err := others[0].get("/ready"); !strings.Contains(fmt.Sprint(err), "#recover-a-fleet") {
					return fmt.Errorf("readiness: %w", err)
				}
				return nil
			})

			run(inspect)
			if command == restore {
				chosen.wipe(t)
			}
			run(command)
			<-leasesEnded
			chosen.start(t)
			for _, x := range voters[1:] {
				x.wipe(t)
				x.start(t)
			}
			for _, x := range append(voters, others...) {
				x.await(t, "/ready")
				x.await(t, "/quorum")
				if got := x.await(t, "/get"); got != "100" {
					t.Errorf("value at %s = %q, want 100", x.Bind, got)
				}
			}
		})
	}
}
