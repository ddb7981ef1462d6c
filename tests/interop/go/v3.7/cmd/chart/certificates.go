package main

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"strings"
)

var (
	clientTLSValues = []string{"tls.client.enabled=true", "tls.client.existingSecret=client"}
	peerTLSValues   = []string{"tls.peer.enabled=true", "tls.peer.existingSecret=peer"}
)

// createCertificate makes a Secret of this name, with a CA of its own and the CN etcd-NAME. It returns what a client needs.
func (r *release) createCertificate(name string) *tls.Config {
	path := temporaryDirectory() + "/" + name
	key := []string{"openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc", "-days", "1"}
	run(append(key, "-subj", "/CN=ca-"+name, "-keyout", path+"-ca.key", "-out", path+"-ca.crt")...)
	run(append(key, "-subj", "/CN=etcd-"+name, "-keyout", path+".key", "-out", path+".crt", "-CA", path+"-ca.crt", "-CAkey", path+"-ca.key",
		"-addext", "basicConstraints=CA:FALSE", "-addext", "extendedKeyUsage=serverAuth,clientAuth",
		"-addext", "subjectAltName=DNS:*"+strings.TrimPrefix(r.host(0), "etcd-0"))...)
	r.kubectl("create", "secret", "generic", name,
		"--from-file=tls.crt="+path+".crt", "--from-file=tls.key="+path+".key", "--from-file=ca.crt="+path+"-ca.crt")
	identity, err := tls.LoadX509KeyPair(path+".crt", path+".key")
	check(err)
	ca, err := os.ReadFile(path + "-ca.crt")
	check(err)
	config := &tls.Config{Certificates: []tls.Certificate{identity}, RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(ca)
	return config
}
