package coord

// Login files: PEM with a line of endpoints, a user's key and certificate, and the CA.

import (
	"bytes"
	"path/filepath"
	"regexp"
	"strings"
)

var endpointsLine = regexp.MustCompile(`(?im)^endpoints[ \t]*[=:]([^#\n]*)`)

// useLoginFile fills in the endpoints where they are unset, and withTLS also the CA and the
// certificate. The path may be empty.
func (c *Config) useLoginFile(path string, withTLS bool) error {
	givesCA := withTLS && c.CAFile == "" && (c.TLS == nil || c.TLS.RootCAs == nil)
	givesCertificate := withTLS && !c.hasCertificate()
	if path == "" || !(givesCA || givesCertificate || c.Endpoints == "") {
		return nil
	} else if err := checkIsPath("Config.Login (COORDCTL_LOGIN)", path); err != nil {
		return err
	}
	if givesCA {
		c.CAFile = path
	}
	if givesCertificate {
		c.CertFile, c.KeyFile = path, path
	}
	if c.Endpoints != "" {
		return nil
	}
	endpoints, err := readEndpointsLine(path)
	c.Endpoints = strings.Join(endpoints, ",")
	c.endpointsFile, _ = filepath.Abs(path)
	return err
}

func readEndpointsLine(path string) ([]string, error) {
	text, err := readPEM(path)
	if err != nil {
		return nil, newError(ErrTLS, "the login file: %v", err)
	}
	list := ""
	if line := endpointsLine.FindSubmatch(text); line != nil {
		list = strings.TrimSpace(strings.NewReplacer(`"`, "", "'", "").Replace(string(line[1])))
	}
	if list == "" {
		return nil, newError(ErrInvalidArgument,
			"the login file %s names no endpoints: put 'endpoints = HOST:PORT,...' on a line of its own", path)
	} else if !bytes.Contains(text, []byte("\n-----END")) { // it may be half-written, and end within an address
		return nil, newError(ErrTLS, "the login file %s has no certificate in PEM format", path)
	}
	return parseEndpoints(list, "the login file "+path)
}

// byCertificate reports whether the certificate decides who the user is.
func (c *Config) byCertificate() bool { return c.hasCertificate() && c.Password == "" && c.Token == "" }

func (c *Config) hasCertificate() bool {
	return c.CertFile+c.KeyFile != "" || (c.TLS != nil && (len(c.TLS.Certificates) > 0 || c.TLS.GetClientCertificate != nil))
}
