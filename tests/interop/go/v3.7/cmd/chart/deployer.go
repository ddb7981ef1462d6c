package main

import (
	"fmt"
	"slices"
	"strings"
)

// A deployer puts charts into a namespace, as a release called etcd. Each install and upgrade is a revision, from 1.
type deployer interface {
	install(chart string, values []string) error
	// upgrade keeps the earlier values unless reset is true.
	upgrade(chart string, values []string, reset bool) error
	rollback(revision int)
	// uninstall keeps the volumes.
	uninstall()
}

// setFlags turns KEY=VALUE into a flag of Helm, and leaves flags as they are.
func setFlags(values []string) []string {
	var flags []string
	for _, value := range values {
		if !strings.HasPrefix(value, "--") {
			value = "--set=" + value
		}
		flags = append(flags, value)
	}
	return flags
}

type helm struct{ namespace string }

func (h helm) try(words ...string) error {
	_, err := try("", append([]string{"helm", "--namespace", h.namespace}, words...)...)
	return err
}

func (h helm) install(chart string, values []string) error {
	return h.try(append([]string{"install", "etcd", chart}, setFlags(values)...)...)
}

func (h helm) upgrade(chart string, values []string, reset bool) error {
	mode := "--reuse-values"
	if reset {
		mode = "--reset-values"
	}
	return h.try(append([]string{"upgrade", "etcd", chart, mode}, setFlags(values)...)...)
}

func (h helm) rollback(revision int) { check(h.try("rollback", "etcd", fmt.Sprint(revision))) }

func (h helm) uninstall() { check(h.try("uninstall", "etcd")) }

// rendered is `helm template | kubectl apply`, which has neither hooks nor lookups. A rollback applies the earlier manifests.
type rendered struct {
	namespace string
	revisions []rendering
}

type rendering struct {
	values    []string
	manifests string
}

func (d *rendered) apply(next rendering) error {
	d.revisions = append(d.revisions, next)
	_, err := try(next.manifests, "kubectl", "--namespace", d.namespace, "apply", "-f", "-")
	return err
}

func (d *rendered) current() rendering { return d.revisions[len(d.revisions)-1] }

func (d *rendered) install(chart string, values []string) error {
	return d.upgrade(chart, values, true)
}

func (d *rendered) upgrade(chart string, values []string, reset bool) error {
	if !reset {
		values = slices.Concat(d.current().values, values)
	}
	manifests, err := try("", append([]string{"helm", "--namespace", d.namespace, "template", "etcd", chart}, setFlags(values)...)...)
	if err != nil {
		return err
	}
	return d.apply(rendering{values, manifests})
}

func (d *rendered) rollback(revision int) { check(d.apply(d.revisions[revision-1])) }

func (d *rendered) uninstall() {
	_, err := try(d.current().manifests, "kubectl", "--namespace", d.namespace, "delete", "-f", "-")
	check(err)
	d.revisions = nil
}
