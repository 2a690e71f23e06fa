//go:build linux

package mover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"

	"go.uber.org/zap"

	"github.com/spillway-dev/spillway/internal/runtime/httpserver"
)

const maxNonceBytes = 256

// serveControl serves the API that Client calls, only to the holder of the controller's key.
func (h *home) serveControl(ctx context.Context, listener net.Listener) error {
	config, err := h.keys.tlsConfig(controllerKey)
	if err != nil {
		return err
	}
	return httpserver.Run(ctx, listener, httpserver.Config{
		Handler: h.controlHandler(), Limits: httpserver.SmallLimits(), TLS: config, Log: h.log, Level: zap.DebugLevel,
	})
}

func (h *home) controlHandler() http.Handler {
	mux := http.NewServeMux()
	handle := func(pattern string, apply func(*json.Decoder) error) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			if err := apply(json.NewDecoder(http.MaxBytesReader(w, r.Body, maxControlBytes))); err != nil {
				http.Error(w, err.Error(), http.StatusBadRequest)
				return
			}
			w.Header().Set("Content-Type", "application/json")
			_, _ = w.Write(encode(h.currentStatus())) // the controller asks again
		})
	}

	handle("GET "+statusPath, func(*json.Decoder) error { return nil })
	handle("PUT "+settingsPath, func(body *json.Decoder) error {
		var settings Settings
		if err := body.Decode(&settings); err != nil {
			return err
		}
		if _, err := netip.ParseAddrPort(settings.PeerAddress); err != nil && settings.PeerAddress != "" {
			return errors.New("peerAddress must be IP:port")
		}
		h.configure(settings)
		return nil
	})

	handle("PUT "+finalRoundPath, func(body *json.Decoder) error {
		var nonce string
		if err := body.Decode(&nonce); err != nil || nonce == "" || len(nonce) > maxNonceBytes {
			return fmt.Errorf("the nonce must be a string of 1 to %d bytes", maxNonceBytes)
		}
		h.startFinalRound(nonce)
		return nil
	})
	return mux
}
