package main

const backupClaim = `{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: backup},
spec: {accessModes: [ReadWriteMany], resources: {requests: {storage: 1Gi}}}}`

// snapshot restores the file of `etcdctl snapshot save` into a release with empty volumes.
func snapshot(r *release) {
	r.create(backupClaim)
	r.start(3, "backup.existingClaim=backup")
	revision := r.stopWrites()
	r.kubectl("exec", podName(r.leader()), "--", "etcdctl", "snapshot", "save", "/backup/snap.db")
	r.restoreFrom("restore from a snapshot", revision, "backup.existingClaim=backup", "restore.url=file:///backup/snap.db")
	// The value is still set, and must not take this pod back to the snapshot.
	r.step("pod 0 wiped", 3, func() { r.wipe(0) })
}

// stopWrites returns the last revision, and leaves a client.
func (r *release) stopWrites() int64 {
	r.load.stop()
	r.load.client = r.client(3)
	revision, _, err := r.load.verify()
	check(err)
	return revision
}

// restoreFrom replaces the release and all its volumes by a new one, which must have everything up to revision.
func (r *release) restoreFrom(name string, revision int64, values ...string) {
	check(r.load.client.Close())
	r.uninstall()
	r.kubectl("delete", "pvc", "-l", "app.kubernetes.io/instance=etcd,app.kubernetes.io/component=etcd")
	r.clusterID = 0
	r.install(values...)
	r.awaitReady(3)
	r.load.start(r.client(3))
	r.verify(name, 3)
	if now := r.status(0).Header.Revision; now < revision+1_000_000_000 {
		fail("revision %d was restored as %d, without the bump", revision, now)
	}
}
