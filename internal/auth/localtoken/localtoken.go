// Package localtoken implements the credential with which root and the service's user administer a
// process on their own host.
//
// A process writes a new token to a private file each time it starts, so permission to read that
// file is permission to administer the process. The token contains the address of the
// listener that issued it, and a client that finds the token by itself sends it only to that
// address; see [Token.IsFor]. Another user who listens on a local port can therefore obtain only
// the token of a process that has exited, which is worthless.
//
// That check compares addresses, and does not authenticate the listener. If root has forwarded the
// address, as with a DNAT rule, the token reaches the rule's target. If the client runs in another
// network namespace, the token reaches the process that has the address there.
//
// A token also records whether its listener accepts it at non-loopback addresses; see
// [Token.AllowNetwork]. Only such a token may leave loopback unencrypted, even if the user has
// specified it.
package localtoken

import (
	"context"
	"crypto/rand"
	"crypto/subtle"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/retry"
)

// Header is the response header in which the admin listener names its token file to local clients.
const Header = "Strata-Token-File"

const (
	// A token has the form "strata-local/ADDRESS/SECRET".
	prefix = "strata-local/"
	// networkPrefix starts the secret of a token after AllowNetwork. As a part of the secret, it is
	// kept by copies.
	networkPrefix = "network-"
	// peerFilePrefix starts the file name of a peer port's token. Like those of other tokens, it
	// starts with "admin-".
	peerFilePrefix = "admin-peer-"
	// maxSize is the maximum size of a token file in bytes.
	maxSize = 256
	// retryInterval is the delay before a failed write of a token is retried.
	retryInterval = time.Second
)

// Token is the local credential of one listener.
type Token struct {
	Value string
	File  string
	addr  netip.AddrPort

	createdDir   bool   // Write has created the directory of File
	stopRetrying func() // nil unless Write has failed
}

// New generates a token for the admin listener at addr, to be stored in dir. The file is named
// after the port, so that a second process with the same directory cannot replace it.
func New(dir string, addr netip.AddrPort) (*Token, error) { return generate(dir, "admin-", addr) }

// NewForPeerPort is like New for a member's peer port. The admin listener rejects such a token, so
// Find skips it.
func NewForPeerPort(dir string, addr netip.AddrPort) (*Token, error) {
	t, err := generate(dir, peerFilePrefix, addr)
	if err == nil && !t.addr.Addr().IsUnspecified() && !t.addr.Addr().IsLoopback() {
		t.AllowNetwork() // a peer port accepts its token on every direct connection
	}
	return t, err
}

func generate(dir, filePrefix string, addr netip.AddrPort) (*Token, error) {
	file, err := filepath.Abs(filepath.Join(dir, fmt.Sprintf("%s%d.token", filePrefix, addr.Port())))
	if err != nil {
		return nil, fmt.Errorf("locate the local admin token in %s: %w", dir, err)
	}
	addr = netip.AddrPortFrom(addr.Addr().Unmap(), addr.Port())
	return &Token{Value: prefix + addr.String() + "/" + rand.Text(), File: file, addr: addr}, nil
}

// AllowNetwork records that the listener accepts the token at non-loopback addresses without TLS.
// It changes Value, so call it before any other method.
func (t *Token) AllowNetwork() {
	t.Value = prefix + t.addr.String() + "/" + networkPrefix + secretOf(t.Value)
}

// AllowsNetwork reports whether the token's issuer has called AllowNetwork.
func (t *Token) AllowsNetwork() bool { return strings.HasPrefix(secretOf(t.Value), networkPrefix) }

// Addr returns the address of the listener that issued the token.
func (t *Token) Addr() netip.AddrPort { return t.addr }

// Copy returns a token with the same secret for the admin listener at addr, to be stored in dir.
func (t *Token) Copy(dir string, addr netip.AddrPort) (*Token, error) {
	c, err := New(dir, addr)
	if err == nil {
		c.Value = prefix + c.addr.String() + "/" + secretOf(t.Value)
	}
	return c, err
}

// IsCopy reports whether value is the token original or a copy of it. It takes constant time.
func IsCopy(value, original string) bool {
	secret := secretOf(original)
	return secret != "" && subtle.ConstantTimeCompare([]byte(secretOf(value)), []byte(secret)) == 1
}

