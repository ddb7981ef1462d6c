package main

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const (
	manifestPath = "/etc/kubernetes/manifests/etcd.yaml"
	pki          = "/etc/kubernetes/pki/etcd/"
)

// kubeadm changes the node's own static pod from Go etcd to oxetcd and back, as docs/kubernetes.md says.
func kubeadm(r *release) {
	awaitNoMountedClaims()
	identity, err := tls.LoadX509KeyPair(pki+"healthcheck-client.crt", pki+"healthcheck-client.key")
	check(err)
	ca, err := os.ReadFile(pki + "ca.crt")
	check(err)
	config := &tls.Config{Certificates: []tls.Certificate{identity}, RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(ca)
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{"127.0.0.1:2379"}, TLS: config, Logger: zap.NewNop(), DialTimeout: 5 * time.Second})
	check(err)
	r.load = startLoad(client)

	original, err := os.ReadFile(manifestPath)
	check(err)
	migrated := strings.Replace(string(original), "    image: localhost/etcd:3.6.5-0\n",
		"    image: "+*image+"\n    env: [{name: ETCD_HOLD_CLUSTER_VERSION, value: \"3.6\"}]\n", 1)
	for number, stage := range []struct{ manifest, version string }{{migrated, "3.7."}, {string(original), "3.6.5"}} {
		r.kubectl("create", "configmap", fmt.Sprint("before-", number))
		check(os.WriteFile("/etc/kubernetes/etcd.new", []byte(stage.manifest), 0o600))
		check(os.Rename("/etc/kubernetes/etcd.new", manifestPath))
		await("etcd "+stage.version, func() error {
			ctx, cancel := timeout(2)
			defer cancel()
			status, err := client.Status(ctx, "127.0.0.1:2379")
			if err == nil && !strings.HasPrefix(status.Version, stage.version) {
				return fmt.Errorf("it runs %s", status.Version)
			}
			return err
		})
		r.load.awaitWrites()
		await("the API server", func() error {
			_, err := try("", "kubectl", "--namespace", r.namespace, "--request-timeout=5s", "get", "configmap", "before-0", fmt.Sprint("before-", number))
			return err
		})
		_, acknowledged, err := r.load.verify()
		check(err)
		stall, _ := r.load.resetStall()
		say("  static pod with etcd %s: all %d acknowledged writes are there; down for %.0f s", stage.version, acknowledged, stall.Seconds())
	}
}

// awaitNoMountedClaims waits for the pods of earlier scenarios to end. The kubelet fetches their PVCs one at a time, in the loop
// that also releases the static pod's volumes. While etcd is down, each fetch takes a minute to time out.
func awaitNoMountedClaims() {
	await("the pods with PVCs to end", func() error {
		claims, err := try("", "kubectl", "get", "pods", "--all-namespaces",
			"--output=jsonpath={.items[*].spec.volumes[*].persistentVolumeClaim.claimName}")
		if err == nil && claims != "" {
			return fmt.Errorf("pods still mount %s", claims)
		}
		return err
	})
}
