package coord

import (
	"net/http"
	"strings"
	"testing"
)

func TestRefusalOfAnAddress_IsKnownByItsHeader(t *testing.T) {
	denial := func(message string) string {
		return `{"code":"permissionDenied","outcome":"notApplied","message":"` + message + `"}`
	}
	for _, each := range []struct {
		header, body string
		code         Code
		endsSession  bool
	}{
		{"host", denial("reworded"), ErrPermissionDenied, false},
		{"", denial("ada lacks a right"), ErrPermissionDenied, true},
		{"tls", "reworded", ErrTLS, false},
		{"", "a proxy's page", ErrConnectionLost, false},
	} {
		response := &http.Response{StatusCode: http.StatusForbidden, Header: http.Header{"Coord-Refusal": {each.header}}}
		if strings.HasPrefix(each.body, "{") {
			response.Header.Set(clusterHeader, "1")
		}
		if err := refusalIn("a:1", response, []byte(each.body)); err.Code != each.code || err.isDenial() != each.endsSession {
			t.Errorf("%+v: %v", each, err)
		}
	}
}
