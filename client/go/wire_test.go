package coord

import (
	"encoding/json"
	"math/rand"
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

func TestBlob_IsDecoded_AsEncodingJSONWould(t *testing.T) {
	random := rand.New(rand.NewSource(1))
	inText := []string{"a", "ü", "\xff", "\xc3", " ", "'", "u0041", `\"`, `\\`, `\/`, `\n`, `\r`, `\b`, `\u0000`, `\u00e9`,
		`\ufffd`, `\ud83d`, `\ude00`}
	inBase64 := []string{"QUJD", "/+8A", "QQ==", "QUI=", "Q", "=", `\/`, `\n`, `\u0041`, `","base64":"`, `","other":"`}
	forms := []string{`"…"`, `"…"`, `{"base64":"…"}`, `{"base64":"…"}`, `{ "base64": "…" }`, `{"base64":"…" }`,
		`{"base64":"…","n":1}`, `{"base64":7}`, `{}`, `null`, `7`, `["…"]`}
	for i := 0; i < 50_000; i++ {
		form, pieces, content := forms[random.Intn(len(forms))], inText, ""
		if form[0] == '{' {
			pieces = inBase64
		}
		for count := random.Intn(6); count > 0; count-- {
			content += pieces[random.Intn(len(pieces))]
		}
		data := []byte(strings.Replace(form, "…", content, 1))
		var want string
		refusal := json.Unmarshal(data, &want)
		if form[0] == '{' {
			var encoded base64Blob
			refusal = json.Unmarshal(data, &encoded)
			want = string(encoded.Base64)
		}
		var got blob
		if err := json.Unmarshal(data, &got); (err == nil) != (refusal == nil) || (err == nil && string(got) != want) {
			t.Fatalf("%q: got %q, %v; want %q, %v", data, got, err, want, refusal)
		}
	}
}
