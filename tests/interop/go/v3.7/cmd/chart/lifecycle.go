package main

import (
	"fmt"
	"strings"
	"time"
)

var backupValues = []string{"backup.url=file:///backup/etcd", "backup.existingClaim=backup", "backup.maxLag=1s"}

// lifecycle takes a release with the default values and a backup through everything that the chart promises.
func lifecycle(r *release) {
	r.create(backupClaim)
	r.start(3, backupValues...)
	r.kubectl("exec", "etcd-0", "--", "etcdctl", "endpoint", "health", "--cluster")

	r.roll("rolling upgrade", func() {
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
		r.scaleByHand(3)
		r.upgrade("replicas=3")
	})
	r.step("two deleted volumes", 3, r.loseQuorum)
	r.upgrade("recovery.survivor=")
	r.restore()
}

// loseQuorum starts two wiped pods while the third does not respond, and recovers as docs/kubernetes.md says. The third is the
// leader, which alone is certain to have every acknowledged write.
func (r *release) loseQuorum() {
	survivor := r.leader()
	pod, wiped := podName(survivor), []int{(survivor + 1) % 3, (survivor + 2) % 3}
	schedule := r.keepPending(wiped...)
	r.wipe(wiped...)
	r.task(survivor, "pause")
	schedule()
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
	r.load.expectNoneSince(before)
	r.task(survivor, "resume")
	r.upgrade("recovery.survivor=" + pod)
	r.kubectl("delete", "pod", pod)
}

// restore replaces the release and all its volumes by a new one that starts from the backup.
func (r *release) restore() {
	revision := r.stopWrites()
	leader := r.leader()
	await("the backup", func() error {
		metrics, err := r.get(leader, "/metrics")
		if !strings.Contains(metrics, fmt.Sprintf("\noxetcd_backup_revision %d\n", revision)) {
			return fmt.Errorf("it has not reached revision %d: %v", revision, err)
		}
		return nil
	})
	r.restoreFrom("restore from the backup", revision, append(backupValues, "restore.url=file:///backup/etcd", "restore.takeOverOnce=first")...)
}
