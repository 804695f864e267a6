package tiers

import (
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"
)

// ValidPath reports whether p is a valid znode path under ZooKeeper's rules.
// ZooKeeper checks for forbidden characters in UTF-16 code units, so all code points above U+FFEF
// are invalid. Invalid UTF-8 decodes as U+FFFD and is therefore rejected too.
func ValidPath(p string) bool {
	if p == "/" {
		return true
	}
	if p == "" || p[0] != '/' || p[len(p)-1] == '/' {
		return false
	}
	ascii := true
	for i := range len(p) {
		if p[i]-'0' < 0x7f-'0' {
			continue // fast path for letters, digits and most other printable ASCII
		}
		switch c := p[i]; {
		case c < 0x20 || c == 0x7f:
			return false
		case c >= utf8.RuneSelf:
			ascii = false
		case c == '/' && !validName(p[i+1:]):
			return false
		}
	}
	if ascii {
		return true
	}
	for _, r := range p {
		if (r >= 0x7f && r <= 0x9f) || (r >= 0xd800 && r <= 0xf8ff) || r >= 0xfff0 {
			return false
		}
	}
	return true
}

// validName reports whether the first path component of rest is not empty, "." or "..".
func validName(rest string) bool {
	switch {
	case rest == "" || rest[0] == '/' || rest == "." || rest == "..":
		return false
	case rest[0] == '.':
		return !strings.HasPrefix(rest, "./") && !strings.HasPrefix(rest, "../")
	}
	return true
}

// CheckPrefix returns an error if p is not a valid prefix for a [Route].
func CheckPrefix(p string) error {
	switch {
	case p == "":
		return errors.New("the route prefix is empty")
	case p[0] != '/':
		return errors.New("the route prefix does not begin with a slash")
	case p == "/":
		return nil // NewRouter rejects "/" itself, as a duplicate of the root route
	case p[len(p)-1] == '/':
		return errors.New("the route prefix ends with a slash")
	}
	for name := range strings.SplitSeq(p[1:], "/") {
		if !validName(name) || strings.IndexByte(name, 0) >= 0 {
			return fmt.Errorf("the route prefix has an invalid component %q", name)
		}
	}
	return nil
}

// ParentPath returns the path of the parent znode. The parent of "/" is "/".
func ParentPath(path string) string {
	parent, _ := SplitPath(path)
	return parent
}

// SplitPath splits path into the path of its parent and its last component.
func SplitPath(path string) (parent, name string) {
	i := strings.LastIndexByte(path, '/')
	if i <= 0 {
		return "/", path[i+1:]
	}
	return path[:i], path[i+1:]
}

// AtOrBelow reports whether the first path equals the second or is one of its descendants. Both
// must be clean absolute paths.
func AtOrBelow(path, top string) bool {
	n := len(top)
	return len(path) >= n && (len(path) == n || path[n] == '/' || n == 1) && path[:n] == top
}
