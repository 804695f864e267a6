package zktest

import (
	_ "embed"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// ServerClass is the main class of a ZooKeeper server. Its argument is the path of zoo.cfg.
const ServerClass = "org.apache.zookeeper.server.quorum.QuorumPeerMain"

//go:embed pom.xml
var zooKeeperPOM []byte

// JVMOptions returns options that suit small, short-lived Java processes.
func JVMOptions() []string {
	return []string{
		"-Xmx1g", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1",
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
	}
}

// Jars returns a temporary directory with the dependencies of a Maven project, which must copy
// them to the directory in its property "lib".
func Jars(t testing.TB, pom string, properties ...string) string {
	t.Helper()
	dir := t.TempDir()
	args := append(properties, "-q", "-B", "-f", pom, "-Dlib="+dir, "dependency:copy-dependencies")
	if out, err := exec.CommandContext(t.Context(), "mvn", args...).CombinedOutput(); err != nil {
		t.Fatalf("mvn %v: %v\n%s", args, err, out)
	}
	return dir
}

// ZooKeeperJars returns a temporary directory with the jars of a ZooKeeper release and of a
// Curator release.
func ZooKeeperJars(t testing.TB, version, curator string) string {
	t.Helper()
	pom := filepath.Join(t.TempDir(), "pom.xml")
	if err := os.WriteFile(pom, zooKeeperPOM, 0o600); err != nil {
		t.Fatal(err)
	}
	return Jars(t, pom, "-Dzookeeper="+version, "-Dcurator="+curator)
}

// Status returns the response to the command srvr by key, such as "Mode" or "Zxid". It returns nil
// unless the server serves clients. It opens no session, so it leaves the zxid unchanged.
func Status(addr string) map[string]string {
	conn, err := net.DialTimeout("tcp", addr, time.Second)
	if err != nil {
		return nil
	}
	defer conn.Close()
	// After any error, the response lacks the mode.
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	_, _ = io.WriteString(conn, "srvr")
	text, _ := io.ReadAll(conn)
	status := map[string]string{}
	for line := range strings.Lines(string(text)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
		status[key] = value
	}
	if status["Mode"] == "" {
		return nil
	}
	return status
}
