package coord

// Keys and certificates in PEM files, as people save them.

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/asn1"
	"encoding/pem"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

var (
	indentation = regexp.MustCompile(`(?m)^[ \t]+`)
	onlyBase64  = regexp.MustCompile(`^[A-Za-z0-9+/=\s]{64,}$`)
	joints      = strings.NewReplacer(byteOrderMark, "\n", "----------BEGIN", "-----\n-----BEGIN")
)

// readPEM removes the indentation of text from YAML, and the byte order marks and missing line ends of
// joined files.
func readPEM(path string) ([]byte, error) {
	text, err := readText(path)
	text = indentation.ReplaceAllString(joints.Replace(text), "")
	switch {
	case err != nil:
	case onlyBase64.MatchString(strings.TrimSpace(text)):
		err = fmt.Errorf("%s is in base64, so decode it with base64 -d", path)
	case strings.Contains(text, "-----END") && !strings.Contains(text, "\n-----END"):
		err = fmt.Errorf("%s: its line breaks are missing", path)
	case strings.Count(text, "-----BEGIN") > strings.Count(text, "-----END"):
		err = fmt.Errorf("%s is cut off: a block in PEM format has no end", path)
	}
	return []byte(text), err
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
