// Command slowfsync runs a program whose fsync and fdatasync calls can be delayed while it runs:
//
//	slowfsync DELAY_FILE PROGRAM [ARGUMENT...]
//
// DELAY_FILE holds a duration such as 300ms and is read at each call. The program keeps this process's PID.
// It needs Linux 5.19, and no privileges.
package main

import (
	"log"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"oxetcd.interop/v3.7/internal/fsyncdelay"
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
		if err := supervise(os.Args[2]); err != nil {
			log.Fatal(err)
		}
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
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	listener, err := fsyncdelay.Install()
	if err != nil {
		return err
	}
	supervisor := exec.Command("/proc/self/exe", superviseFlag, delayFile)
	supervisor.Stdin = os.NewFile(uintptr(listener), "seccomp listener")
	supervisor.Stderr = os.Stderr
	supervisor.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := supervisor.Start(); err != nil {
		return err
	}
	return syscall.Exec(program, command, os.Environ())
}

// supervise serves the listener, which is the supervisor's standard input.
func supervise(delayFile string) error {
	return fsyncdelay.Serve(unix.Stdin, func() time.Duration {
		text, err := os.ReadFile(delayFile)
		if err != nil {
			log.Fatal(err)
		}
		delay, err := time.ParseDuration(string(text))
		if err != nil {
			log.Fatal(err)
		}
		return delay
	}, fsyncdelay.Run)
}
