package main

import "regexp"

// oldChart upgrades an installation of the last release's chart and server with the values that it has, and scales it down.
func oldChart(r *release) {
	directory := temporaryDirectory()
	run("git", "-C", *root, "archive", "--output", directory+"/chart.tar", *lastRelease+":packaging/helm/oxetcd")
	run("tar", "--extract", "--file", directory+"/chart.tar", "--directory", directory)
	run("rm", directory+"/chart.tar")
	tag := regexp.MustCompile(`appVersion: (\S+)`).FindStringSubmatch(run("helm", "show", "chart", directory))[1]
	run("ctr", "-n", "k8s.io", "images", "tag", "--force", "localhost/oxetcd:previous", "localhost/oxetcd:"+tag)
	r.chart = directory
	// Values files written for chart 0.3.0 have this, and every later chart must accept it.
	r.start(3, "scaleDownHook.enabled=true")

	members := r.memberIDs()
	r.chart = currentChart()
	r.roll("upgrade in place", func() { r.upgrade() })
	check(r.hasMembers(members))
	r.expectAlertMetrics(3)
	r.moveLeader(2)
	r.scale("3 to 1", 3, 1)
}
