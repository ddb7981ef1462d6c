package main

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/x509"
	"encoding/asn1"
	"regexp"
)

// Ways in which tools and people change a PEM file. Go rejects some of them.
var edits = []struct{ name, pattern, replacement string }{
	{"CRLF", `\n`, "\r\n"},
	{"trailing blanks", `\n`, " \t\n"},
	{"empty lines", `\n`, "\n\n"},
	{"no final newline", `\n\z`, ""},
	{"one line of base64", `([^-])\n([^-])`, "$1$2"},
	{"indented base64", `\n([^-])`, "\n\t $1"},
	{"all indented", `(?m)^`, "  "},
	{"no padding", `=`, ""},
	{"text", `-----BEGIN`, "Bag Attributes\n  name: é\n-----BEGIN"},
	{"headers", `(BEGIN.*\n)`, "${1}Comment: a\nDate: b\n\n"},
	{"header without empty line", `(BEGIN.*\n)`, "${1}Comment: a\n"},
	{"EC parameters", `\A`, encode("EC PARAMETERS", oid(1, 2, 840, 10045, 3, 1, 7))},
	{"truncated block first", `\A`, "-----BEGIN CERTIFICATE-----\nAAAA\n"},
	{"truncated block last", `\z`, "-----BEGIN CERTIFICATE-----\nAAAA"},
	{"damaged block", `\A`, "-----BEGIN PRIVATE KEY-----\n?\n-----END PRIVATE KEY-----\n"},
	{"joined blocks", `-\n-`, "--"},
	{"other end label", `END `, "END X "},
	{"old label", ` CERTIFICATE`, " X509 CERTIFICATE"},
}

// files writes the chain, its key and the CAs in one of many forms.
func (p *pki) files() sample {
	label := pick("", "RSA ", "EC ", "ECDSA ", "ED25519 ") + "PRIVATE KEY"
	s := sample{
		Traits:  p.traits,
		Host:    p.host,
		Trusted: encode("CERTIFICATE", p.trusted...),
		Chain:   encode("CERTIFICATE", p.sent...),
		Key:     encode(label, pick(keyEncodings(p.key)...)),
	}
	if oneIn(10) {
		s.Chain = pick(s.Chain+s.Key, s.Key+s.Chain)
		s.Key = s.Chain
	}
	for _, file := range some(7, &s.Trusted, &s.Chain, &s.Key) {
		edit := pick(edits...)
		*file = regexp.MustCompile(edit.pattern).ReplaceAllString(*file, edit.replacement)
		s.Traits = append(s.Traits, edit.name)
	}
	return s
}

func keyEncodings(key crypto.Signer) [][]byte {
	pkcs8 := split(must(x509.MarshalPKCS8PrivateKey(key)))
	version1 := must(asn1.Marshal(1))
	attributes := element(0xa0, element(sequence, oid(2, 5, 29, keyUsage), element(0x31, []byte{3, 2, 0, 0x80})))
	forms := [][]byte{
		element(sequence, pkcs8...),
		append(element(sequence, pkcs8...), 0, 0),
		element(sequence, pkcs8[0], pkcs8[1], pkcs8[2], attributes),
		element(sequence, version1, pkcs8[1], pkcs8[2], small(0x81)),
	}
	switch key := key.(type) {
	case *rsa.PrivateKey:
		withoutNull := element(sequence, split(pkcs8[1])[0])
		forms = append(forms, x509.MarshalPKCS1PrivateKey(key), element(sequence, pkcs8[0], withoutNull, pkcs8[2]))
	case *ecdsa.PrivateKey:
		sec1 := must(x509.MarshalECPrivateKey(key))
		padded := element(asn1.TagOctetString, []byte{0}, must(key.Bytes()))
		forms = append(forms, sec1,
			element(sequence, version1, padded, split(sec1)[2]),
			element(sequence, pkcs8[0], pkcs8[1], element(asn1.TagOctetString, sec1)))
	}
	return forms
}
