package coord_test

// Responses that no member would send. tests/clients/rules has a proxy's pages, and other clusters.

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"coord.example/coord.git/client/go"
)

func TestWatch_EndsAtALineThatWouldFillTheMemory(t *testing.T) {
	slow(t)
	for _, filler := range []string{"xxx", "{},"} {
		filler := filler // the handler outlasts the iteration
		proxy := startProxy(t, shared)
		proxy.inject("progress=", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
			if r.URL.Path == "/v1/members" {
				forward.ServeHTTP(w, r)
				return
			}
			poseAsMember(w, r)
			fmt.Fprint(w, `data: {"type":"change","events":[`)
			for i := 0; i < map[string]int{"xxx": 100, "{},": 5}[filler]; i++ {
				fmt.Fprint(w, strings.Repeat(filler, 1<<20))
			}
			fmt.Fprint(w, "{}]}\n\n")
		})
		watch := must(connect(t, coord.Config{Endpoints: proxy.address, Stay: true}).Watch(ctx, coord.Key("a")))
		matches(t, failure(watch.Next()), coord.ErrRequestTooLarge)
	}
}
