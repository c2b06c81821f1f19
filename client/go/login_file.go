package coord

// Login files: PEM with a line of endpoints, a user's key and certificate, and the CA.

import (
	"os"
	"regexp"
	"strings"
)

var (
	pemBlock      = regexp.MustCompile(`(?ms)^-----BEGIN .*?^-----END `)
	endpointsLine = regexp.MustCompile(`(?im)^[ \t]*endpoints[ \t]*[=:](.*)`)
)

// useLoginFile fills in the endpoints, the CA and the certificate where they are unset. The path may be empty.
func (c *Config) useLoginFile(path string) error {
	if path == "" {
		return nil
	}
	content, err := os.ReadFile(path)
	if err != nil {
		return newError(ErrTLS, "the login file: %v", err)
	}
	text := decodeText(content)
	for _, kind := range []string{"private key", "certificate"} {
		if !strings.Contains(text, strings.ToUpper(kind)+"-----") {
			return newError(ErrTLS, "the login file %s has no %s in PEM format", path, kind)
		}
	}
	if c.Endpoints == "" {
		if line := endpointsLine.FindStringSubmatch(pemBlock.ReplaceAllString(text, "")); line != nil {
			c.Endpoints = strings.Trim(line[1], " \t\r\"'")
		}
		if c.Endpoints == "" {
			return newError(ErrInvalidArgument, "the login file %s names no endpoints: add a line 'endpoints = HOST:PORT,...'", path)
		} else if _, err := parseEndpoints(c.Endpoints); err != nil {
			return newError(ErrInvalidArgument, "the login file %s: %s", path, err.(*Error).Message)
		}
	}
	if c.CAFile == "" && (c.TLS == nil || c.TLS.RootCAs == nil) {
		c.CAFile = path
	}
	if !c.hasCertificate() {
		c.CertFile, c.KeyFile = path, path
	}
	return nil
}

func (c *Config) hasCertificate() bool {
	return c.CertFile+c.KeyFile != "" || (c.TLS != nil && (len(c.TLS.Certificates) > 0 || c.TLS.GetClientCertificate != nil))
}
