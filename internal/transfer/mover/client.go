package mover

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"
)

const (
	statusPath     = "/v1/status"
	settingsPath   = "/v1/settings"
	finalRoundPath = "/v1/final-round"

	controlTimeout  = 5 * time.Second
	maxControlBytes = 64 << 10
)

// Settings are the options that can change while the movers run. A mover that restarts has none.
type Settings struct {
	// PeerAddress is the IP:port of the mover in the peer. While it is empty, the mover at home does not dial.
	PeerAddress string `json:"peerAddress,omitempty"`
	// BandwidthLimit is in bytes per second. 0 means no limit. It does not apply to a final round.
	BandwidthLimit int64 `json:"bandwidthLimit,omitempty"`
	// ReadLimit is the same for what the sender reads.
	ReadLimit int64 `json:"readLimit,omitempty"`
	// Paused suspends all rounds but a final one.
	Paused bool `json:"paused,omitempty"`
	// SkipUnchanged lets the sender skip files that it has proved unchanged.
	SkipUnchanged bool `json:"skipUnchanged,omitempty"`
	// FSGroup, if set, makes it a fatal error that a kubelet which applies this fsGroup would change file modes.
	FSGroup *int64 `json:"fsGroup,omitempty"`
}

// Client calls the control API of the mover at home. It keeps no connection open. Safe for concurrent use.
type Client struct {
	address string
	http    *http.Client
}

// NewClient returns a client for the mover at address, an IP:port. It takes the controller's keys.
func NewClient(address string, keys Keys) (*Client, error) {
	config, err := keys.tlsConfig(peerKey)
	if err != nil {
		return nil, err
	}

	return &Client{address: address, http: &http.Client{
		Transport: &http.Transport{
			TLSClientConfig: config, DisableKeepAlives: true, MaxResponseHeaderBytes: maxControlBytes,
		},
		Timeout:       controlTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}, nil
}

// Status returns the state of both movers.
func (c *Client) Status(ctx context.Context) (*Status, error) {
	return c.call(ctx, http.MethodGet, statusPath, nil)
}

// Configure replaces the settings, and returns the status. Only a change of the address interrupts a round.
func (c *Client) Configure(ctx context.Context, settings Settings) (*Status, error) {
	return c.call(ctx, http.MethodPut, settingsPath, settings)
}

// StartFinalRound interrupts the current round and starts a final one. It does nothing if the current round has this
// nonce.
func (c *Client) StartFinalRound(ctx context.Context, nonce string) error {
	_, err := c.call(ctx, http.MethodPut, finalRoundPath, nonce)
	return err
}

func (c *Client) call(ctx context.Context, method, path string, argument any) (*Status, error) {
	body, err := json.Marshal(argument)
	if err != nil {
		return nil, fmt.Errorf("encode request to mover: %w", err)
	}

	request, err := http.NewRequestWithContext(ctx, method, "https://"+c.address+path, bytes.NewReader(body))
	if err != nil {
		return nil, fmt.Errorf("call mover: %w", err)
	}

	response, err := c.http.Do(request)
	if err != nil {
		return nil, fmt.Errorf("call mover: %w", err)
	}
	defer func() { _ = response.Body.Close() }()

	if response.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(response.Body, 256)) // the code is enough without it
		return nil, fmt.Errorf("call mover: status %d: %s", response.StatusCode, bytes.TrimSpace(text))
	}

	status := &Status{}
	if err := json.NewDecoder(io.LimitReader(response.Body, maxControlBytes)).Decode(status); err != nil {
		return nil, fmt.Errorf("read status of mover: %w", err)
	}
	return status, nil
}
