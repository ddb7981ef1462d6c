package main

import (
	"errors"
	"slices"
	"strings"
)

// rejectAdoptions tries those that would break the cluster. They must fail before they change anything.
func (r *release) rejectAdoptions(values []string) {
	objects := func() string {
		return r.kubectl("get", "statefulsets,services,configmaps,roles", "-o", "jsonpath={.items[*].metadata.name} {.items[*].spec}")
	}
	before, containers, members := objects(), r.containerIDs(3), r.memberIDs()
	expectRejection(r.deployer.upgrade(r.chart, nil, true), "holdClusterVersion", "auth.existingSecret", "auth.jwt", "retention=0")

	r.kubectl("create", "secret", "generic", "wrong", "--from-literal=etcd-root-password=other")
	wrong := slices.Concat(values, []string{"auth.existingSecret=wrong"})
	// The pods of chart 8 name their Secret, so the chart compares the two. Otherwise only etcd can tell.
	if strings.Contains(before, "secretKeyRef") {
		expectRejection(r.deployer.upgrade(r.chart, wrong, true), "another password")
	} else {
		r.expectFailedCheck(wrong, "authentication failed")
	}

	// A learner, so that the cluster keeps its fault tolerance. Go etcd accepts one only after 5 s of connection to its peers.
	var added uint64
	await("a member without a pod", func() error {
		ctx, cancel := timeout(10)
		defer cancel()
		response, err := r.load.client.MemberAddAsLearner(ctx, []string{"http://" + r.host(3) + ":2380"})
		if err == nil {
			added = response.Member.ID
		}
		return err
	})
	r.expectFailedCheck(values, r.host(3))
	ctx, cancel := timeout(30)
	defer cancel()
	_, err := r.load.client.MemberRemove(ctx, added)
	check(errors.Join(err, r.keepsContainers(containers), r.hasMembers(members)))
	if after := objects(); after != before {
		fail("a rejected adoption changed\n%s\nto\n%s", before, after)
	}
}

// expectFailedCheck expects the upgrade to fail in its Job, whose log must have the text.
func (r *release) expectFailedCheck(values []string, text string) {
	expectRejection(r.deployer.upgrade(r.chart, values, true), "pre-upgrade")
	await("the Job's explanation", func() error { return r.hasLogged("etcd-[a-z]*", text) })
}
