package coord_test

// Login files beside what only Config can say. tests/clients/rules has the rules of all clients.

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"coord.example/coord.git/client/go"
	"coord.example/coord.git/client/go/coordtest"
)

func TestLoginFile_YieldsToATLSConfig(t *testing.T) {
	folder := t.TempDir()
	file := func(name string) string { return filepath.Join(folder, name) }
	read := func(name string) string { return string(must(os.ReadFile(file(name)))) }
	coordctl(t, "", "cert", "init", folder)
	coordctl(t, "", "cert", "init", file("other"))
	coordctl(t, "", "cert", "issue", folder, "--member", "n1=127.0.0.1", "--user", "root,nobody")
	address := startMember(t, "--tls-ca", file("ca.crt"), "--tls-cert", file("n1.crt"), "--tls-key", file("n1.key"),
		"--first-admin", "root")
	head := "endpoints = " + address + "\n" + read("root.key") + read("root.crt")
	root, distrustful := write(folder, "root.pem", head+read("ca.crt")), write(folder, "a.pem", head+read("other/ca.crt"))
	own := &tls.Config{Certificates: []tls.Certificate{must(tls.LoadX509KeyPair(file("nobody.crt"), file("nobody.key")))}}
	trusted := &tls.Config{RootCAs: x509.NewCertPool()}
	trusted.RootCAs.AppendCertsFromPEM([]byte(read("ca.crt")))
	t.Setenv("COORDCTL_ENDPOINTS", "")
	for _, test := range []struct {
		config         coord.Config
		variable, want string
	}{
		{coord.Config{Login: root, IgnoreEnvironment: true, Timeout: 20 * time.Second}, distrustful, "<nil>"},
		{coord.Config{TLS: own, CAFile: file("ca.crt")}, root, "nobody"},
		{coord.Config{TLS: trusted}, root, "unauthenticated"},
		{coord.Config{TLS: &tls.Config{}}, root, "unknown authority"},
		{coord.Config{Login: root, TLS: &tls.Config{MinVersion: tls.VersionTLS13}}, "", "<nil>"},
		{coord.Config{Login: distrustful, TLS: trusted}, "", "<nil>"},
		{coord.Config{Login: root, TLS: own}, "", "not both"},
	} {
		t.Setenv("COORDCTL_LOGIN", test.variable)
		client, err := coord.New(test.config)
		if err == nil {
			_, err = client.Put(ctx, "by-login", nil)
			client.Close()
		}
		if !strings.Contains(fmt.Sprint(err), test.want) {
			t.Errorf("got %v, want %q", err, test.want)
		}
	}
}

func TestCoordtest_IgnoresTheDevelopersLogin(t *testing.T) {
	t.Setenv("COORDCTL_LOGIN", "missing.pem")
	server := coordtest.Start(t)
	must(connect(t, coord.Config{Endpoints: server.Endpoint, IgnoreEnvironment: true, Timeout: 20 * time.Second}).Lock(ctx, "l"))
	server.BreakLock("l")
}
