package main

import (
	"crypto/tls"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// rollbackAcrossTLS changes the number of pods and client TLS in one step, in both directions.
func rollbackAcrossTLS(r *release) {
	config := r.createCertificate("client")
	r.start(1)
	r.changeClientTLS("1 without TLS to 3 with it", 3, config, func() { r.upgrade(append(clientTLSValues, "replicas=3")...) })
	r.moveLeader(2)
	r.changeClientTLS("rollback to 1 without TLS", 1, nil, func() { r.deployer.rollback(1) })

	// Here the new pods have no CA, and so cannot call pod 0 before the rollout has reached it.
	r.step("3 without TLS", 3, func() { r.scaleByUpgrade(3) })
	r.changeClientTLS("1 with TLS", 1, config, func() { r.upgrade(append(clientTLSValues, "replicas=1")...) })
	r.changeClientTLS("rollback to 3 without TLS", 3, nil, func() { r.deployer.rollback(4) })
}

// changeClientTLS is a step during which clients write both with the old and the new setting.
func (r *release) changeClientTLS(name string, count int, config *tls.Config, change func()) {
	r.tls = config
	client, err := clientv3.New(r.clientConfig(r.endpoints(3)))
	check(err)
	old := r.load
	r.load = old.alongside(client)
	r.step(name, count, change)
	old.stop()
}
