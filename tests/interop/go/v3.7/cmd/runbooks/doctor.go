package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"
)

// A diagnosis is the output of `etcdctl doctor -w json`.
type diagnosis struct {
	Verdict  string
	Findings []finding
}

type finding struct {
	Severity, Code, Message string
	Members                 []string
	Fix                     []fixStep
}

type fixStep struct {
	Text, Action             string
	Commands, Keeps, Members []string
}

func (d diagnosis) String() string {
	text := d.Verdict
	for _, f := range d.Findings {
		text += fmt.Sprintf("; %s: %s", f.Code, f.Message)
	}
	return text
}

// A health is what the harness knows of the cluster.
type health string

const (
	// All members serve the same data, and there is no fault.
	sound health = "sound"
	// All running members serve the same data, under a fault that they tolerate.
	impaired health = "impaired"
	broken   health = "broken"
	// It changed while doctor ran.
	changing health = "changing"
)

// contradicts tells whether doctor must not give this verdict.
func (h health) contradicts(verdict string) bool {
	switch verdict {
	case "healthy":
		return h == impaired || h == broken
	case "critical":
		return h == sound || h == impaired
	}
	return false
}

// blame ends the run for a fault of doctor, on whichever server.
func (r *run) blame(err error) {
	if err != nil && r.isGoing() {
		r.outcome.ofDoctor = errors.New(err.Error())
	}
}

// checkUp runs doctor after a step. Every other time it gets only one endpoint.
func (r *run) checkUp() {
	endpoints := r.members
	if (r.plan.seed+uint64(r.outcome.step))%2 == 0 {
		endpoints = r.up()[:1]
	}
	r.examine(endpoints)
}

// examine runs doctor, and compares its verdict with the cluster's health before and after.
func (r *run) examine(endpoints []*member) (diagnosis, health) {
	if r.doctor.isGo || !r.does("run doctor on %v", endpoints) {
		return diagnosis{}, changing
	}
	before := r.observe()
	d := r.diagnose(endpoints, before.servers)
	truth := before.health
	if after := r.observe(); after.health != truth || (truth != broken && after.term != before.term) {
		truth = changing
	}
	r.does("the cluster is %s, and doctor says %v", truth, d)
	r.outcome.tally.count(fmt.Sprintf("%s clusters called %s", truth, d.Verdict))
	if truth.contradicts(d.Verdict) {
		r.blame(fmt.Errorf("the cluster is %s (%s), and doctor says %v", truth, before.reason, d))
	}
	return d, truth
}

// diagnose has a client write through `servers` meanwhile, in two of three runs and whenever a disk is slow.
func (r *run) diagnose(endpoints, servers []*member) (d diagnosis) {
	var urls []string
	for _, m := range endpoints {
		urls = append(urls, m.clientURL())
	}
	var output, complaint bytes.Buffer
	command := exec.CommandContext(r.ctx, r.doctor.etcdctl, "doctor", "-w=json", "--endpoints="+strings.Join(urls, ","))
	command.Env, command.Stdout, command.Stderr = []string{}, &output, &complaint
	if err := r.network.operator.do(command.Start); err != nil {
		r.abort(err)
		return d
	}
	exited := make(chan error, 1)
	go func() { exited <- command.Wait() }()
	isBusy := r.plan.seed%3 != 0 || slices.ContainsFunc(r.members, (*member).isSlow)
	for ; len(exited) == 0; time.Sleep(heartbeatInterval) {
		if isBusy && len(servers) > 0 {
			_ = r.beat(servers[0])
		}
	}
	if err := json.Unmarshal(output.Bytes(), &d); err != nil {
		r.blame(fmt.Errorf("doctor: %v: %s", <-exited, &complaint))
	}
	fmt.Fprint(r.reports, timestamp(), " ", &output)
	return d
}
