package cli

import (
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/recipe/large"
)

// ShowProgress returns a context that reports slow transfers of large values if w is a terminal.
func ShowProgress(ctx context.Context, w io.Writer, what string) context.Context {
	if !IsTerminal(w) {
		return ctx
	}
	next := time.Now().Add(ProgressEvery)
	return data.WithProgress(ctx, func(done, total int64) {
		if now := time.Now(); now.After(next) && done < total {
			next = now.Add(ProgressEvery)
			fmt.Fprintf(w, "%s: %s of %s\n", what, FormatSize(done), FormatSize(total))
		}
	})
}

// readValue reads a value from stdin. If stdin is a file, it allocates once and checks the size
// limit before reading.
func readValue(stdin io.Reader) ([]byte, error) {
	tooLong := fmt.Errorf("the value exceeds %s: store such data elsewhere, and put its location in the znode", FormatSize(large.Most))
	known := int64(0)
	if f, ok := stdin.(fs.File); ok {
		if info, err := f.Stat(); err == nil {
			if err := checkUnread(info); err != nil {
				return nil, err
			}
			if info.Mode().IsRegular() {
				known = info.Size()
			}
		}
	}
	if known > large.Most {
		return nil, tooLong
	}
	value := make([]byte, 0, known+512)
	for len(value) <= large.Most {
		if len(value) == cap(value) {
			value = append(value, 0)[:len(value)]
		}
		n, err := stdin.Read(value[len(value):cap(value)])
		value = value[:len(value)+n]
		if err == io.EOF {
			return value, nil
		} else if err != nil {
			return nil, err // names the file, which may be /dev/stdin
		}
	}
	return nil, tooLong
}

// ProgressEvery is the interval between progress reports of a long transfer.
const ProgressEvery = 2 * time.Second

// ReadArgOrFile returns the content of FILE for "@FILE", stdin for "-", and otherwise arg.
func ReadArgOrFile(arg string, stdin io.Reader) ([]byte, error) {
	file, ok := strings.CutPrefix(arg, "@")
	if !ok {
		return ReadArg(arg, stdin)
	}
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return ReadArg("-", f)
}

// ReadArg returns the content of stdin if arg is "-", and otherwise arg itself.
func ReadArg(arg string, stdin io.Reader) ([]byte, error) {
	if arg != "-" {
		return []byte(arg), nil
	}
	return readValue(stdin)
}

// IsPipe reports whether name is a pipe, such as the shell's <(COMMAND), which can be read only
// once.
func IsPipe(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode()&fs.ModeNamedPipe != 0
}
