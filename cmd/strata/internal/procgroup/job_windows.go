package procgroup

import (
	"errors"
	"fmt"
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/windows"
)

// killedStatus is the status that a Unix shell reports after SIGKILL.
const killedStatus = 128 + uint32(syscall.SIGKILL)

// job is the handle of a job object. Windows kills the job's processes when its last handle is
// closed, which includes the death of the process that holds it.
type job windows.Handle

// openJob opens the job with the given ID, and creates it if necessary.
func openJob(id int) (job, error) {
	name, err := windows.UTF16PtrFromString(fmt.Sprintf(`Local\strata-lock-%d`, id))
	if err != nil {
		return 0, err
	}
	handle, err := windows.CreateJobObject(nil, name)
	if err != nil {
		return 0, err
	}
	limits := new(windows.JOBOBJECT_EXTENDED_LIMIT_INFORMATION)
	limits.BasicLimitInformation.LimitFlags = windows.JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE
	var pinner runtime.Pinner // the call takes the address as an integer
	pinner.Pin(limits)
	defer pinner.Unpin()
	if _, err := windows.SetInformationJobObject(handle, windows.JobObjectExtendedLimitInformation,
		uintptr(unsafe.Pointer(limits)), uint32(unsafe.Sizeof(*limits))); err != nil {
		return 0, errors.Join(err, windows.CloseHandle(handle))
	}
	return job(handle), nil
}

// add moves a process, and so its future descendants, into the job.
func (j job) add(pid uint32) error {
	process, err := windows.OpenProcess(windows.PROCESS_SET_QUOTA|windows.PROCESS_TERMINATE, false, pid)
	if err != nil {
		return err
	}
	err = windows.AssignProcessToJobObject(windows.Handle(j), process)
	return errors.Join(err, windows.CloseHandle(process))
}

// empty reports whether the job is known to have no running process.
func (j job) empty() bool {
	accounting := new(struct { // JOBOBJECT_BASIC_ACCOUNTING_INFORMATION
		_               [4]int64
		_, _            uint32
		activeProcesses uint32
		_               uint32
	})
	var pinner runtime.Pinner // the call takes the address as an integer
	pinner.Pin(accounting)
	defer pinner.Unpin()
	err := windows.QueryInformationJobObject(windows.Handle(j),
		windows.JobObjectBasicAccountingInformation, uintptr(unsafe.Pointer(accounting)),
		uint32(unsafe.Sizeof(*accounting)), nil)
	return err == nil && accounting.activeProcesses == 0
}

// kill terminates the job's processes. It can fail only for an invalid handle, like close.
func (j job) kill() { _ = windows.TerminateJobObject(windows.Handle(j), killedStatus) }

func (j job) close() { _ = windows.CloseHandle(windows.Handle(j)) }

// resume starts a process that was created suspended. Package exec has closed the handle of its
// main thread, and security software can add others, so resume tries all threads of the process.
func resume(pid uint32) (err error) {
	threads, err := windows.CreateToolhelp32Snapshot(windows.TH32CS_SNAPTHREAD, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, windows.CloseHandle(threads)) }()

	var entry windows.ThreadEntry32
	entry.Size = uint32(unsafe.Sizeof(entry))
	resumed := false
	err = windows.Thread32First(threads, &entry)
	for ; err == nil; err = windows.Thread32Next(threads, &entry) {
		// An added thread may already have exited, or may be protected.
		if entry.OwnerProcessID == pid && resumeThread(entry.ThreadID) {
			resumed = true
		}
	}
	if !resumed {
		return fmt.Errorf("find a suspended thread of process %d: %w", pid, err)
	}
	return nil
}

// resumeThread reports whether it has resumed a thread that was suspended.
func resumeThread(id uint32) bool {
	thread, err := windows.OpenThread(windows.THREAD_SUSPEND_RESUME, false, id)
	if err != nil {
		return false
	}
	suspensions, err := windows.ResumeThread(thread)
	_ = windows.CloseHandle(thread) // fails only for an invalid handle
	return err == nil && suspensions > 0
}
