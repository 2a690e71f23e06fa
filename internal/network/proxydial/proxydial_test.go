package proxydial

import (
	"context"
	"errors"
	"net"
	"net/url"
	"strings"
	"testing"
)

func TestDial_ConnectsToTheProxy(t *testing.T) {
	refused := errors.New("refused")
	for text, want := range map[string]string{
		"http://u:secret@p": "p:80", "https://p": "p:443", "http://p:3128": "p:3128", "socks5://u:secret@p": "p:1080", "socks5h://p:9": "p:9",
	} {
		t.Run(text, func(t *testing.T) {
			via, err := url.Parse(text)
			if err != nil {
				t.Fatal(err)
			}

			got := ""
			_, err = Dial(t.Context(), func(_ context.Context, _, address string) (net.Conn, error) {
				got = address
				return nil, refused
			}, via, "peer:443")
			if got != want || !errors.Is(err, refused) || strings.Contains(err.Error(), "secret") {
				t.Errorf("%s: dialed %s with the error %v, want %s", text, got, err, want)
			}
		})
	}
}

func TestDial_SilentProxy(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	client, server := net.Pipe()
	go func() {
		_, _ = server.Read(make([]byte, 4096))
		cancel()
	}()
	dial := func(context.Context, string, string) (net.Conn, error) { return client, nil }
	if _, err := Dial(ctx, dial, &url.URL{Scheme: "http", Host: "p"}, "peer:443"); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want the context's error", err)
	}
}
