package process

import (
	"bytes"
	"io"
	"os/exec"
	"strings"
	"sync"
)

// Buffer collects output, and can be read while a process writes to it.
type Buffer struct {
	mu   sync.Mutex
	text strings.Builder
}

// Write implements io.Writer.
func (b *Buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

// String returns everything written so far.
func (b *Buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// Tail returns the last n lines of text.
func Tail(text string, n int) string {
	lines := strings.Split(strings.TrimRight(text, "\n"), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n") + "\n"
}

func setDefaultOutput(cmd *exec.Cmd, log io.Writer) {
	if cmd.Stdout == nil {
		cmd.Stdout = log
	}
	if cmd.Stderr == nil {
		cmd.Stderr = log
	}
}

// lineWriter calls onLine for each complete line. A line that a crash truncates is dropped.
type lineWriter struct {
	onLine  func(string)
	partial []byte
}

func (w *lineWriter) Write(p []byte) (int, error) {
	for chunk := range bytes.Lines(p) {
		line, complete := bytes.CutSuffix(chunk, []byte("\n"))
		w.partial = append(w.partial, line...)
		if complete {
			w.onLine(string(w.partial))
			w.partial = w.partial[:0]
		}
	}
	return len(p), nil
}
