package main

import (
	"fmt"
	"slices"
	"strings"
)

// apiService is the address of the Service `kubernetes`; see node.sh.
const apiService = "10.88.255.1"

// wipe deletes pods together with their volumes.
func (r *release) wipe(ordinals ...int) {
	pods := []string{"delete", "pod"}
	for _, ordinal := range ordinals {
		r.kubectl("delete", "pvc", "data-"+podName(ordinal), "--wait=false")
		pods = append(pods, podName(ordinal))
	}
	r.kubectl(pods...)
}

// task runs a command of `ctr tasks` on a pod's container.
func (r *release) task(ordinal int, words ...string) {
	run(append(append([]string{"ctr", "-n", "k8s.io", "tasks"}, words...), r.pod(ordinal).container().ContainerID)...)
}

// cutAPI drops the packets from the pods that exist now to the API server, until the returned function is called. It acts inside
// the pods, because their addresses may go to another scenario.
func (r *release) cutAPI() func() {
	neighbor := func(words ...string) {
		tasks := strings.Fields(run("ctr", "-n", "k8s.io", "tasks", "list"))
		for _, p := range r.pods() {
			pid := tasks[slices.Index(tasks, p.container().ContainerID)+1]
			run(append([]string{"nsenter", "--net", "--target", pid, "ip", "neighbor"}, words...)...)
		}
	}
	neighbor("replace", apiService, "dev", "eth0", "lladdr", "02:00:00:00:00:02")
	return func() { neighbor("delete", apiService, "dev", "eth0") }
}

// keepPending keeps new pods with these ordinals off the node, until the returned function is called. Unlike a cordon, the
// anti-affinity of another pod affects only its namespace.
func (r *release) keepPending(ordinals ...int) func() {
	var names []string
	for _, ordinal := range ordinals {
		names = append(names, podName(ordinal))
	}
	r.create(fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: blocker}, spec: {nodeName: node, terminationGracePeriodSeconds: 1,
  securityContext: {runAsUser: 1001, runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}},
  containers: [{name: pause, image: "localhost/pause:1", securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}}],
  affinity: {podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: kubernetes.io/hostname,
  labelSelector: {matchExpressions: [{key: statefulset.kubernetes.io/pod-name, operator: In, values: [%s]}]}}]}}}}`, strings.Join(names, ", ")))
	return func() {
		r.kubectl("delete", "pod", "blocker")
		// The scheduler would try them again only after five minutes.
		r.kubectl(append([]string{"delete", "pod", "--ignore-not-found"}, names...)...)
	}
}
