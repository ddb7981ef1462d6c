package main

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"math/big"
	"slices"
	"time"
)

// pki is what one side trusts and what the other sends, leaf first.
type pki struct {
	trusted, sent [][]byte
	key           crypto.Signer
	host          string
	theme         theme
	traits        []string
}

// draft is a certificate before it is signed.
type draft struct {
	x509.Certificate
	key, issuerKey crypto.Signer
	// Changes to the encoded fields of the TBSCertificate, for what Go does not write.
	rewrite func(fields [][]byte) [][]byte
	forged  bool
}

var rsaKeys = []crypto.Signer{must(rsa.GenerateKey(rand.Reader, 2048)), must(rsa.GenerateKey(rand.Reader, 2048))}

func newKey() crypto.Signer {
	switch random.Intn(40) {
	case 0, 1, 2:
		return pick(rsaKeys...)
	case 3:
		return ed25519.NewKeyFromSeed(fmt.Appendf(nil, "%32d", random.Int63()))
	case 4:
		return must(ecdsa.GenerateKey(pick(elliptic.P384(), elliptic.P521()), rand.Reader))
	}
	return must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
}

// newPKI draws a hierarchy. The CA stranger is never trusted; the certificate unrelated always is.
func newPKI(stranger *draft, unrelated []byte) *pki {
	p := &pki{theme: pick(themes...), host: "a.corp.test", key: newKey()}
	if p.theme.hosts != nil {
		p.host = pick(p.theme.hosts...)
	}
	var issuer *draft
	for level := range pick(0, 1, 1, 2, 2, 2, 3, 3, 3, 4) {
		name := fmt.Sprint("ca", level)
		if level > 0 && oneIn(10) {
			name = issuer.Subject.CommonName // self-issued, as in a key rollover
		}
		ca, der := p.issue(name, newKey(), issuer, true)
		versions := [][]byte{der}
		if oneIn(4) { // renewed, rekeyed or cross-signed
			_, twin := p.issue(name, pick(ca.key, newKey()), pick(issuer, issuer, stranger), true)
			versions = append(versions, twin)
		}
		for _, der := range versions {
			if (level == 0) != oneIn(25) {
				p.trusted = insertAnywhere(p.trusted, der)
			}
			if (level > 0 && !oneIn(30)) || oneIn(4) {
				p.sent = insertAnywhere(p.sent, der)
			}
		}
		issuer = ca
	}
	name := "leaf.example"
	if issuer != nil && oneIn(20) {
		name = issuer.Subject.CommonName // every openssl prompt left at its default
	}
	_, leaf := p.issue(name, p.key, issuer, false)
	p.sent = slices.Insert(p.sent, 0, leaf)
	if (issuer == nil) != oneIn(20) {
		p.trusted = insertAnywhere(p.trusted, leaf)
	}
	p.trusted = insertAnywhere(p.trusted, unrelated)
	return p
}

func insertAnywhere(list [][]byte, der []byte) [][]byte {
	return slices.Insert(list, random.Intn(len(list)+1), der)
}

// issue makes a certificate with random traits of the theme, self-signed if there is no issuer.
func (p *pki) issue(name string, key crypto.Signer, issuer *draft, isCA bool) (*draft, []byte) {
	d := &draft{key: key, Certificate: x509.Certificate{
		SerialNumber:          big.NewInt(random.Int63()),
		Subject:               pkix.Name{CommonName: name},
		NotBefore:             time.Now().AddDate(0, 0, -2),
		NotAfter:              time.Now().AddDate(pick(1, 100), 0, 0),
		BasicConstraintsValid: isCA,
		IsCA:                  isCA,
	}}
	if !isCA {
		d.DNSNames = []string{"a.corp.test"}
	}
	if issuer == nil {
		issuer = d
	}
	d.issuerKey = issuer.key
	for _, trait := range some(p.theme.rarity, p.theme.traits...) {
		trait.apply(d)
		p.traits = append(p.traits, name+": "+trait.name)
	}
	if d.rewrite != nil {
		d.SignatureAlgorithm = x509.UnknownSignatureAlgorithm
	}
	der := must(x509.CreateCertificate(rand.Reader, &d.Certificate, &issuer.Certificate, key.Public(), issuer.key))
	if d.rewrite != nil {
		parts := split(der)
		tbs := element(sequence, d.rewrite(split(parts[0]))...)
		signature := must(crypto.SignMessage(issuer.key, rand.Reader, tbs, defaultHash(issuer.key)))
		der = element(sequence, tbs, parts[1], element(asn1.TagBitString, []byte{0}, signature))
	}
	if d.forged {
		der[len(der)-2] ^= 1
	}
	return d, der
}

func defaultHash(key crypto.Signer) crypto.Hash {
	switch key := key.(type) {
	case *ecdsa.PrivateKey:
		return map[int]crypto.Hash{256: crypto.SHA256, 384: crypto.SHA384, 521: crypto.SHA512}[key.Params().BitSize]
	case *rsa.PrivateKey:
		return crypto.SHA256
	}
	return 0
}

const sequence = 0x30

// element encodes one DER element.
func element(tag byte, contents ...[]byte) []byte {
	der := must(asn1.Marshal(slices.Concat(contents...)))
	der[0] = tag
	return der
}

// split returns the elements of a sequence.
func split(der []byte) (elements [][]byte) {
	var values []asn1.RawValue
	must(asn1.Unmarshal(der, &values))
	for _, value := range values {
		elements = append(elements, value.FullBytes)
	}
	return elements
}
