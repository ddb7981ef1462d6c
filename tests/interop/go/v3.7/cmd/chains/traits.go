package main

import (
	"crypto/ecdsa"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"net"
	"time"
)

type trait struct {
	name  string
	apply func(*draft)
}

// A theme is a set of traits that interact. Each certificate gets each of them with a chance of one in rarity.
type theme struct {
	traits []trait
	rarity int
	hosts  []string
}

var themes = []theme{
	{traits: limits, rarity: 12},
	{traits: limits, rarity: 7},
	{traits: encodings, rarity: 14},
	{traits: informational, rarity: 3},
	{traits: policies, rarity: 1},
	{traits: policies, rarity: 2},
	{traits: names(dnsName, dnsNames, domains), rarity: 1},
	{traits: names(email, emails, append([]string{"a@corp.test", "a@CORP.test", "a b@corp.test"}, domains...)), rarity: 1},
	{traits: names(uri, uris, append([]string{"10.0.0.1"}, domains...)), rarity: 1},
	{traits: names(ipAddress, addresses, networks), rarity: 1, hosts: []string{"10.0.0.1", "fd00::1", "::ffff:10.0.0.1"}},
	{traits: names(dnsName, dnsNames, nil), rarity: 1, hosts: []string{"a.corp.test", "A.Corp.test.", "corp.test", "b.a.corp.test", "a_b.test", "test", "leaf.example"}},
}

// The last arcs of extensions below 2.5.29.
const (
	subjectKeyID, keyUsage, altNames, basicConstraints, nameConstraints, crlPoints  = 14, 15, 17, 19, 30, 31
	certificatePolicies, policyMappings, policyConstraints, extKeyUsage, inhibitAny = 32, 33, 36, 37, 54
)

// The tags of general names.
const email, dnsName, directoryName, uri, ipAddress, registeredID = 0x81, 0x82, 0xa4, 0x86, 0x87, 0x88

func (d *draft) extend(arc int, value []byte) {
	d.ExtraExtensions = append(d.ExtraExtensions, pkix.Extension{Id: []int{2, 5, 29, arc}, Critical: oneIn(2), Value: value})
}

func oid(arcs ...int) []byte { return must(asn1.Marshal(asn1.ObjectIdentifier(arcs))) }

func small(tag byte) []byte { return element(tag, []byte{pick[byte](0, 0, 1, 2, 3)}) }

var limits = []trait{
	{"validity", func(d *draft) {
		d.NotBefore = time.Now().AddDate(0, 0, pick(-3, 1))
		d.NotAfter = d.NotBefore.AddDate(0, 0, 1)
	}},
	{"CA flag", func(d *draft) { d.BasicConstraintsValid, d.IsCA = !oneIn(3), !d.IsCA }},
	{"path length", func(d *draft) {
		d.extend(basicConstraints, element(sequence, must(asn1.Marshal(true)), small(asn1.TagInteger)))
	}},
	{"key usage", func(d *draft) { d.KeyUsage = x509.KeyUsage(random.Intn(512)) }},
	{"extended key usage", func(d *draft) {
		server, client, anything := oid(1, 3, 6, 1, 5, 5, 7, 3, 1), oid(1, 3, 6, 1, 5, 5, 7, 3, 2), oid(2, 5, 29, 37, 0)
		d.extend(extKeyUsage, element(sequence, some(3, server, client, anything, oid(1, 2, 3))...))
	}},
	{"version 1", func(d *draft) { d.rewrite = func(fields [][]byte) [][]byte { return fields[1:7] } }},
	{"key identifiers", func(d *draft) { d.SubjectKeyId, d.AuthorityKeyId = small(1), small(1) }},
	{"forged", func(d *draft) { d.forged = oneIn(2) }},
}

var encodings = []trait{
	{"serial number", func(d *draft) {
		d.rewrite = func(fields [][]byte) [][]byte {
			fields[1] = element(asn1.TagInteger, []byte(pick("\x00", "\x85", "longer than twenty bytes")))
			return fields
		}
	}},
	{"string type", func(d *draft) {
		tag := pick[byte](asn1.TagUTF8String, asn1.TagPrintableString, asn1.TagT61String, asn1.TagBMPString, asn1.TagIA5String, asn1.TagGeneralString)
		text := element(tag, []byte(pick("ab", "a_", "*&", "\x00\xe9", "abc")))
		d.RawSubject = element(sequence, element(0x31, element(sequence, oid(2, 5, 4, 3), text)))
	}},
	{"ECDSA hash", func(d *draft) {
		if _, ok := d.issuerKey.(*ecdsa.PrivateKey); ok {
			d.SignatureAlgorithm = pick(x509.ECDSAWithSHA1, x509.ECDSAWithSHA256, x509.ECDSAWithSHA384, x509.ECDSAWithSHA512)
		}
	}},
	{"RSA scheme", func(d *draft) {
		if _, ok := d.issuerKey.(*rsa.PrivateKey); ok {
			d.SignatureAlgorithm = pick(x509.SHA1WithRSA, x509.SHA384WithRSA, x509.SHA512WithRSA, x509.SHA256WithRSAPSS, x509.SHA384WithRSAPSS, x509.SHA512WithRSAPSS)
		}
	}},
	{"unknown extensions", func(d *draft) {
		for _, arc := range some(3, 18, 99, 99) {
			d.extend(arc, asn1.NullBytes)
		}
	}},
	{"empty or malformed extension", func(d *draft) {
		arc := pick(keyUsage, altNames, basicConstraints, nameConstraints, certificatePolicies, policyMappings, policyConstraints, extKeyUsage, inhibitAny)
		d.extend(arc, pick(element(sequence), element(sequence), asn1.NullBytes))
	}},
	{"rare extension", func(d *draft) {
		directory := element(directoryName, must(asn1.Marshal(pkix.Name{CommonName: "other"}.ToRDNSequence())))
		subtree := element(sequence, element(dnsName, []byte("test")))
		switch random.Intn(6) {
		case 0:
			d.extend(keyUsage, element(asn1.TagBitString, []byte{0}))
		case 1:
			d.extend(subjectKeyID, small(asn1.TagOctetString))
		case 2:
			d.extend(crlPoints, element(sequence, element(sequence, element(0xa0, element(0xa0, element(uri, []byte("file:///crl")))))))
		case 3:
			d.extend(altNames, element(sequence, pick(directory, small(registeredID))))
		case 4:
			d.extend(nameConstraints, element(sequence, element(0xa0, element(sequence, directory))))
		case 5:
			d.extend(nameConstraints, element(sequence, element(0xa0, subtree), element(0xa1, some(2, subtree, asn1.NullBytes)...)))
		}
	}},
}

