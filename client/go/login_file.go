package coord

// Login files: PEM with a line of endpoints, a user's key and certificate, and the CA.

import (
	"regexp"
	"strings"
)

var endpointsLine = regexp.MustCompile(`(?im)^endpoints[ \t]*[=:]([^#\n]*)`)

// useLoginFile fills in the endpoints where they are unset, and withTLS also the CA and the
// certificate. The path may be empty.
func (c *Config) useLoginFile(path string, withTLS bool) (err error) {
	if path == "" {
		return nil
	} else if strings.Contains(path, "-----BEGIN") {
		return newError(ErrInvalidArgument, "Config.Login or COORDCTL_LOGIN must be the path of a login file, and not its content")
	}
	if withTLS && c.CAFile == "" && (c.TLS == nil || c.TLS.RootCAs == nil) {
		c.CAFile = path
	}
	if withTLS && !c.hasCertificate() {
		c.CertFile, c.KeyFile = path, path
	}
	if c.Endpoints == "" {
		c.Endpoints, err = readEndpointsLine(path)
	}
	return err
}

func readEndpointsLine(path string) (string, error) {
	text, err := readPEM(path)
	if err != nil {
		return "", newError(ErrTLS, "the login file: %v", err)
	}
	list := ""
	if line := endpointsLine.FindSubmatch(text); line != nil {
		list = strings.TrimSpace(strings.NewReplacer(`"`, "", "'", "").Replace(string(line[1])))
	}
	// In a file that has lost its line breaks, the key follows, and an error must not show it.
	if list == "" || strings.Contains(list, "-----") {
		return "", newError(ErrInvalidArgument,
			"the login file %s names no endpoints: put 'endpoints = HOST:PORT,...' on a line of its own", path)
	} else if _, err := parseEndpoints(list); err != nil {
		return "", newError(ErrInvalidArgument, "the login file %s: %s", path, err.(*Error).Message)
	}
	return list, nil
}

func (c *Config) hasCertificate() bool {
	return c.CertFile+c.KeyFile != "" || (c.TLS != nil && (len(c.TLS.Certificates) > 0 || c.TLS.GetClientCertificate != nil))
}
