package coord

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"math/rand"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"
)

// randomFields returns the fields of a key: mostly as a member writes them, and otherwise as any JSON.
func randomFields(random *rand.Rand) string {
	pick := func(usual string, others ...string) string {
		if random.Intn(8) > 0 {
			return usual
		}
		return others[random.Intn(len(others))]
	}
	content := func(pieces ...string) (all string) {
		for count := random.Intn(4); count > 0; count-- {
			all += pieces[random.Intn(len(pieces))]
		}
		return all
	}
	blob := func() string {
		text := content("a", "ü", "😀", "'", ",", "}", "u0041", `\"`, `\\`, `\n`, `\u0000`, `\u00e9`, `,\"value\":`,
			`\",\"create_revision\":1`) + pick("", "\xff", `\/`, `\b`, `\ud83d`, `\ud83d\ude00`)
		digits := content("QUJD", "/+8A") + pick("", "QQ==", "Q", `\/+8A`, `","other":"`)
		return pick([]string{`"` + text + `"`, `{"base64":"` + digits + `"}`}[random.Intn(2)], ` "a"`, `{}`, `null`, `7`)
	}
	return fmt.Sprintf(`"key":%s%s%s,"mod_revision":%d,"version":%s,"lease":%s%s`, blob(), pick(`,"value":`+blob(), ""),
		pick(`,"create_revision":3`, "", `,"new":"","create_revision":3`), random.Uint64(), pick("4", " 4", "-4"),
		pick(`"18446744073709551615"`, "5"), pick("", `,"remaining_ms":9`, `,"remaining_ms": 9`, `,"new":{"key":"}"}`))
}

func TestListsAndEvents_AreRead_AsEncodingJSONWould(t *testing.T) {
	random := rand.New(rand.NewSource(1))
	for i := 0; i < 10_000; i++ {
		var objects []string
		for count := random.Intn(4); count > 0; count-- {
			kind := []string{"", `"type":"put",`, `"type":"delete",`}[random.Intn(3)]
			end := []string{"", "", `,"listed":true`, `,"previous":null`, `,"previous":{` + randomFields(random) + "}"}
			objects = append(objects, "{"+kind+randomFields(random)+end[random.Intn(len(end))]+"}")
		}
		array := "[" + strings.Join(objects, ",") + "]"
		var reference []struct {
			item
			Type     string
			Previous *item
		}
		if json.Unmarshal([]byte(array), &reference) != nil {
			reference = nil
		}
		want, wantItems := Update{Revision: 7}, []KeyValue(nil)
		for _, each := range reference {
			want.Events = append(want.Events, Event{*each.keyValue(), each.Type == "delete", each.Previous.keyValue()})
			wantItems = append(wantItems, *each.keyValue())
		}
		isValid := len(reference) == len(objects)

		line := `data: {"type":"change","revision":7,"events":` + array + "}\n"
		watcher := Watcher{lines: bufio.NewReader(strings.NewReader(line)), request: request{target: &target{}}}
		if got, err := watcher.read(); (err == nil) != isValid || (isValid && !reflect.DeepEqual(got, want)) {
			t.Fatalf("%s: got %v, %v; want %v", line, got, err, want)
		}
		var page listPage
		body := []byte(`{"items":` + array + `,"revision":7}`)
		err := decode("", &http.Response{}, body, &page)
		got := append(page.scanned, keyValues(page.Items)...)
		if isValid && (err != nil || page.Revision != 7 || !reflect.DeepEqual(got, wantItems)) {
			t.Fatalf("%s: got %v, %v; want %v", body, got, err, wantItems)
		}
		if cut := body[:random.Intn(len(body))]; decode("", &http.Response{}, cut, &page) == nil {
			t.Fatalf("%s was accepted", cut)
		}
	}
}

// If a member changed its form, the results would stay right, and only become slow.
func TestScanner_ReadsEveryFormThatAMemberWrites(t *testing.T) {
	check := func(_ any, err error) {
		if t.Helper(); err != nil {
			t.Fatal(err)
		}
	}
	ctx, keys := context.Background(), Prefix(fmt.Sprint(t.Name(), time.Now().UnixNano()))
	client, err := New(Config{})
	check(client, err)
	defer client.Close()
	first, err := client.Put(ctx, keys.key, nil)
	check(first, err)
	for _, value := range []string{"", "\xff", "/\"\\\n\t\x00\x7f\u2028ü😀"} {
		check(client.Put(ctx, keys.key+value, []byte(value), WithTTL(time.Hour)))
	}
	for _, options := range [][]Option{nil, {KeysOnly()}} {
		var page listPage
		err := client.call(ctx, &request{method: http.MethodGet, path: "kv/", query: keys.arguments().with(options)}, &page)
		if err != nil || len(page.scanned) != 3 {
			t.Errorf("%+v, %v", page, err)
		}
	}
	check(client.Delete(ctx, keys.key))
	for _, options := range [][]Option{{ListFirst()}, {After(first.Revision - 1), WithPrevious()}} {
		watcher, err := client.Watch(ctx, keys, options...)
		check(watcher, err)
		watcher.room.N = bodyBytesMax
		for left := map[bool]int{true: 2, false: 5}[watcher.listing]; left > 0; {
			line, err := watcher.lines.ReadString('\n')
			check(line, err)
			events, rest := cutObjects(line, `"events":[`, (*scanner).event)
			if left -= len(events); strings.HasPrefix(rest, "data:") && !strings.HasSuffix(rest, `,"events":[]}`+"\n") {
				t.Fatal(rest)
			}
		}
	}
}
