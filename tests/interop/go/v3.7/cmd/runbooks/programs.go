package main

import (
	"debug/buildinfo"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
)

// A release names the programs that a step asks for.
type release string

const (
	current  release = "the tested build"
	goEtcd   release = "Go etcd"
	previous release = "the last release"
)

// programs are the paths of one release.
type programs struct {
	etcd, etcdctl, etcdutl string
	isGo                   bool
}

// A lineup gives the programs of each release in one run.
type lineup map[release]programs

// findLineups returns Go etcd alone as the reference. If Go etcd is also under test, both are the same.
func findLineups() (reference, tested lineup, err error) {
	theirs, goErr := findPrograms(*goBin)
	ours, ourErr := findPrograms(*bin)
	reference = lineup{current: theirs, goEtcd: theirs, previous: theirs}
	if err := errors.Join(goErr, ourErr); err != nil || ours.isGo {
		return reference, lineup{current: ours, goEtcd: ours, previous: ours}, err
	}
	old, err := findPrograms(*previousBin)
	return reference, lineup{current: ours, goEtcd: theirs, previous: old}, err
}

func findPrograms(directory string) (programs, error) {
	directory, err := filepath.Abs(directory)
	find := func(name string) string {
		for _, file := range []string{name, name + "-3.7"} {
			if path, missing := exec.LookPath(filepath.Join(directory, file)); missing == nil {
				return path
			}
		}
		err = errors.Join(err, fmt.Errorf("%s has no %s", directory, name))
		return ""
	}
	p := programs{etcd: find("etcd"), etcdctl: find("etcdctl"), etcdutl: find("etcdutl")}
	_, notGo := buildinfo.ReadFile(p.etcd)
	p.isGo = notGo == nil
	return p, err
}
