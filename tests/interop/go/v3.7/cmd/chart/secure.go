package main

// secure runs a release with mTLS on both ports, and with auth from a password file as a Windows editor saves it.
func secure(r *release) {
	r.createCertificate("peer")
	r.tls, r.password = r.createCertificate("client"), "s3cret"
	r.kubectl("create", "secret", "generic", "root", "--from-literal=etcd-root-password=\ufeffs3cret\r\n")

	r.install("auth.existingSecret=root", "networkPolicy.enabled=true", "tls.peer.enabled=true", "tls.peer.existingSecret=peer",
		"tls.client.enabled=true", "tls.client.existingSecret=client", "tls.client.requireClientCertificate=true")
	r.awaitReady(3)
	r.load = startLoad(r.client(3))
	r.verify("install", 3)
	r.kubectl("exec", "etcd-0", "--", "etcdctl", "--user", "root", "put", "k", "v")
	_, err := try("", "kubectl", "--namespace", r.namespace, "exec", "etcd-0", "--", "etcdctl", "put", "k", "v")
	expectRejection(err, "permission denied")
	expectRejection(r.tryHelm("upgrade", "--reuse-values", "--set=tls.peer.enabled=false,tls.peer.existingSecret="), "cannot change")
	expectRejection(r.tryHelm("upgrade", "--reuse-values", "--set=auth.existingSecret="), "auth would stay enabled")
	expectRejection(r.tryHelm("upgrade", "--reuse-values", "--set=fullnameOverride=other"), "would start an empty cluster")
	r.step("a deleted volume", 3, func() { r.wipe(1) })
	r.scale("3 to 1", 3, 1)
	r.scale("1 to 3", 1, 3)

	isAuthOn := func() bool {
		_, err := try("", "kubectl", "--namespace", r.namespace, "exec", "etcd-0", "--", "etcdctl", "put", "k", "v")
		return err != nil
	}
	r.step("turning auth off", 3, func() { r.upgrade("auth.turningOff=true") })
	r.load.stop()
	r.load = nil
	r.kubectl("exec", "etcd-0", "--", "etcdctl", "--user", "root", "auth", "disable")
	r.upgrade("auth.existingSecret=", "auth.turningOff=false")
	r.awaitReady(3)
	if isAuthOn() {
		fail("auth is still on")
	}
	r.upgrade("auth.existingSecret=root")
	r.awaitReady(3)
	if !isAuthOn() {
		fail("auth is still off")
	}
}
