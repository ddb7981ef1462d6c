package main

import (
	"context"
	"maps"
	"os/exec"
	"path/filepath"
	"syscall"
)

// tool runs etcdctl or etcdutl on the operator's host.
func (r *run) tool(program string, arguments ...string) error {
	ctx, cancel := context.WithTimeout(r.ctx, r.timeout)
	defer cancel()
	command := exec.CommandContext(ctx, program, arguments...)
	command.Env = []string{}
	return r.network.operator.run(command)
}

func (r *run) snapshotPath() string {
	return filepath.Join(r.data, "snapshot.db")
}

// saveSnapshot returns the model of the snapshot. The cluster then takes more writes, which a restore must undo.
func (r *run) saveSnapshot(tools release, m *member) model {
	r.must("save a snapshot of "+m.name, func() error {
		return r.tool(r.lineup[tools].etcdctl, "--endpoints="+m.clientURL(), "snapshot", "save", r.snapshotPath())
	})
	saved := maps.Clone(r.model)
	r.awaitServing(r.up()...)
	return saved
}

func (r *run) restoreSnapshot(tools release, m *member, peers []*member) {
	r.empty(m)
	m.peers, m.isExisting = peers, false
	if r.does("restore the snapshot on %v", m) {
		flags := m.settings().RestoreFlags(m.initialCluster())
		r.fail(r.tool(r.lineup[tools].etcdutl, append([]string{"snapshot", "restore", r.snapshotPath(), r.tokenFlag()}, flags...)...))
	}
}

func (r *run) restore(s step) {
	r.model = r.saveSnapshot(s.release, r.members[s.member])
	r.stop(s.signal(), r.up()...)
	for _, m := range r.up() {
		r.restoreSnapshot(s.release, m, r.members)
	}
	r.start(r.up()...)
}

// restoreRolling has the old and the new cluster run at the same addresses for a while.
func (r *run) restoreRolling(s step) {
	r.model = r.saveSnapshot(s.release, r.members[s.member])
	r.token++
	for _, m := range r.up() {
		r.stop(s.signal(), m)
		r.restoreSnapshot(s.release, m, r.members)
		r.start(m)
		r.watch(mistakeDuration/2, m)
	}
}

// restoreFirst gives the first member of a grown cluster its old IDs, so that the old leader reaches it.
func (r *run) restoreFirst(s step) {
	m := r.members[s.member]
	r.lead(r.members[s.other])
	r.model = r.saveSnapshot(current, m)
	r.stop(syscall.SIGTERM, m)
	r.restoreSnapshot(current, m, []*member{m})
	r.start(m)
	r.watch(mistakeDuration, m)
	r.stop(syscall.SIGKILL, r.up(m)...)
	r.growFrom(m)
}

func (r *run) force(s step) {
	m := r.cast(s)
	r.stop(syscall.SIGTERM, m)
	if r.down == nil && r.middle == nil {
		kept := maps.Clone(r.model)
		r.awaitServing(r.up(m)...)
		r.model = kept
	}
	r.stop(syscall.SIGKILL, r.up(m)...)
	r.forceNewCluster(current, m)
	r.growFrom(m)
}

func (r *run) forceUnderGo(s step) {
	m := r.members[s.member]
	r.model = r.revertVolume(s)
	r.stop(syscall.SIGKILL, r.members...)
	r.forceNewCluster(goEtcd, m)
	r.stop(syscall.SIGTERM, m)
	m.release = current
	r.start(m)
	r.growFrom(m)
}

// loseQuorum lets the members reject requests at first, as oxetcd does on purpose, and takes the documented way on.
func (r *run) loseQuorum(s step) {
	r.unmix()
	survivor := r.cast(s)
	lost := r.up(survivor)
	r.stop(syscall.SIGKILL, lost...)
	r.empty(lost...)
	for _, m := range lost {
		m.peers, m.isExisting = r.members, true
	}
	r.start(lost...)
	r.watch(mistakeDuration, r.members...)
	r.stop(syscall.SIGKILL, lost...)
	r.stop(syscall.SIGTERM, survivor)
	r.forceNewCluster(current, survivor)
	r.growFrom(survivor)
}

// forceNewCluster starts the survivor with the flag, and removes that for the next start once it serves.
func (r *run) forceNewCluster(server release, m *member) {
	m.release, m.isForced = server, true
	m.confirmForcing()
	r.start(m)
	r.awaitServing(m)
	m.isForced = false
	if r.isGoing() {
		command := r.command(m)
		m.supervisor.command.Store(&command)
	}
}
