package main

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

const backupClaim = `{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: backup},
spec: {accessModes: [ReadWriteMany], resources: {requests: {storage: 1Gi}}}}`

// stallMax is the election timeout, which planned changes must not wait for.
const stallMax = time.Second

var backupValues = []string{"backup.url=file:///backup/etcd", "backup.existingClaim=backup", "backup.maxLag=1s"}

// lifecycle takes a release with the default values and a backup through everything that the chart promises.
func lifecycle(r *release) {
	_, err := try("---\n"+backupClaim, "kubectl", "--namespace", r.namespace, "create", "-f", "-")
	check(err)
	r.install(backupValues...)
	r.awaitReady(3)
	r.load = startLoad(r.client(5))
	r.verify("install", 3)
	r.kubectl("exec", "etcd-0", "--", "etcdctl", "endpoint", "health", "--cluster")

	r.step("rolling upgrade", 3, func() {
		run("ctr", "-n", "k8s.io", "images", "tag", *image, "localhost/oxetcd:next")
		r.upgrade("image.tag=next")
	})
	r.step("a deleted volume", 3, func() { r.wipe(r.leader()) })
	r.scale("3 to 5", 3, 5)
	r.moveLeader(4)
	r.scale("5 to 3, with the leader among the removed", 5, 3)
	r.scale("3 to 5 on the old volumes", 3, 5)
	r.step("rollback to 3", 3, func() { run("helm", "--namespace", r.namespace, "rollback", "etcd") })
	r.scale("3 to 5 again", 3, 5)
	r.step("to 3 with kubectl, then with Helm", 3, func() {
		r.moveLeader(0)
		r.kubectl("scale", "statefulset", "etcd", "--replicas=3")
		r.upgrade("replicas=3")
	})
	r.step("two deleted volumes", 3, r.loseQuorum)
	r.upgrade("recovery.survivor=")
	r.restore()
}

// scale changes the number of members, which must neither stall writes nor restart a container.
func (r *release) scale(name string, from, to int) {
	identities := func() []string { return r.pods(".status.containerStatuses[0].containerID")[:min(from, to)] }
	before := identities()
	if stall := r.step(name, to, func() { r.upgrade(fmt.Sprint("replicas=", to)) }); stall > stallMax {
		fail("%s stalled writes for %v", name, stall)
	}
	if after := identities(); !slices.Equal(before, after) {
		fail("%s restarted members: %v, then %v", name, before, after)
	}
	for ordinal, restarts := range r.pods(".status.containerStatuses[0].restartCount") {
		if ordinal >= from && restarts != "0" {
			fail("the new pod %d was restarted %s times", ordinal, restarts)
		}
	}
}

func (r *release) moveLeader(ordinal int) {
	id := strconv.FormatUint(r.status(ordinal).Header.MemberId, 16)
	r.kubectl("exec", "etcd-0", "--", "etcdctl", "--endpoints", r.endpoint(r.leader()), "move-leader", id)
	r.load.awaitWrites()
}

func (r *release) get(ordinal int, path string) (string, error) {
	response, err := (&http.Client{Timeout: 2 * time.Second}).Get("http://" + r.host(ordinal) + ":2381" + path)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	return string(body), err
}

// loseQuorum starts two wiped pods while the third does not respond, and recovers as docs/kubernetes.md says. The third is the
// leader, which alone is certain to have every acknowledged write.
func (r *release) loseQuorum() {
	survivor := r.leader()
	pod, wiped := fmt.Sprint("etcd-", survivor), []int{(survivor + 1) % 3, (survivor + 2) % 3}
	container := strings.TrimPrefix(r.pods(".status.containerStatuses[0].containerID")[survivor], "containerd://")
	run("kubectl", "cordon", "node")
	r.wipe(wiped...)
	run("ctr", "-n", "k8s.io", "tasks", "pause", container)
	run("kubectl", "uncordon", "node")
	before := r.load.count()
	for _, ordinal := range wiped {
		await("a wiped pod that knows the other is empty", func() error {
			if text, err := r.get(ordinal, "/readyz"); text != "this member has no data, and waits for "+pod+"\n" {
				return fmt.Errorf("/readyz: %q, %v", text, err)
			}
			return nil
		})
	}
	time.Sleep(5 * time.Second)
	if after := r.load.count(); after != before {
		fail("two wiped pods acknowledged %d writes", after-before)
	}
	run("ctr", "-n", "k8s.io", "tasks", "resume", container)
	r.upgrade("recovery.survivor=" + pod)
	r.kubectl("delete", "pod", pod)
}

// restore replaces the release and all its volumes by a new one that starts from the backup.
func (r *release) restore() {
	r.load.stop()
	r.load.client = r.client(3)
	revision, _, err := r.load.verify()
	check(err)
	leader := r.leader()
	check(r.load.client.Close())
	await("the backup", func() error {
		metrics, err := r.get(leader, "/metrics")
		if !strings.Contains(metrics, fmt.Sprintf("\noxetcd_backup_revision %d\n", revision)) {
			return fmt.Errorf("it has not reached revision %d: %v", revision, err)
		}
		return nil
	})
	run("helm", "--namespace", r.namespace, "uninstall", "etcd")
	r.kubectl("delete", "pvc", "-l", "app.kubernetes.io/instance=etcd,app.kubernetes.io/component=etcd")
	r.install(append(backupValues, "restore.url=file:///backup/etcd")...)
	r.awaitReady(3)
	r.load.start(r.client(3))
	r.verify("restore from the backup", 3)
	if now := r.status(0).Header.Revision; now < revision+1_000_000_000 {
		fail("revision %d was restored as %d, without the bump", revision, now)
	}
}
