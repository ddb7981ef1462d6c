package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"time"
)

// placeholder matches the words that an operator has to fill in.
var placeholder = regexp.MustCompile(`\b[A-Z][A-Z_]+\b`)

// desk is the operator's working directory.
func (r *run) desk() string { return filepath.Join(r.data, "desk") }

func (m *member) hasData() bool {
	segments, _ := filepath.Glob(filepath.Join(m.volume, "member/wal/*.wal"))
	return len(segments) > 0
}

// perform takes one step of doctor's advice, and returns whether that may have changed the cluster. `chosen` has the data to keep.
func (r *run) perform(f finding, s fixStep, chosen *member) bool {
	members := r.named(s.Members)
	r.does("%s: %s", f.Code, s.Text)
	switch s.Action {
	case "":
		return r.runCommands(f, s)
	case "retire":
		// The operator wants all members but one that never existed.
		return f.Code == "member-never-started" && len(members) == 0 && r.runCommands(f, s)
	case "start":
		if r.startAgain(s, members); chosen != nil {
			r.awaitWhole(r.timeout)
		}
	case "stop":
		r.stop(syscall.SIGTERM, members...)
	case "restart", "remove_force_flag":
		for _, m := range members {
			r.stop(syscall.SIGTERM, m)
			m.isForced = m.isForced && s.Action == "restart"
			r.start(m)
		}
	case "on_host":
		r.stop(syscall.SIGTERM, members...)
		for _, m := range members {
			r.onHost(m, s.Commands...)
		}
	case "repair_network":
		r.repairNetwork(f, members)
	case "force_new_cluster":
		r.forceOnce(members[0])
	case "join":
		r.joinAsPrinted(members, s.Commands)
	case "continue_from_one":
		r.continueFrom(chosen)
	default:
		r.abort(fmt.Errorf("the harness does not know the action %q", s.Action))
	}
	return true
}

// runCommands skips those that only display something, or whose condition does not hold.
func (r *run) runCommands(f finding, s fixStep) (hasChanged bool) {
	for _, line := range s.Commands {
		if about := r.named(f.Members); len(about) == 1 && about[0].hasMoved {
			line = strings.ReplaceAll(line, "PEER_URL", about[0].peerURL())
		}
		if placeholder.MatchString(line) || !strings.HasPrefix(line, "etcdctl") || strings.HasSuffix(line, " doctor") || strings.Contains(line, " top ") {
			continue
		}
		// The cluster may have changed since the diagnosis. What counts is how the treatment ends.
		if err := r.shell(line); err != nil {
			r.does("that failed: %v", err)
			r.outcome.tally.count("commands that failed")
			fmt.Printf("seed %d: a command for %s failed: %q\n", r.plan.seed, f.Code, err)
		}
		hasChanged = hasChanged || !strings.Contains(line, "snapshot save")
	}
	return hasChanged
}

func (r *run) shellCommand(ctx context.Context, line string) *exec.Cmd {
	r.abort(os.MkdirAll(r.desk(), 0o755))
	// A timeout must end the command, and not only the shell.
	if !strings.Contains(line, " && ") {
		line = "exec " + line
	}
	command := exec.CommandContext(ctx, "/bin/sh", "-c", line)
	command.Dir, command.Env = r.desk(), []string{"PATH=" + filepath.Dir(r.doctor.etcdctl) + ":/usr/bin:/bin"}
	return command
}

func (r *run) shell(line string) error {
	if !r.does("run %s", line) {
		return nil
	}
	ctx, cancel := context.WithTimeout(r.ctx, r.timeout)
	defer cancel()
	return r.network.operator.run(r.shellCommand(ctx, line))
}

func (r *run) onHost(m *member, lines ...string) {
	if _, err := os.Stat(filepath.Join(m.volume, "member")); err != nil {
		return
	}
	for _, line := range lines {
		r.blame(r.shell(strings.ReplaceAll(line, "DATA_DIR", m.volume)))
	}
}

// startAgain leaves a member alone whose data is lost.
func (r *run) startAgain(s fixStep, members []*member) {
	if strings.Contains(s.Text, "copy all data directories first") {
		r.abort(os.MkdirAll(r.desk(), 0o755))
		for _, m := range r.members {
			name := fmt.Sprintf("%s-%d.db", m.name, time.Now().UnixNano())
			r.abort(os.WriteFile(filepath.Join(r.desk(), name), stableContent(filepath.Join(m.volume, "member/snap/db")), 0o600))
		}
	}
	for _, m := range members {
		if m.hasData() {
			r.start(m)
		}
	}
}

func (r *run) repairNetwork(f finding, members []*member) {
	for _, m := range r.members {
		r.abort(m.host.ip("neighbour flush dev eth0 nud permanent"))
	}
	r.isCut = false
	if f.Code == "stale-peer-url" {
		r.stop(syscall.SIGTERM, members...)
		members[0].hasMoved = false
		r.start(members...)
	}
}

func (r *run) forceOnce(m *member) {
	for _, m.isForced = range []bool{true, false} {
		r.stop(syscall.SIGTERM, m)
		m.confirmForcing()
		r.start(m)
		r.blame(r.retry(r.timeout, func() error {
			if r.look(m) == nil {
				return outage{m, errors.New("not after --force-new-cluster")}
			}
			return nil
		}))
	}
}

var printedCluster = regexp.MustCompile(`ETCD_INITIAL_CLUSTER="(.*)"\nETCD_INITIAL_ADVERTISE_PEER_URLS="(.*)"\n`)

func (r *run) joinAsPrinted(members []*member, lines []string) {
	for _, line := range lines {
		if len(members) != 1 || !r.does("run %s", line) {
			return
		}
		m, printed := members[0], filepath.Join(r.desk(), "printed")
		r.abort(os.RemoveAll(printed))
		ctx, cancel := context.WithTimeout(r.ctx, r.timeout)
		exited := make(chan error, 1)
		go func() { exited <- r.network.operator.run(r.shellCommand(ctx, line+" >printed")) }()
		for isLast := false; !isLast; time.Sleep(pollInterval) {
			isLast = len(exited) > 0
			output, _ := os.ReadFile(printed)
			if settings := printedCluster.FindSubmatch(output); settings != nil && m.supervisor == nil {
				m.isExisting, m.isForced, m.hasMoved = true, false, strings.HasSuffix(string(settings[2]), movedPort)
				m.printedCluster = string(settings[1])
				r.start(m)
			}
		}
		cancel()
		if err := <-exited; err != nil {
			r.blame(fmt.Errorf("%w; %s", err, m.lastExit()))
		}
	}
}

// continueFrom does in full what the advice says in a sentence.
func (r *run) continueFrom(survivor *member) {
	aside := fmt.Sprint("DATA_DIR/member DATA_DIR/member.", time.Now().UnixNano())
	r.stop(syscall.SIGTERM, r.members...)
	r.onHost(survivor, "cp -a "+aside)
	r.forceOnce(survivor)
	etcdctl := "etcdctl --endpoints=" + survivor.clientURL()
	r.blame(r.shell(fmt.Sprintf("%s member update %s --peer-urls=%s", etcdctl, survivor.name, survivor.peerURL())))
	for _, m := range r.members {
		if m != survivor {
			r.onHost(m, "mv "+aside)
			r.joinAsPrinted([]*member{m}, []string{fmt.Sprintf("%s member replace %s --peer-urls=%s", etcdctl, m.name, m.peerURL())})
		}
	}
}