// secretOf returns the secret of a token, or "" if value has another form.
func secretOf(value string) string {
	rest, ok := strings.CutPrefix(value, prefix)
	if !ok {
		return ""
	}
	_, secret, _ := strings.Cut(rest, "/")
	return secret
}

// IsStored reports whether the token's file has its value.
func (t *Token) IsStored() bool {
	stored, err := Read(t.File)
	return err == nil && stored.Value == t.Value
}

// IsFile reports whether a directory entry has the name of a token file.
func IsFile(name string) bool {
	return strings.HasPrefix(name, "admin-") && strings.HasSuffix(name, ".token")
}

// Write stores the token, and creates its directory if necessary. It does not sync the file, which
// is useless after a crash.
//
// If Write fails, as it does on a full disk, it keeps retrying in the background until Remove is
// called. The retries do not create the directory. Write may be called only once.
func (t *Token) Write() error {
	_, err := os.Lstat(filepath.Dir(t.File))
	t.createdDir = errors.Is(err, fs.ErrNotExist)
	err = errors.Join(os.MkdirAll(filepath.Dir(t.File), 0o700), t.writeFile())
	if err == nil {
		return nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	t.stopRetrying = func() { cancel(); <-done }
	go func() {
		defer close(done)
		for retry.Sleep(ctx, retryInterval) == nil {
			if t.writeFile() == nil {
				return
			}
		}
	}()
	return err
}

func (t *Token) writeFile() error {
	if err := t.removeFile(); err != nil {
		return err
	}
	f, err := os.OpenFile(t.File, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(t.Value + "\n")
	return errors.Join(err, f.Close())
}

// Remove stops the retries of Write, and deletes the token's file if it exists. It also deletes a
// directory that Write has created and that is now empty, so that a refused start leaves none.
func (t *Token) Remove() error {
	if t.stopRetrying != nil {
		t.stopRetrying()
	}
	err := t.removeFile()
	if t.createdDir {
		_ = os.Remove(filepath.Dir(t.File)) // fails if the directory has other files
	}
	return err
}

func (t *Token) removeFile() error {
	if err := os.Remove(t.File); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Read loads a token. The name of the file may come from an untrusted server, so Read rejects every
// other kind of file, and its errors contain nothing from the file.
func Read(file string) (*Token, error) {
	errNotToken := fmt.Errorf("%q is not a local admin token", file)
	if !IsFile(filepath.Base(file)) {
		return nil, errNotToken
	}
	if info, err := os.Lstat(file); err != nil {
		return nil, err
	} else if !info.Mode().IsRegular() {
		return nil, errNotToken
	}
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxSize))
	if err != nil {
		return nil, err
	}
	t, ok := Parse(strings.TrimSpace(string(b)))
	if !ok {
		return nil, errNotToken
	}
	t.File = file
	return t, nil
}

// Parse returns the token with the given value, without a File. It returns false if value has
// another form.
func Parse(value string) (*Token, bool) {
	rest, ok := strings.CutPrefix(value, prefix)
	text, _, _ := strings.Cut(rest, "/")
	addr, err := netip.ParseAddrPort(text)
	if !ok || err != nil {
		return nil, false
	}
	return &Token{Value: value, addr: addr}, true
}

// IsFor reports whether peer is an address on this host of the listener that issued the token, and
// the listener accepts the token there.
//
// A listener on all addresses must be reached over loopback, because the host may forward its other
// addresses. For example, kube-proxy can assign the address of every Service to the host.
func (t *Token) IsFor(peer netip.AddrPort) bool {
	ip, listens := peer.Addr().Unmap(), t.addr.Addr()
	// Go reports a listener on all IPv4 and IPv6 addresses as "::".
	covered := listens.IsUnspecified() && (listens.Is6() || ip.Is4()) && ip.IsLoopback()
	exact := listens == ip && (ip.IsLoopback() || t.AllowsNetwork() && IsOwnAddress(ip))
	return peer.Port() == t.addr.Port() && (covered || exact)
}

// IsOwnAddress reports whether ip is a loopback address, or that of an interface of this host.
func IsOwnAddress(ip netip.Addr) bool {
	if ip.IsLoopback() {
		return true
	}
	own, _ := net.InterfaceAddrs() // a failure only withholds the token
	return slices.ContainsFunc(own, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.IP.Equal(ip.AsSlice())
	})
}
