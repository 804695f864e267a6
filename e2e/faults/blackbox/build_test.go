//go:build foreign

package blackbox

import (
	"cmp"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// release is the server and the Go driver of one checkout.
type release struct{ strata, goDriver string }

type programs struct {
	current, previous release
	kazoo, curator    []string // command lines
}

func buildPrograms(t *testing.T, needPrevious bool) *programs {
	dir := absolute(t, cmp.Or(*buildsFlag, t.TempDir()))
	p := &programs{
		current: buildCurrent(t, dir),
		kazoo:   []string{"python3", absolute(t, "drivers/kazoo_driver.py")},
		curator: buildCurator(t, dir),
	}
	mustRun(t, "", p.kazoo[0], "-c", "import kazoo")
	if needPrevious {
		p.previous = buildPrevious(t, dir)
	}
	return p
}

func buildCurrent(t *testing.T, dir string) release {
	return buildRelease(t, *sourceFlag, *binaryFlag, filepath.Join(dir, "current"))
}

func buildPrevious(t *testing.T, dir string) release {
	source := *previousFlag
	if source == "" {
		source = t.TempDir()
		mustRun(t, "", "../../../.ci/extract", "previous", source)
	}
	return buildRelease(t, source, "", filepath.Join(dir, "previous"))
}

// buildRelease compiles this checkout's Go driver against source, which it leaves unmodified. It
// also builds the server unless binary is set.
func buildRelease(t *testing.T, source, binary, out string) release {
	const driverPackage = "./e2e/faults/internal/goclient"
	source = absolute(t, source)
	files, _ := filepath.Glob("../internal/goclient/*.go")
	replace := make(map[string]string)
	for _, file := range files {
		replace[filepath.Join(source, driverPackage, filepath.Base(file))] = absolute(t, file)
	}
	text, _ := json.Marshal(map[string]any{"Replace": replace})
	overlay := filepath.Join(t.TempDir(), "overlay.json")
	if err := os.WriteFile(overlay, text, 0o600); err != nil {
		t.Fatal(err)
	}
	argv := []string{
		"go", "build", "-buildvcs=false", "-overlay", overlay, "-o", out + "/", driverPackage,
	}
	if binary == "" {
		argv, binary = append(argv, "./cmd/strata"), filepath.Join(out, "strata")
	}
	mustRun(t, source, argv...)
	return release{strata: absolute(t, binary), goDriver: filepath.Join(out, "goclient")}
}

func buildCurator(t *testing.T, dir string) []string {
	lib, classes := filepath.Join(dir, "lib"), filepath.Join(dir, "classes")
	if _, err := os.Stat(lib); err != nil {
		mustRun(t, "../../jvm", "mvn", "-q", "-B", "-Dlib="+lib,
			"dependency:copy-dependencies@newest")
	}
	jars, _ := filepath.Glob(filepath.Join(lib, "*", "*.jar"))
	classpath := strings.Join(jars, ":")
	mustRun(t, "drivers", "javac", "-J-XX:TieredStopAtLevel=1", "-proc:none",
		"-Xlint:all", "-Werror", "-cp", classpath, "-d", classes, "CuratorDriver.java")
	return []string{
		"java", "-Xmx96m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData",
		"-Djdk.net.hosts.file=/etc/hosts",
		"-Dorg.slf4j.simpleLogger.showDateTime=true",
		"-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS",
		"-cp", classes + ":" + classpath, "CuratorDriver",
	}
}

func absolute(t *testing.T, path string) string {
	t.Helper()
	path, err := filepath.Abs(path)
	if err != nil {
		t.Fatal(err)
	}
	return path
}

func mustRun(t *testing.T, dir string, argv ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %v\n%s", argv, err, out)
	}
}
