// Command slowfsync runs a program whose fsync and fdatasync calls can be delayed while it runs:
//
//	slowfsync DELAY_FILE PROGRAM [ARGUMENT...]
//
// DELAY_FILE holds a duration such as 300ms and is read at each call. The program keeps this process's PID.
// A seccomp filter sends just those two calls to a supervisor (seccomp_unotify(2)), so it works for Go and
// static binaries and, unlike a tracer, stops no other call. It needs Linux 5.19, and no privileges.
package main

import (
	"fmt"
	"log"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const superviseFlag = "--supervise"

// The filter and the supervisor's parent-death signal belong to the thread that calls exec.
func init() { runtime.LockOSThread() }

func main() {
	log.SetFlags(0)
	log.SetPrefix("slowfsync: ")
	switch {
	case len(os.Args) < 3:
		log.Fatal("usage: slowfsync DELAY_FILE PROGRAM [ARGUMENT...]")
	case os.Args[1] == superviseFlag:
		log.Fatal(supervise(os.Args[2]))
	default:
		log.Fatal(launch(os.Args[1], os.Args[2:]))
	}
}

// launch returns only on failure.
func launch(delayFile string, command []string) error {
	program, err := exec.LookPath(command[0])
	if err != nil {
		return err
	}
	listener, err := installFilter()
	if err != nil {
		return fmt.Errorf("install the seccomp filter, which needs Linux 5.19: %w", err)
	}
	supervisor := exec.Command("/proc/self/exe", superviseFlag, delayFile)
	supervisor.Stdin, supervisor.Stderr = listener, os.Stderr
	supervisor.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := supervisor.Start(); err != nil {
		return err
	}
	return syscall.Exec(program, command, os.Environ())
}

func installFilter() (listener *os.File, err error) {
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return nil, err
	}
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // The system call number.
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FSYNC, Jt: 2},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	// As in a real fsync, only a fatal signal interrupts the wait. Go's preemption signal would restart the delay.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	fd, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return nil, errno
	}
	return os.NewFile(fd, "seccomp listener"), nil
}

// notification is struct seccomp_notif.
type notification struct {
	id uint64
	_  [72]byte
}

// response is struct seccomp_notif_resp.
type response struct {
	id    uint64
	_     [12]byte
	flags uint32
}

// supervise lets each call continue after the delay. Concurrent calls wait concurrently.
func supervise(delayFile string) error {
	for {
		var call notification
		if errno := ioctl(unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&call)); errno == unix.ENOENT {
			continue // The caller was interrupted.
		} else if errno != 0 {
			return errno
		}
		text, err := os.ReadFile(delayFile)
		if err != nil {
			return err
		}
		delay, err := time.ParseDuration(string(text))
		if err != nil {
			return err
		}
		if delay == 0 {
			resume(call.id)
		} else {
			time.AfterFunc(delay, func() { resume(call.id) })
		}
	}
}

func resume(id uint64) {
	r := response{id: id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}
	if errno := ioctl(unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&r)); errno != 0 && errno != unix.ENOENT {
		log.Fatal(errno)
	}
}

// ioctl acts on the listener, which is the supervisor's standard input.
func ioctl(request uintptr, argument unsafe.Pointer) syscall.Errno {
	for {
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(unix.Stdin), request, uintptr(argument)); errno != unix.EINTR {
			return errno
		}
	}
}
