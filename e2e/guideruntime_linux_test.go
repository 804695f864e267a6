//go:build foreign

package e2e

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/goccy/go-yaml"
)

// This file stands in for the package manager, systemd and Docker, which a test cannot run without
// changing the machine. The stand-ins take their behavior from the files in packaging/.

// directive returns the rest of the first line of a file that starts with prefix.
func (h *guideHost) directive(path, prefix string) string {
	h.t.Helper()
	_, rest, ok := strings.Cut("\n"+readText(h.t, path), "\n"+prefix)
	if !ok {
		h.t.Fatalf("%s has no line that starts with %q", path, prefix)
	}
	value, _, _ := strings.Cut(rest, "\n")
	return value
}

// installPackage installs the package's static files and runs its post-installation script.
func (h *guideHost) installPackage() {
	h.t.Helper()
	var spec struct {
		Contents []struct{ Src, Dst string }
		Scripts  struct{ Postinstall string }
	}
	root, err := filepath.Abs("..")
	if err == nil {
		err = yaml.Unmarshal([]byte(readText(h.t, "../packaging/nfpm.yaml")), &spec)
	}
	if err != nil {
		h.t.Fatal(err)
	}
	script := fmt.Sprintf("cd %q\n", root)
	for _, file := range spec.Contents {
		if !strings.Contains(file.Src, "${DIST}") {
			script += fmt.Sprintf("install -D -m 0644 %q %q\n", file.Src, file.Dst)
		}
	}
	h.shell(script + "sh " + spec.Scripts.Postinstall)
}

// guideUnit is a running systemd service.
type guideUnit struct {
	*guideProcess
	notifications net.PacketConn
}

func (h *guideHost) systemctl(args []string) {
	h.t.Helper()
	verb, name := strings.Join(args[:len(args)-1], " "), args[len(args)-1]
	root := fmt.Sprintf("/proc/%d/root", h.pid)
	setting := func(key string) string {
		return h.directive(root+"/usr/lib/systemd/system/"+name+".service", key+"=")
	}
	user, group := setting("User"), setting("Group")
	asUser := fmt.Sprintf("setpriv --reuid %s --regid %s --init-groups --pdeathsig keep ",
		user, group)
	switch verb {
	case "enable --now":
		socket := "/run/" + name + ".notify"
		conn, err := net.ListenPacket("unixgram", root+socket)
		if err != nil {
			h.t.Fatal(err)
		}
		h.t.Cleanup(func() { conn.Close() })
		h.shell(fmt.Sprintf(
			"chown %[1]s %[2]s; install -d -o %[1]s -g %[3]s -m %[4]s /var/lib/%[5]s",
			user, socket, group, setting("StateDirectoryMode"), setting("StateDirectory")))
		h.units[name] = &guideUnit{notifications: conn, guideProcess: h.start(fmt.Sprintf(
			"cd %s; exec env -i NOTIFY_SOCKET=%s %s%s", setting("WorkingDirectory"), socket, asUser,
			setting("ExecStart")))}
	case "reload":
		pid := strconv.Itoa(h.units[name].cmd.Process.Pid)
		h.shell("MAINPID=" + pid + " " + asUser + setting("ExecReload"))
	default:
		h.t.Fatalf("systemctl %s is not simulated", verb)
	}
}

// awaitNotification reads notifications until one contains want.
func (u *guideUnit) awaitNotification(want string) {
	u.host.t.Helper()
	u.notifications.SetReadDeadline(time.Now().Add(patience))
	buf := make([]byte, 4096)
	for {
		n, _, err := u.notifications.ReadFrom(buf)
		if err != nil {
			u.host.t.Fatalf("%s: no notification with %q: %v", u.host.name, want, err)
		}
		if strings.Contains(string(buf[:n]), want) {
			return
		}
	}
}

// dockerRun runs the image's entry point as the image's user, with a new host name. The container
// shares the host's network, and paths in the volume are rewritten.
func (h *guideHost) dockerRun(command string) *guideProcess {
	h.t.Helper()
	const image = "../packaging/Containerfile"
	m := regexp.MustCompile(`^docker run -v (\w+):(\S+)(?: -p \S+)* strata(.*)\n?$`).
		FindStringSubmatch(command)
	if m == nil {
		h.t.Fatalf("%s is not simulated", command)
	}
	volume, mountPoint, args := "/var/lib/volumes/"+m[1], m[2], m[3]
	execForm := func(instruction string) string {
		var words []string
		if err := json.Unmarshal([]byte(h.directive(image, instruction+" ")), &words); err != nil {
			h.t.Fatal(err)
		}
		return strings.Join(words, " ")
	}
	if args == "" {
		args = execForm("CMD")
	}
	inVolume := strings.NewReplacer(mountPoint, volume).Replace
	uid, gid, _ := strings.Cut(h.directive(image, "USER "), ":")
	h.shell(fmt.Sprintf("install -d -o %s -g %s %s", uid, gid, volume))
	return h.start(fmt.Sprintf(`cd %s; exec unshare --uts sh -c 'hostname %s && exec "$@"' sh `+
		"setpriv --reuid %s --regid %s --clear-groups --pdeathsig keep %s %s",
		inVolume(h.directive(image, "WORKDIR ")), rand.Text(), uid, gid, execForm("ENTRYPOINT"),
		inVolume(args)))
}
