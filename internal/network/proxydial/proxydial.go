// Package proxydial opens TCP connections through an HTTP, HTTPS or SOCKS5 proxy, for protocols that http.Transport does
// not carry.
package proxydial

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"time"

	"golang.org/x/net/proxy"
)

// DialFunc opens a connection, like net.Dialer.DialContext.
type DialFunc func(ctx context.Context, network, address string) (net.Conn, error)

// socksForward is the dialer with which a SOCKS client reaches its proxy.
type socksForward struct {
	proxy.Dialer // nil, because the client prefers DialContext
	dial         DialFunc
}

// DialContext implements proxy.ContextDialer.
func (f socksForward) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	return f.dial(ctx, network, address)
}

// Dial connects to address through the proxy via, or directly if via is nil. The client must speak first, as in TLS.
// Errors do not contain the proxy's password.
func Dial(ctx context.Context, dial DialFunc, via *url.URL, address string) (net.Conn, error) {
	if via == nil {
		return dial(ctx, "tcp", address)
	}
	conn, err := dialProxy(ctx, dial, via, address)
	if err != nil {
		return nil, fmt.Errorf("connect to %s through proxy %s: %w", address, via.Host, err)
	}
	return conn, nil
}

func dialProxy(ctx context.Context, dial DialFunc, via *url.URL, address string) (net.Conn, error) {
	defaultPort, isHTTP := map[string]string{"http": "80", "https": "443"}[via.Scheme]
	if !isHTTP {
		socks, err := proxy.FromURL(via, socksForward{dial: dial})
		if err != nil {
			return nil, err
		}
		return socks.(proxy.ContextDialer).DialContext(ctx, "tcp", address)
	}

	conn, err := dial(ctx, "tcp", net.JoinHostPort(via.Hostname(), cmp.Or(via.Port(), defaultPort)))
	if err != nil {
		return nil, err
	}
	if via.Scheme == "https" {
		conn = tls.Client(conn, &tls.Config{ServerName: via.Hostname(), MinVersion: tls.VersionTLS12})
	}

	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	err = connect(conn, via.User, address)
	if !stop() {
		err = ctx.Err()
	}
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, nil
}

// connect asks an HTTP proxy for a tunnel to address.
func connect(conn net.Conn, user *url.Userinfo, address string) error {
	request := &http.Request{Method: http.MethodConnect, URL: &url.URL{Opaque: address}, Host: address, Header: http.Header{}}
	if user != nil {
		password, _ := user.Password()
		request.Header.Set("Proxy-Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(user.Username()+":"+password)))
	}
	if err := request.Write(conn); err != nil {
		return err
	}

	response, err := http.ReadResponse(bufio.NewReader(conn), request) // its body is the tunnel, so it is not closed
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("the proxy answered %s", response.Status)
	}
	return nil
}
