// Package fsyncdelay delays the fsync and fdatasync calls of other programs.
//
// A seccomp filter sends just those two calls to a supervisor (seccomp_unotify(2)), so it works for Go and static binaries and,
// unlike a tracer, stops no other call. It needs Linux 5.19.
package fsyncdelay

import (
	"fmt"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// An Outcome is what happens to a call after its delay.
type Outcome uint32

const (
	// Skip lets the call succeed without running it.
	Skip Outcome = 0
	// Run lets the kernel run the call.
	Run Outcome = unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE
)

// Install filters the calling thread and the processes that it starts, and returns the file descriptor for [Serve].
// The thread needs CAP_SYS_ADMIN or no_new_privs.
func Install() (listener int, err error) {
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
		return 0, fmt.Errorf("install the seccomp filter, which needs Linux 5.19: %w", errno)
	}
	return int(fd), nil
}

// Serve holds each call for the duration that delay then returns. Concurrent calls wait concurrently.
// It closes listener and returns once the filtered thread and its processes have exited.
func Serve(listener int, delay func() time.Duration, outcome Outcome) error {
	var pending sync.WaitGroup
	defer unix.Close(listener)
	defer pending.Wait()
	for {
		events := []unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}
		if _, err := unix.Poll(events, -1); err != nil {
			continue
		}
		if events[0].Revents&unix.POLLHUP != 0 {
			return nil
		}
		var call notification
		if errno := ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&call)); errno == unix.ENOENT {
			continue // The caller was interrupted.
		} else if errno != 0 {
			return fmt.Errorf("receive a seccomp notification: %w", errno)
		}
		pending.Add(1)
		resume := func() {
			// Sending fails only if the caller was killed.
			ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&response{id: call.id, flags: outcome}))
			pending.Done()
		}
		if duration := delay(); duration == 0 {
			resume()
		} else {
			time.AfterFunc(duration, resume)
		}
	}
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
	flags Outcome
}

func ioctl(listener int, request uintptr, argument unsafe.Pointer) unix.Errno {
	for {
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(listener), request, uintptr(argument)); errno != unix.EINTR {
			return errno
		}
	}
}
