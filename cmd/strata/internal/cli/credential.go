package cli

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"sync"

	"github.com/strata-coord/strata/internal/auth/authfile"
)

// maxStreamedCredential is the maximum size in bytes of a credential from a pipe.
const maxStreamedCredential = 1 << 20

// streams holds the credentials that were read from standard input and from pipes. Like the streams
// themselves, it belongs to the whole process.
var streams struct {
	mu   sync.Mutex
	read []*stream // guarded by mu
}

// stream is the content of a file that can be read only once.
type stream struct {
	info    fs.FileInfo
	content []byte
	copy    *os.File // see rereadablePath; may be nil
}

func isStdin(name string) bool { return name == "-" || name == "/dev/stdin" }

// ReadSecret is like readCredential, but rejects a file that other users can read.
func ReadSecret(name string) ([]byte, error) {
	if !isStdin(name) {
		if err := authfile.CheckPrivate(name); err != nil {
			return nil, err
		}
	}
	return readCredential(name)
}

// readCredential returns the content of a file that a credential flag names. The name "-" stands
// for standard input. That and pipes are read once, and later calls return the same content.
func readCredential(name string) ([]byte, error) {
	streams.mu.Lock()
	defer streams.mu.Unlock()
	s, err := readStream(name)
	if err != nil {
		return nil, err
	} else if s != nil {
		return s.content, nil
	}
	return os.ReadFile(name)
}

// rereadablePath returns a name under which a library can read a credential repeatedly. On Linux,
// it copies a stream to a private file in memory. Otherwise it returns name.
func rereadablePath(name string) (string, error) {
	if name == "" || !hasMemoryFiles {
		return name, nil
	}
	streams.mu.Lock()
	defer streams.mu.Unlock()
	s, err := readStream(name)
	if s == nil {
		return name, err
	}
	if s.copy == nil {
		if s.copy, err = memoryFile(s.content); err != nil {
			return "", fmt.Errorf("keep the content of %s in memory: %w", name, err)
		}
	}
	return s.copy.Name(), nil
}

// readStream returns nil unless name is standard input or a pipe. The caller holds streams.mu.
func readStream(name string) (*stream, error) {
	f := os.Stdin
	info, err := f.Stat()
	if !isStdin(name) {
		if info, err = os.Stat(name); err != nil || info.Mode()&fs.ModeNamedPipe == 0 {
			return nil, nil // reading the file reports any error
		}
	}
	if err != nil {
		return nil, fmt.Errorf("read a credential from standard input: %w", err)
	}
	if s := findStream(info); s != nil {
		return s, nil
	}
	if !isStdin(name) {
		if f, err = os.Open(name); err != nil {
			return nil, err
		}
		defer f.Close()
	}
	content, err := io.ReadAll(io.LimitReader(f, maxStreamedCredential+1))
	if err != nil {
		return nil, fmt.Errorf("read a credential from %s: %w", name, err)
	}
	if len(content) > maxStreamedCredential {
		return nil, fmt.Errorf("the credential in %s exceeds %s", name,
			FormatSize(maxStreamedCredential))
	}
	s := &stream{info: info, content: content}
	streams.read = append(streams.read, s)
	return s, nil
}

// findStream returns the stream that was read from a file, or nil. The caller holds streams.mu.
func findStream(info fs.FileInfo) *stream {
	for _, s := range streams.read {
		if os.SameFile(s.info, info) {
			return s
		}
	}
	return nil
}

// checkUnread fails if a credential was read from the file, which would now appear to be empty.
func checkUnread(info fs.FileInfo) error {
	streams.mu.Lock()
	defer streams.mu.Unlock()
	if findStream(info) != nil {
		return errors.New("standard input cannot provide both a credential and a value: pass one of them in a file")
	}
	return nil
}
