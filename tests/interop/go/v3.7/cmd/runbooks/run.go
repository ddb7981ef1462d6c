package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

const (
	pollInterval = 100 * time.Millisecond
	// How long the operator waits for any one thing. oxetcd gets longer, so that no seed fails for a narrow miss.
	referenceTimeout = 40 * time.Second
	testedTimeout    = 80 * time.Second
	// How long a mistake stays in place before the operator goes on: enough for an election, an exit and a restart.
	mistakeDuration = 6 * electionTimeout
)

// A run is one plan on one lineup. After its first failure, every action does nothing, so runbooks need no error handling.
type run struct {
	ctx context.Context
	// Cancels ctx for an error of the harness, which says nothing about the server.
	cancel context.CancelCauseFunc
	plan   plan
	lineup lineup
	// The tested build, whose etcdctl examines Go etcd too.
	doctor           programs
	timeout          time.Duration
	logs, data       string
	journal, reports *os.File
	network          network
	// With the clones.
	provisioned []*member

	members []*member
	// The member that stays down, and the only one that reaches both others; nil without that fault.
	down, middle *member
	isCut        bool
	acknowledged puts
	token        int
	model        model
	writes       int
	outcome      outcome
}

var procedures = map[action]func(*run, step){
	bootstrap: (*run).bootstrap, grow: (*run).grow, seeded: (*run).seeded,
	restart: (*run).restart, restartAll: (*run).restartAll, swap: (*run).swap, roundTrip: (*run).roundTrip,
	wipe: (*run).wipe, emptyFounder: (*run).emptyFounder, replace: (*run).replace, replaceEarly: (*run).replaceEarly,
	revert: (*run).revert, restore: (*run).restore, restoreRolling: (*run).restoreRolling, restoreFirst: (*run).restoreFirst,
	force: (*run).force, forceUnderGo: (*run).forceUnderGo, loseQuorum: (*run).loseQuorum, clone: (*run).clone,
	slowDisk: (*run).slowDisk, slowDisks: (*run).slowDisks, breakLink: (*run).breakLink, stayDown: (*run).stayDown,
	stallLeader: (*run).stallLeader, stallAll: (*run).stallAll, prioritize: (*run).prioritize,
}

// execute runs the plan up to the first step after which a member does not serve, and then the accident. It leaves the logs in `logs`.
func execute(ctx context.Context, p plan, l lineup, doctor programs, timeout time.Duration, logs string) (outcome, error) {
	r := &run{plan: p, lineup: l, timeout: timeout, logs: logs, data: filepath.Join(logs, "data"), model: model{}}
	r.doctor, r.acknowledged, r.outcome.tally = doctor, puts{}, tally{}
	r.ctx, r.cancel = context.WithCancelCause(ctx)
	defer r.cancel(nil)
	defer r.close()
	if err := r.open(); err != nil {
		return outcome{}, err
	}
	began := time.Now()
	for _, s := range p.steps {
		r.does("step %d: %v", r.outcome.step+1, s)
		procedures[s.action](r, s)
		r.outcome.serving = r.awaitServing(r.up()...)
		if !r.isGoing() {
			break
		}
		r.checkUp()
		r.outcome.step++
	}
	if !doctor.isGo {
		r.consult()
	}
	r.outcome.took = time.Since(began)
	fmt.Fprintln(r.journal, timestamp(), r.outcome)
	return r.outcome, context.Cause(r.ctx)
}

// consult follows doctor out of whatever the plan has left. If the plan has ended right, it does so after the accident too.
func (r *run) consult() {
	ofPlan := r.outcome
	r.outcome.err, r.outcome.isViolation = nil, false
	r.stop(syscall.SIGKILL, r.provisioned[clusterSize:]...)
	servers := r.treat()
	if ofPlan.err == nil {
		r.down, r.middle = nil, nil
		r.regrow(servers)
		r.suffer(r.plan.accident)
		r.treat()
	}
	if r.outcome.err != nil {
		r.outcome.ofDoctor = fmt.Errorf("after the advice: %w", r.outcome.err)
	}
	r.outcome.err, r.outcome.isViolation = ofPlan.err, ofPlan.isViolation
}

func (r *run) open() (err error) {
	if err := errors.Join(r.network.open(), os.MkdirAll(r.data, 0o755)); err != nil {
		return err
	}
	if r.journal, err = os.Create(filepath.Join(r.logs, "operator.log")); err != nil {
		return err
	}
	if r.reports, err = os.Create(filepath.Join(r.logs, "doctor.log")); err != nil {
		return err
	}
	for n := range clusterSize {
		m, err := r.addMember(memberName(n), memberName(n))
		if err != nil {
			return err
		}
		r.members = append(r.members, m)
	}
	return nil
}

func (r *run) close() {
	for _, m := range r.provisioned {
		m.close()
	}
	r.network.close()
	_ = r.journal.Close()
	_ = r.reports.Close()
	_ = os.RemoveAll(r.data)
}

func (r *run) isGoing() bool {
	return r.outcome.err == nil && r.outcome.ofDoctor == nil && r.ctx.Err() == nil
}

// does logs the next action, and returns whether to take it.
func (r *run) does(format string, arguments ...any) bool {
	if r.isGoing() {
		fmt.Fprintln(r.journal, timestamp(), fmt.Sprintf(format, arguments...))
	}
	return r.isGoing()
}

// abort ends all seeds for an error of the harness, unless it is nil.
func (r *run) abort(err error) {
	if err != nil {
		r.cancel(err)
	}
}

// fail ends the run with an outage, unless the error is nil.
func (r *run) fail(err error) {
	if err != nil && r.isGoing() {
		// The text of an outage comes from a member that is about to be stopped.
		r.outcome.err = errors.New(err.Error())
	}
}

// violate ends the run with an error that is wrong whatever Go etcd does.
func (r *run) violate(err error) {
	if r.isGoing() {
		r.outcome.err, r.outcome.isViolation = err, true
	}
}

// retry returns the last error if no attempt has succeeded in time.
func (r *run) retry(timeout time.Duration, attempt func() error) (err error) {
	for deadline := time.Now().Add(timeout); r.isGoing(); time.Sleep(pollInterval) {
		if err = attempt(); err == nil || time.Now().After(deadline) {
			break
		}
	}
	return err
}

// must fails the run unless an attempt succeeds in time.
func (r *run) must(goal string, attempt func() error) {
	if r.does("%s", goal) {
		if err := r.retry(r.timeout, attempt); err != nil {
			r.fail(fmt.Errorf("%s: %w", goal, err))
		}
	}
}

// up lists the members that are meant to run, except for some.
func (r *run) up(except ...*member) []*member {
	return slices.DeleteFunc(slices.Clone(r.members), func(m *member) bool { return m == r.down || slices.Contains(except, m) })
}

func (s step) signal() syscall.Signal {
	if s.isKill {
		return syscall.SIGKILL
	}
	return syscall.SIGTERM
}
