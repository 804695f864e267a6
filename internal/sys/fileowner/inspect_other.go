//go:build !unix

package fileowner

import "io/fs"

func inspect(fs.FileInfo) (_ owner, _ version, linked bool) { return owner{}, version{}, false }
