package coord

import (
	"fmt"
	"strings"
	"testing"
)

func TestVariables_AreReadAsByCoordctl(t *testing.T) {
	for _, test := range []struct {
		given     Config
		variables string
		want      string // part of the settings or of the error
	}{
		{Config{}, "", "[127.0.0.1:4701] 5s tls=false //"},
		{Config{}, "ENDPOINTS= a, b:1,,[::1] c;a:4701\r\n|TIMEOUT=1d.5m2s|TLS=Yes", "[a:4701 b:1 [::1]:4701 c:4701] 24h0m32s tls=true"},
		{Config{}, "ENDPOINTS=http://a:1", "endpoint 1 of COORDCTL_ENDPOINTS is a URL"},
		{Config{}, "ENDPOINTS=::1:4701", "is not HOST:PORT"},
		{Config{}, "ENDPOINTS=a:65536", "is not HOST:PORT"},
		{Config{}, "TIMEOUT=5", "COORDCTL_TIMEOUT must be"},
		{Config{}, "TLS=ture", "COORDCTL_TLS must be"},
		{Config{}, "STAY=On\r\n", "stay=true"},
		{Config{}, "STAY=0", "stay=false"},
		{Config{}, "STAY=here", "COORDCTL_STAY must be"},
		{Config{Endpoints: "a"}, "STAY=1", "stay=true"},
		{Config{Stay: true}, "STAY=no", "stay=true"},
		{Config{IgnoreEnvironment: true}, "STAY=1", "stay=false"},
		{Config{}, "TLS_CERT=a.crt", "go together"},
		{Config{}, "TLS_CA=missing.crt", "missing.crt: no such file"},
		{Config{}, "USER=u\n|PASSWORD=p\r\n|TOKEN=t", " u/p/."},
		{Config{}, "USER=u|TOKEN=t\n", " //t."},
		{Config{}, "PASSWORD=p|TOKEN=t", " //t."},
		{Config{}, "PASSWORD=p", "no user"},
		{Config{}, "TOKEN=a\nb", "not one line"},
		{Config{User: "u"}, "TOKEN=t", "needs a password"},
		{Config{Endpoints: "a", Token: "t"}, "ENDPOINTS=b|USER=u|PASSWORD=p", "[a:4701] 5s tls=false //t."},
		{Config{IgnoreEnvironment: true}, "ENDPOINTS=b|TOKEN=t", "[127.0.0.1:4701] 5s tls=false //."},
		{Config{TTL: 10}, "", "need a unit"},
	} {
		t.Run("", func(t *testing.T) {
			for _, variable := range strings.Split("ENDPOINTS|TIMEOUT|"+test.variables, "|") {
				name, value, _ := strings.Cut(variable, "=")
				t.Setenv("COORDCTL_"+name, value)
			}
			c := test.given
			endpoints, err := c.complete()
			got := fmt.Sprintf("%v %v tls=%v %s/%s/%s. stay=%v", endpoints, c.Timeout, c.TLS != nil, c.User, c.Password, c.Token, c.Stay)
			if err != nil {
				got = err.Error()
			}
			if !strings.Contains(got, test.want) {
				t.Errorf("%q: got %q, want %q", test.variables, got, test.want)
			}
		})
	}
}
