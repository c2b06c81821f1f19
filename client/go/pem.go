package coord

// Keys and certificates in PEM files, as people save them.

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"regexp"
	"strings"
)

var indentation = regexp.MustCompile(`(?m)^[ \t]+`)

// readPEM removes the indentation of text from YAML, and the byte order marks of joined files.
func readPEM(path string) ([]byte, error) {
	text, err := readText(path)
	return []byte(indentation.ReplaceAllString(strings.ReplaceAll(text, byteOrderMark, "\n"), "")), err
}

// readBlocks returns those whose type has the suffix.
func readBlocks(path, suffix string) (blocks []*pem.Block, err error) {
	text, err := readPEM(path)
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if strings.HasSuffix(block.Type, suffix) {
			blocks = append(blocks, block)
		}
	}
	return blocks, err
}

// loadKeyPair puts the key's certificate first, from any position in the file.
func loadKeyPair(certFile, keyFile string) (pair tls.Certificate, err error) {
	certificates, err := readBlocks(certFile, "CERTIFICATE")
	if err != nil {
		return pair, err
	}
	keys, err := readBlocks(keyFile, "PRIVATE KEY")
	if err != nil {
		return pair, err
	} else if len(keys) == 0 || keys[0].Type == "ENCRYPTED PRIVATE KEY" || keys[0].Headers["Proc-Type"] != "" {
		return pair, errors.New("no unencrypted key in PEM format")
	} else if _, err = x509.ParsePKCS8PrivateKey(keys[0].Bytes); err != nil && keys[0].Type == "PRIVATE KEY" {
		return pair, errors.New("the key is damaged, or of a type that Go lacks, such as RSA-PSS")
	}
	var chain [][]byte
	for _, block := range certificates {
		var own asn1.RawValue // a TRUSTED CERTIFICATE has more data after it
		asn1.Unmarshal(block.Bytes, &own)
		text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: own.FullBytes})
		if found, err := tls.X509KeyPair(text, pem.EncodeToMemory(keys[0])); err == nil && pair.PrivateKey == nil {
			pair = found
		} else {
			chain = append(chain, own.FullBytes)
		}
	}
	if pair.Certificate = append(pair.Certificate, chain...); pair.PrivateKey == nil {
		return pair, errors.New("no certificate in PEM format belongs to the key")
	}
	return pair, nil
}