// Extensions that verification does not use but parsing checks, mostly with one byte changed.
var informational = []trait{{"informational extension", func(d *draft) {
	location := element(uri, []byte("a"))
	extension := pick(
		pkix.Extension{Id: []int{2, 5, 29, subjectKeyID}, Value: small(asn1.TagOctetString)},
		pkix.Extension{Id: []int{2, 5, 29, 35}, Value: element(sequence, small(0x80), small(0x82))},
		pkix.Extension{Id: []int{1, 3, 6, 1, 5, 5, 7, 1, 1}, Value: element(sequence, element(sequence, oid(1, 2, 3), location))},
		pkix.Extension{Id: []int{2, 5, 29, crlPoints}, Critical: oneIn(3), Value: element(sequence, element(sequence, element(0xa0, element(0xa0, location, location))))},
	)
	if !oneIn(5) {
		extension.Value[random.Intn(len(extension.Value))] = pick[byte](0, 1, 4, sequence, 0x80, 0x81, uri, 0xa1)
	}
	d.ExtraExtensions = append(d.ExtraExtensions, extension)
}}}

var policies = []trait{{"policies", func(d *draft) {
	one, two, anything := oid(1, 2, 1), oid(1, 2, 2), oid(2, 5, 29, 32, 0)
	if asserted := some(2, element(sequence, one), element(sequence, two), element(sequence, anything)); asserted != nil {
		d.extend(certificatePolicies, element(sequence, asserted...))
	}
	if oneIn(3) {
		d.extend(policyMappings, element(sequence, element(sequence, pick(one, two), pick(one, one, two, two, anything))))
	}
	if limits := some(2, small(0x80), small(0x81)); limits != nil {
		d.extend(policyConstraints, element(sequence, limits...))
	}
	if oneIn(4) {
		d.extend(inhibitAny, small(asn1.TagInteger))
	}
}}}

var (
	domains   = []string{"corp.test", "CORP.test", ".corp.test", "a.corp.test", "test", ".test", "orp.test", "", "corp.test."}
	dnsNames  = []string{"a.corp.test", "A.CORP.test", "corp.test", "*.corp.test", "*.test", "*", "a*.corp.test", "*.*.test", "a.corp.test.", "a_b.test", "10.0.0.1", "", "é.test"}
	emails    = []string{"a@corp.test", "A@corp.test", "a@Corp.Test", "b@a.corp.test", `"a"@corp.test`, `\a@corp.test`, "a..b@corp.test", "a@b@corp.test", "corp.test"}
	uris      = []string{"spiffe://corp.test/a", "https://u:p@a.corp.test:1/?q", "x://other/@corp.test", "urn:corp.test", "x://10.0.0.1", "x://[::1]:1", "x://corp.test.", "x://corp.test:y", "//corp.test"}
	addresses = []string{ipv4("10.0.0.1"), ipv4("10.0.0.1"), ipv4("10.200.0.1"), ipv6("fd00::1"), ipv6("::ffff:10.0.0.1"), "short"}
	networks  = []string{ipv4("10.0.0.0") + ipv4("255.128.0.0"), ipv4("0.0.0.0") + ipv4("0.0.0.0"), ipv6("fd00::") + ipv6("ff00::"), ipv4("10.0.0.0") + ipv4("255.0.255.0")}
)

func ipv4(text string) string { return string(net.ParseIP(text).To4()) }

func ipv6(text string) string { return string(net.ParseIP(text)) }

// names gives certificates alternative names and name constraints of one kind.
func names(tag byte, values, bases []string) []trait {
	draw := func(choices []string, wrap func([]byte) []byte) (encoded [][]byte) {
		for range pick(1, 1, 2) {
			encoded = append(encoded, wrap(element(tag, []byte(pick(choices...)))))
		}
		return encoded
	}
	return []trait{{"names", func(d *draft) {
		if !d.IsCA || oneIn(10) {
			list := draw(values, func(name []byte) []byte { return name })
			if bases != nil && tag != dnsName {
				list = append(list, element(dnsName, []byte("a.corp.test")))
			}
			d.extend(altNames, element(sequence, list...))
		}
		if bases == nil {
			return
		}
		subtree := func(base []byte) []byte { return element(sequence, base) }
		if lists := some(5, element(0xa0, draw(bases, subtree)...), element(0xa1, draw(bases, subtree)...)); lists != nil {
			d.extend(nameConstraints, element(sequence, lists...))
		}
	}}}
}
