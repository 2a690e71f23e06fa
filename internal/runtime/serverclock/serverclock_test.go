package serverclock

import (
	"net/http"
	"testing"
	"testing/synctest"
	"time"
)

type server struct{ ahead time.Duration }

func (s server) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{Header: http.Header{"Date": {time.Now().Add(s.ahead).UTC().Format(http.TimeFormat)}}}, nil
}

// An offset is detected to the second, and one that is within the resolution is ignored.
func TestServer_Now(t *testing.T) {
	for name, row := range map[string]struct {
		ahead []time.Duration // the server's offset in each response
		want  time.Duration
	}{
		"no response yet":            {},
		"equal clocks":               {ahead: []time.Duration{0, 0}},
		"ten minutes ahead":          {ahead: []time.Duration{10 * time.Minute}, want: 10 * time.Minute},
		"ten minutes behind":         {ahead: []time.Duration{-10 * time.Minute, -10 * time.Minute}, want: -10 * time.Minute},
		"clock was corrected":        {ahead: []time.Duration{-10 * time.Minute, 0}},
		"clock was stepped":          {ahead: []time.Duration{0, time.Hour}, want: time.Hour},
		"a fifth of a second behind": {ahead: []time.Duration{-200 * time.Millisecond}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				<-time.After(700 * time.Millisecond) // the Date header drops the fraction of the second
				var s Server
				for _, ahead := range row.ahead {
					response, err := s.Transport(server{ahead}).RoundTrip(&http.Request{})
					if err != nil {
						t.Fatal(err)
					}
					if response.Header.Get("Date") == "" {
						t.Fatal("the response was not passed on")
					}
				}

				if off := time.Until(s.Now()) - row.want; off.Abs() > resolution {
					t.Errorf("%s off", off)
				}
			})
		})
	}
}

// More responses improve the estimate.
func TestServer_Narrows(t *testing.T) {
	var s Server
	local := time.Date(2026, 5, 4, 12, 0, 0, 0, time.UTC)
	const ahead = time.Minute + 300*time.Millisecond
	for range 100 {
		local = local.Add(970 * time.Millisecond)
		s.observe(local.Add(ahead).Truncate(time.Second), local.Add(-time.Millisecond), local.Add(time.Millisecond))
	}
	if off := s.Ahead() - ahead; off.Abs() > 50*time.Millisecond {
		t.Errorf("%s off", off)
	}
}
