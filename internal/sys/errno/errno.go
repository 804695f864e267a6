// Package errno recognizes the errors of sockets and disks on every platform.
//
// On Windows, constants such as syscall.ECONNREFUSED are placeholders that no system call returns,
// so errors.Is never matches a real error with them. The simulated network and disk, and an
// application's own network, return those constants on every platform. [Is] accepts both.
package errno

import (
	"errors"
	"runtime"
	"slices"
	"syscall"
)

// These are the error codes of Windows. Package syscall lacks most of them.
const (
	errorAccessDenied       syscall.Errno = 5
	errorHandleDiskFull     syscall.Errno = 39
	errorNetnameDeleted     syscall.Errno = 64
	errorBrokenPipe         syscall.Errno = 109
	errorDiskFull           syscall.Errno = 112
	errorNoData             syscall.Errno = 232
	errorConnectionRefused  syscall.Errno = 1225
	errorNetworkUnreachable syscall.Errno = 1231
	errorHostUnreachable    syscall.Errno = 1232
	errorConnectionAborted  syscall.Errno = 1236
	errorDiskQuotaExceeded  syscall.Errno = 1295
	wsaEACCES               syscall.Errno = 10013
	wsaEADDRINUSE           syscall.Errno = 10048
	wsaEADDRNOTAVAIL        syscall.Errno = 10049
	wsaENETUNREACH          syscall.Errno = 10051
	wsaECONNABORTED         syscall.Errno = 10053
	wsaECONNRESET           syscall.Errno = 10054
	wsaESHUTDOWN            syscall.Errno = 10058
	wsaECONNREFUSED         syscall.Errno = 10061
	wsaEHOSTUNREACH         syscall.Errno = 10065
)

// Is reports whether err wraps one of the given Unix error codes or, on Windows, an equivalent.
func Is(err error, codes ...syscall.Errno) bool { return is(runtime.GOOS, err, codes) }

func is(goos string, err error, codes []syscall.Errno) bool {
	wraps := func(code syscall.Errno) bool { return errors.Is(err, code) }
	return slices.ContainsFunc(codes, func(code syscall.Errno) bool {
		return wraps(code) || goos == "windows" && slices.ContainsFunc(windowsCodes(code), wraps)
	})
}

// windowsCodes returns the codes that Windows returns where Unix returns the given one. A socket
// operation has a code of Winsock or of Win32, depending on whether it has failed immediately.
func windowsCodes(code syscall.Errno) []syscall.Errno {
	switch code {
	case syscall.EACCES:
		return []syscall.Errno{wsaEACCES, errorAccessDenied}
	case syscall.EADDRINUSE:
		return []syscall.Errno{wsaEADDRINUSE}
	case syscall.EADDRNOTAVAIL:
		return []syscall.Errno{wsaEADDRNOTAVAIL}
	case syscall.ECONNREFUSED:
		return []syscall.Errno{wsaECONNREFUSED, errorConnectionRefused}
	case syscall.ECONNRESET:
		// Windows reports an abort if the peer resets the connection in response to a write.
		return []syscall.Errno{
			wsaECONNRESET, errorNetnameDeleted, wsaECONNABORTED, errorConnectionAborted,
		}
	case syscall.EDQUOT:
		return []syscall.Errno{errorDiskQuotaExceeded}
	case syscall.EHOSTUNREACH:
		return []syscall.Errno{wsaEHOSTUNREACH, errorHostUnreachable}
	case syscall.ENETUNREACH:
		return []syscall.Errno{wsaENETUNREACH, errorNetworkUnreachable}
	case syscall.ENOSPC:
		return []syscall.Errno{errorDiskFull, errorHandleDiskFull}
	case syscall.EPIPE:
		return []syscall.Errno{errorBrokenPipe, errorNoData, wsaESHUTDOWN}
	}
	return nil
}
