package launcher

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

func start(t *testing.T, logPath, script string) *Process {
	t.Helper()
	p, err := Command{Args: []string{"sh", "-c", script}, LogPath: logPath}.Start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = p.Stop(syscall.SIGKILL) })
	return p
}

// serve returns a shell that has run setUp, and then idles.
func serve(t *testing.T, setUp string) *Process {
	t.Helper()
	p := start(t, filepath.Join(t.TempDir(), "log"), setUp+"; echo ready; while :; do sleep 0.01; done")
	check(t, "", p.Await(t.Context(), time.Minute, func() error {
		if !strings.Contains(Tail(p.logPath), "> ready") {
			return errors.New("no such line")
		}
		return nil
	}))
	return p
}

// check expects an error that contains want, or none if want is empty.
func check(t *testing.T, want string, err error) {
	t.Helper()
	if (err == nil) != (want == "") || !strings.Contains(fmt.Sprint(err), want) {
		t.Fatalf("got %v, want %q", err, want)
	}
}

func never() error { return errors.New("connection refused") }

func TestStopAcceptsOnlyItsSignalOrStatusZero(t *testing.T) {
	check(t, "", serve(t, ":").Stop(syscall.SIGKILL))
	check(t, "", serve(t, ":").Stop(syscall.SIGTERM))
	check(t, "", serve(t, "trap 'exit 0' TERM").Stop(syscall.SIGTERM))
	check(t, "during shutdown (exit status 3)", serve(t, "trap 'exit 3' TERM").Stop(syscall.SIGTERM))
	check(t, "during shutdown (signal: killed)", serve(t, "trap 'kill -KILL $$' TERM").Stop(syscall.SIGTERM))
}

func TestAServerThatDoesNotShutDownIsKilled(t *testing.T) {
	p := serve(t, "trap '' TERM")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	check(t, "did not shut down", p.StopContext(ctx, syscall.SIGTERM))
	if err := syscall.Kill(p.Pid(), 0); err != syscall.ESRCH {
		t.Fatal("it still exists:", err)
	}
}

func TestAnExitWithoutAStopIsAnErrorWithTheLog(t *testing.T) {
	p := start(t, filepath.Join(t.TempDir(), "log"), "echo $((6 * 7))")
	for _, err := range []error{p.Await(t.Context(), time.Minute, never), p.Wait(), p.Stop(syscall.SIGKILL)} {
		if check(t, "> 42", err); !errors.Is(err, ErrExited) {
			t.Fatal(err)
		}
	}
}

func TestAwaitTimesOutWithTheLastError(t *testing.T) {
	check(t, "connection refused", serve(t, ":").Await(t.Context(), 0, never))
}

func TestARestartAppendsToTheLogAndInheritsNoVariable(t *testing.T) {
	t.Setenv("ETCD_NAME", "inherited")
	logPath := filepath.Join(t.TempDir(), "log")
	start(t, logPath, "echo first").State()
	start(t, logPath, "echo second $ETCD_NAME").State()
	if log := Tail(logPath); !strings.Contains(log, "> first\n") || !strings.Contains(log, "> second\n") {
		t.Fatal(log)
	}
}

// The test runs itself as the parent, which exits without stopping its server. The server holds a FIFO open until it dies.
func TestAServerDiesWithItsParent(t *testing.T) {
	if fifo := os.Getenv("LAUNCHER_FIFO"); fifo != "" {
		_, err := Command{Args: []string{"sleep", "600"}, LogPath: fifo}.Start()
		check(t, "", err)
		return
	}
	fifo := filepath.Join(t.TempDir(), "fifo")
	check(t, "", syscall.Mkfifo(fifo, 0o600))
	log, err := os.OpenFile(fifo, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	check(t, "", err)
	defer log.Close()
	parent := exec.Command(os.Args[0], "-test.run="+t.Name())
	parent.Env = append(os.Environ(), "LAUNCHER_FIFO="+fifo)
	check(t, "", parent.Run())
	check(t, "", log.SetReadDeadline(time.Now().Add(time.Minute)))
	_, err = io.ReadAll(log)
	check(t, "", err)
}

func TestFreeAddressRepeatsNoneAndSkipsThoseInUse(t *testing.T) {
	first, err := FreeAddress(OwnIP())
	check(t, "", err)
	second, _ := FreeAddress(OwnIP())
	listener, err := net.Listen("tcp", second)
	check(t, "", err)
	defer listener.Close()
	portsTried.Add(-1)
	if third, _ := FreeAddress(OwnIP()); first == second || third == first || third == second {
		t.Fatal(first, second, third)
	}
}
