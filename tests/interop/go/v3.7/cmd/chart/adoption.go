package main

import (
	"errors"
	"strings"
)

// adoption upgrades a release of Go etcd that is laid out like Bitnami's chart 12 to this chart, and rolls it back.
func adoption(r *release) {
	r.startPrevious("chart=12")
	members := r.memberIDs()
	r.adopt(adoptionValues("3.6"))
	check(r.hasMembers(members))
	r.returnToGo(1, "3.6.5")
}

// adoption8 does the same from chart 8, whose selector has no component, and whose pods remove their members when they stop.
func adoption8(r *release) {
	r.startPrevious("chart=8")
	members, values, revision := r.memberIDs(), adoptionValues("3.5"), 1
	if r.isRendered() {
		// Nothing looks up the selector or rejects the preStop hook, so each new pod must join again.
		values = append(values, "legacySelector=true")
	} else {
		const remedy = "removeMemberOnContainerTermination=false"
		expectRejection(r.deployer.upgrade(r.chart, values, true), remedy)
		r.step("Go etcd without the preStop hook", 3, func() { check(r.deployer.upgrade(previousChart(), []string{remedy}, false)) })
		revision = 2
	}
	r.adopt(values)
	if r.hasMembers(members) == nil {
		fail("the preStop hook of the stand-in has removed no member")
	}
	r.returnToGo(revision, "3.5.")
}

func previousChart() string { return *root + "/tests/chart/previous" }

func adoptionValues(minor string) []string {
	return []string{smallRequest, "--set-string=holdClusterVersion=" + minor,
		"autoCompaction.retention=0", "auth.existingSecret=etcd", "auth.jwt.existingSecret=etcd-jwt-token"}
}

func (r *release) startPrevious(values ...string) {
	// Only Helm can look up a claim template that differs from the chart's.
	if !r.isRendered() {
		values = append(values, "--set-string=claimLabels.immutable=true")
	}
	check(r.deployer.install(previousChart(), values))
	r.awaitReady(3)
	r.enableAuth()
	r.load = startLoad(r.client(3))
	r.verify("Go etcd", 3)
}

func (r *release) adopt(values []string) {
	if !r.isRendered() {
		r.step("three rejected adoptions", 3, func() { r.rejectAdoptions(values) })
	}
	r.step("adoption", 3, func() { check(r.deployer.upgrade(r.chart, values, true)) })
	r.expectVersion("3.7.")
	r.expectServicesSelectAll()
}

func (r *release) returnToGo(revision int, version string) {
	r.step("a deleted volume", 3, func() { r.wipe(2) })
	r.step("rollback", 3, func() { r.deployer.rollback(revision) })
	r.expectVersion(version)
	r.expectServicesSelectAll()
}

func (r *release) enableAuth() {
	client := r.client(3)
	ctx, cancel := timeout(30)
	defer cancel()
	_, err := client.UserAdd(ctx, "root", "s3cret")
	check(err)
	_, err = client.UserGrantRole(ctx, "root", "root")
	check(err)
	_, err = client.AuthEnable(ctx)
	check(err)
	check(client.Close())
	r.password = "s3cret"
}

func (r *release) expectVersion(prefix string) {
	for ordinal := range 3 {
		if version := r.status(ordinal).Version; !strings.HasPrefix(version, prefix) {
			fail("member %d runs %s instead of %s", ordinal, version, prefix)
		}
	}
}

func (r *release) expectServicesSelectAll() {
	for _, service := range []string{"etcd", "etcd-headless"} {
		await("the endpoints of "+service, func() error {
			pods := r.kubectl("get", "endpointslices", "-l", "kubernetes.io/service-name="+service, "-o", "jsonpath={..targetRef.name}")
			if !containsAll(pods, []string{"etcd-0", "etcd-1", "etcd-2"}) {
				return errors.New("they are " + pods)
			}
			return nil
		})
	}
}
