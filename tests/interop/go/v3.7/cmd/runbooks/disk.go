package main

import (
	"fmt"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A disk decides how long each fsync and fdatasync on a host takes, through seccomp_unotify(2). The calls then succeed without
// running: no plan cuts the power, and the runs must not slow each other down through the real disk.
type disk struct {
	latency atomic.Int64
}

func (d *disk) setLatency(latency time.Duration) {
	d.latency.Store(int64(latency))
}

// attach applies to the calling thread and to the processes that it starts.
func (d *disk) attach() error {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // The system call number.
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FSYNC, Jt: 2},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.SYS_FDATASYNC, Jt: 1},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW},
		{Code: unix.BPF_RET, K: unix.SECCOMP_RET_USER_NOTIF},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	// As in a real fsync, only a fatal signal interrupts the wait.
	const flags = unix.SECCOMP_FILTER_FLAG_NEW_LISTENER | unix.SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return fmt.Errorf("install the seccomp filter, which needs Linux 5.19: %w", errno)
	}
	go d.serve(listener)
	return nil
}

// serve returns once the thread and its processes have exited.
func (d *disk) serve(listener uintptr) {
	var pending sync.WaitGroup
	for {
		events := []unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}
		if _, err := unix.Poll(events, -1); err != nil {
			continue
		}
		if events[0].Revents&unix.POLLHUP != 0 {
			break
		}
		// struct seccomp_notif and struct seccomp_notif_resp both begin with the ID. The rest of a successful response is zero.
		var call [10]uint64
		if ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_RECV, &call[0]) != 0 {
			continue // The caller was interrupted.
		}
		pending.Add(1)
		time.AfterFunc(time.Duration(d.latency.Load()), func() {
			response := [3]uint64{call[0]}
			// This fails only if the caller was killed.
			ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_SEND, &response[0])
			pending.Done()
		})
	}
	pending.Wait()
	_ = unix.Close(int(listener))
}

func ioctl(listener, request uintptr, argument *uint64) unix.Errno {
	for {
		if _, _, errno := unix.Syscall(unix.SYS_IOCTL, listener, request, uintptr(unsafe.Pointer(argument))); errno != unix.EINTR {
			return errno
		}
	}
}
